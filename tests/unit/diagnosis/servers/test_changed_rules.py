"""What is reported after a user has changed the class, the host or the target of a rule."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from itertools import pairwise
from typing import TYPE_CHECKING, Any

from podwire.diagnosis.core.model.attempt import Destination, Lookup, Response
from podwire.diagnosis.core.servers.alternatives import (
    Alternative,
    Stage,
    alternatives,
    by_undo,
)
from podwire.diagnosis.core.servers.former_hosts import why_host_is_gone
from podwire.diagnosis.core.servers.handling import ROUTE, at_ingress
from podwire.diagnosis.core.servers.responses import check_members
from podwire.diagnosis.core.servers.verdicts import is_retargeted
from podwire.diagnosis.core.services.gateways import gateway_finding
from podwire.diagnosis.core.services.ingresses import class_problem
from podwire.diagnosis.core.services.moved_pods import with_moved_pods
from podwire.emulator.kube.changes.records import key_of, settings_of
from podwire.emulator.kube.gateway.reasons import why_no_parent
from podwire.emulator.kube.gateway.references import GatewaySnapshot
from podwire.emulator.userland.ingress.core.rules import CLASS_ANNOTATION
from tests.support.diagnosis.evidence import Fields, api_object, pod, service
from tests.support.diagnosis.services import (
    attempt,
    balanced_at,
    cluster_with,
    finding,
    ingress,
    ingress_class,
    probe,
    slice_of,
    web_pod,
    workload,
)

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence

URL = Destination("http://shop.test/", "shop.test", 80, "tcp", "http", "/")
ADDRESS = "192.0.2.1"
NGINX = (
    ingress_class(),
    workload("proxy", command=["/nginx-ingress-controller"]),
    service("proxy", type="LoadBalancer", status=balanced_at(ADDRESS)),
)


def settings(obj: Fields) -> Any:
    return settings_of({**obj, "apiVersion": "networking.k8s.io/v1"})


def changed(before: Fields, after: Fields | None, *others: Fields) -> Evidence:
    """Return a cluster in which a user has edited or deleted an object."""
    today = after and settings(after)
    change: Any = {"time": 2e9, "before": settings(before), "after": today, "is_partial": False}
    evidence = cluster_with(*NGINX, *others, *([after] if after else []))
    current = {key_of(today): today} if today else {}
    return replace(evidence, object_changes=[change], changed_objects=current)


def test_the_address_of_ingress_nginx_does_not_prove_that_it_serves_a_class() -> None:
    def annotated(name: str, address: str = ADDRESS) -> Fields:
        return ingress(of_class="", annotations={CLASS_ANNOTATION: name}, address=address)

    assert class_problem(annotated("nginx"), cluster_with(*NGINX)) is None
    assert class_problem(annotated("kafka", "192.0.2.2"), cluster_with(*NGINX)) is None
    edited = annotated("kafka")
    found = class_problem(edited, changed(annotated("nginx"), edited))
    assert found is not None
    assert "class kafka does not exist" in found.cause
    assert found.remedy.endswith(f"{CLASS_ANNOTATION}=nginx")

    traefik = ingress_class("traefik", "traefik.io/ingress")
    found = class_problem(annotated("traefik"), cluster_with(*NGINX, traefik))
    assert found is not None
    assert "belongs to the controller traefik.io/ingress" in found.cause


def test_a_host_that_does_not_resolve_is_explained_by_the_change_that_removed_it() -> None:
    def cause(before: Fields, after: Fields | None, error: str = "NXDOMAIN") -> str:
        failed = replace(attempt(lookup=Lookup(URL.host, "dns", (), error=error)), destination=URL)
        found = why_host_is_gone(failed, changed(before, after))
        return found.cause if found else ""

    assert '"shpo.test"' in cause(ingress(), ingress(host="shpo.test"))
    assert "Ingress shop was deleted" in cause(ingress(host="*.test"), None)
    assert not cause(ingress(), None, error="")
    assert not cause(ingress(host="other.test"), None)
    assert not cause(ingress(), ingress(path="/cart"))

    route = {"kind": "HTTPRoute", "metadata": {"name": "r"}, "spec": {"hostnames": [URL.host]}}
    assert "HTTPRoute r was deleted" in cause(route, None)
    listeners = [{"name": "any"}, {"name": "shop", "hostname": URL.host}]
    gateway = {"kind": "Gateway", "metadata": {"name": "g"}, "spec": {"listeners": listeners}}
    assert "Gateway g was deleted" in cause(gateway, None)
    assert not cause(gateway | {"spec": {"listeners": listeners[:1]}}, None)


def test_only_an_edit_of_the_rule_that_applies_gives_it_a_new_target() -> None:
    def is_new_target(evidence: Evidence) -> bool:
        stage = Stage(partial(at_ingress, URL), sender="")
        today = stage.decide(evidence)
        (alternative,) = by_undo(Alternative(stage, today, today), URL.host, evidence)
        return is_retargeted(alternative, evidence)

    assert is_new_target(changed(ingress(), ingress(backend="admin")))
    catch_all = ingress("rest", host="", backend="admin")
    assert not is_new_target(changed(ingress(), ingress(host="shpo.test"), catch_all))


def test_an_ingress_is_not_deleted_for_what_a_later_edit_has_broken() -> None:
    def deletions(*versions: Fields) -> list[bool]:
        today = versions[-1]
        others = (ingress("rest", host=""), service("web"), web_pod(), slice_of(web_pod()))
        changes: Any = [
            {"time": 2e9 + index, "before": before, "after": after, "is_partial": False}
            for index, (before, after) in enumerate(pairwise([None, *map(settings, versions)]))
        ]
        evidence = replace(changed(today, today, *others), object_changes=changes)
        stage = Stage(partial(at_ingress, URL), sender="")
        found = alternatives(stage, Response(URL, probe()), evidence, has_failed=True)
        return [each.deletes_object for each in found]

    assert deletions(ingress(backend="bolg")) == [True]
    assert deletions(ingress(backend="blog"), ingress(backend="bolg")) == []


def test_two_applications_of_the_same_age_behind_a_service_are_a_note() -> None:
    spec = {"containers": [{"name": "main", "image": "httpd"}]}
    admin = pod("admin", ip="10.244.0.3", labels={"app": "web"}, spec=spec)
    evidence = cluster_with(service("web"), web_pod(), admin, slice_of(web_pod(), admin))
    (note,) = check_members(evidence)
    assert note.is_note
    assert "another application" in note.cause
    assert note.remedy.endswith("see: kubectl describe service web")


def test_pods_that_were_moved_explain_a_local_traffic_policy() -> None:
    def placed(zone: str, name: str = "web") -> Fields:
        obj = workload(name)
        obj["spec"]["template"]["spec"]["nodeSelector"] = {"zone": zone}
        return obj

    def remedy(before: Fields, after: Fields | None) -> str:
        node = api_object("Node", "node-0", "", metadata={"labels": {"zone": "a"}})
        evidence = changed(before, after, service("web"))
        evidence = replace(evidence, objects={**evidence.objects, "Node": [node]})
        policy = finding("traffic-policy", "Service/web", "No endpoint.", "")
        found = with_moved_pods(policy, attempt(probe()), evidence)
        return found.remedy if found else ""

    assert '"zone":"a"' in remedy(placed("a"), placed("b"))
    assert "kubectl create" in remedy(placed("a"), None)
    assert not remedy(placed("c"), placed("b"))
    assert remedy(workload(), placed("b")).startswith("Run a pod of the Service on node-0;")
    assert not remedy(placed("a", "db"), placed("b", "db"))


def test_a_route_without_a_parent_is_explained_by_the_deletion_of_its_gateway() -> None:
    route = api_object("HTTPRoute", "r", spec={"parentRefs": [{"name": "g"}]})
    reason = why_no_parent(GatewaySnapshot(lambda _: ()), route, {"name": "g"})
    assert reason is not None

    def cause(deleted: str) -> str:
        evidence = changed(api_object("Gateway", deleted, spec={}), None)
        objects = {**evidence.objects, ROUTE: [route]}
        return gateway_finding(reason, replace(evidence, objects=objects)).cause

    assert cause("g").endswith("because Gateway g was deleted.")
    assert "deleted" not in cause("other")
