"""What a failure involves, and which changes of objects therefore touch it."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from podwire.diagnosis.core.calls.former_owners import with_former_owner
from podwire.diagnosis.core.changes.listing import all_with_changes, with_changes
from podwire.diagnosis.core.changes.relevance import touches
from podwire.diagnosis.core.changes.scope import Scope, scope_of
from podwire.diagnosis.core.model.attempt import Attempt, Lookup
from podwire.diagnosis.core.model.finding import Depth, Finding
from podwire.emulator.base.remedy import Remedy
from tests.support.diagnosis import packets
from tests.support.diagnosis.edits import START, Delete, annotated, created, edited, with_field
from tests.support.diagnosis.evidence import (
    GATEWAY_IP,
    Fields,
    api_object,
    node_object,
    pod,
    service,
)
from tests.support.diagnosis.policies import calico_policy, policy
from tests.support.diagnosis.servers import (
    WEB_IP,
    admin_pod,
    admin_service,
    custom,
    edge,
    route,
    site,
)
from tests.support.diagnosis.services import (
    CLUSTER_IP,
    NODE_0_IP,
    OUTSIDE_CLIENT,
    POD_CLIENT,
    about,
    attempt,
    client_pod,
    cluster_with,
    finding,
    ingress,
    port,
    probe,
    slice_of,
    web_pod,
    workload,
)
from tests.support.gateways import GROUP, grant, listener

SYMPTOM = finding("symptom", "Machine/node-0", "It fails.", "Look.", Depth.UNKNOWN)
NEEDS = ("needs_network", "needs_dns", "needs_balancer", "needs_scheduler", "is_misrouted")
EXTERNAL_IP = "172.18.0.200"
DROP = packets.drop(
    packets.NODE_0, "no_route", device="eth0", in_device="cni0", next_hop=GATEWAY_IP
)


def needs_of(scope: Scope) -> set[str]:
    return {need for need in NEEDS if getattr(scope, need)}


def is_touched(scope: Scope, *writes: Any) -> bool:
    """Return whether the last of some writes touches a scope."""
    evidence = edited(cluster_with(network="flannel", network_groups={"mesh.test"}), *writes)
    return touches(evidence.object_changes[-1], scope, evidence)


@pytest.mark.parametrize(
    ("kind", "depth", "needs"),
    [
        ("link-cut", Depth.LINK, set()),
        ("symptom", Depth.CONFIGURATION, {"needs_network"}),
        ("dns-zone", Depth.CONFIGURATION, {"needs_dns"}),
        ("pod-unschedulable", Depth.WORKLOAD, {"needs_scheduler"}),
        ("misrouted", Depth.SERVICE, {"is_misrouted"}),
    ],
)
def test_a_finding_says_which_daemons_matter(kind: str, depth: Depth, needs: set[str]) -> None:
    assert needs_of(scope_of(replace(SYMPTOM, kind=kind, depth=depth), None, site())) == needs


def test_the_fault_of_a_link_involves_both_machines() -> None:
    scope = scope_of(replace(SYMPTOM, depth=Depth.LINK, node="a", peer="b"), None, site())
    assert scope.ends == set(scope.places) == {("a", "root"), ("b", "root")}
    assert scope.subjects == {SYMPTOM.subject, about("Node/a"), about("Node/b")}


@pytest.mark.parametrize(
    ("traced", "needs"),
    [
        (attempt(probe(WEB_IP, 80, "timeout", DROP)), {"needs_network"}),
        (attempt(probe(WEB_IP, 80, "refused", DROP)), set()),
        (attempt(probe(WEB_IP, 80, "ok", DROP)), set()),
        (attempt(probe(EXTERNAL_IP, 81)), {"needs_balancer"}),
        (attempt(probe(), client=OUTSIDE_CLIENT), {"needs_balancer"}),
        (attempt(probe(purpose="lookup")), {"needs_dns"}),
        (attempt(lookup=Lookup("web", "dns", error="NXDOMAIN")), {"needs_dns"}),
        (attempt(probe(result="ok", purpose="lookup"), lookup=Lookup("web", "dns")), set()),
    ],
)
def test_an_attempt_says_which_daemons_matter(traced: Attempt, needs: set[str]) -> None:
    evidence = site(service("web", externalIPs=[EXTERNAL_IP]))
    assert needs_of(scope_of(SYMPTOM, traced, evidence)) == needs


@pytest.mark.parametrize(
    "traced",
    [
        attempt(host="web"),
        attempt(host="web.default.svc", client=POD_CLIENT._replace(namespace="test")),
        attempt(probe(NODE_0_IP, 30080, "ok")),
        attempt(probe(to=(WEB_IP, 80)), probe()),
    ],
)
def test_a_service_brings_its_pods_and_their_sources_once(traced: Attempt) -> None:
    web = service("web", type="NodePort", ports=[port(80, nodePort=30080)])
    scope = scope_of(SYMPTOM, traced, site(web, workload()))
    assert (scope.services, scope.pods) == ([web], [web_pod()])
    names = "Service/web", "Deployment/web", "Pod/web-1", "Node/node-1", "Namespace//default"
    assert set(map(about, names)) <= scope.subjects


def test_a_path_brings_its_ends_devices_and_next_hops() -> None:
    traced = attempt(probe(WEB_IP, 81, "refused", DROP), host="shop.test", target="Ingress/shop")
    scope = scope_of(SYMPTOM, traced, site(client_pod(node="node-1")))
    assert (scope.hosts, scope.ports) == ({"shop.test"}, {81})
    assert scope.places == {packets.NODE_0: {"eth0", "cni0"}}
    assert {WEB_IP, GATEWAY_IP} <= scope.addresses
    names = "Ingress/shop", "Pod/client", "Pod/web-1", "Node/node-0"
    assert set(map(about, names)) <= scope.subjects


def test_a_workload_brings_what_its_template_refers_to() -> None:
    volumes = [
        {"secret": {"secretName": "a"}},
        {"projected": {"sources": [{"secret": {"name": "b"}}]}},
    ]
    evidence = site(with_field(workload(), "spec.template.spec.volumes", volumes))
    scope = scope_of(replace(SYMPTOM, subject=about("Deployment/web")), None, evidence)
    names = "Deployment/web", "ServiceAccount/default", "Secret/a", "Secret/b"
    assert scope.subjects == set(map(about, names))


@pytest.mark.parametrize(
    ("obj", "needs"),
    [
        (api_object("IPAddressPool.metallb.io", "pool"), {"needs_balancer"}),
        (calico_policy("guard"), {"needs_network"}),
        (api_object("AdminNetworkPolicy.policy.networking.k8s.io", "a"), {"needs_network"}),
        (api_object("Peer.mesh.test", "a"), {"needs_network"}),
        (policy(), {"needs_network"}),
        (policy(app=""), {"needs_network"}),
        (api_object("ConfigMap", "flannel", "kube-system"), {"needs_network"}),
        (api_object("ConfigMap", "coredns", "kube-system"), {"needs_dns"}),
        (api_object("ConfigMap", "coredns"), set()),
        (api_object("Lease", "coredns", "kube-system"), set()),
        (api_object("ConfigMap", "weave", "kube-system"), set()),
        (api_object("Namespace", "default", ""), {"needs_network", "needs_balancer"}),
        (node_object("node-0"), {"needs_network", "needs_balancer", "needs_scheduler"}),
        (node_object("node-1"), {"needs_scheduler"}),
    ],
)
def test_an_edit_matters_if_the_failure_needs_a_daemon_that_reads_it(obj: Any, needs: Any) -> None:
    scope = Scope({about("Node/node-0"), about("Namespace//default")}, [admin_pod(), web_pod()])
    edit = with_field(obj, "metadata.labels", {"example.com/a": "b", "seen": "yes"})
    assert {
        need for need in NEEDS if is_touched(replace(scope, **{need: True}), obj, edit)
    } == needs


OF_GATEWAY = pod("edge", labels={f"{GROUP}/gateway-name": "edge"})


@pytest.mark.parametrize(
    ("obj", "scope"),
    [
        (edge(), Scope({about(f"Gateway.{GROUP}/edge")})),
        (edge(listener("http", hostname="*.test")), Scope(hosts={"shop.test", "web"})),
        (ingress(), Scope(hosts={"shop.test"})),
        (custom(grant("data", "HTTPRoute", "Service")), Scope(pods=[web_pod(), OF_GATEWAY])),
        (service("web"), Scope(addresses={CLUSTER_IP})),
        (service("web", ports=[port(80, nodePort=30080)]), Scope(ports={30080})),
        (slice_of(), Scope({about("Service/web")})),
        (workload(), Scope(services=[admin_service(), service("web")])),
        (api_object("ConfigMap", "kube-proxy", "kube-system"), Scope(services=[service("web")])),
        (node_object("node-0"), Scope({about("Node/node-0")})),
    ],
)
def test_a_deletion_touches_the_failures_that_used_the_object(obj: Fields, scope: Scope) -> None:
    assert is_touched(scope, obj, Delete(obj))
    assert not is_touched(Scope(pods=[web_pod()], hosts={"web"}), obj, Delete(obj))


def test_a_gateway_does_not_use_the_routes_of_other_hosts() -> None:
    assert not is_touched(Scope(pods=[OF_GATEWAY], hosts={"web"}), route(), Delete(route()))


def test_a_creation_matters_only_if_it_can_take_traffic_from_others() -> None:
    scope = Scope(hosts={"shop.test"}, addresses={CLUSTER_IP})
    assert not is_touched(scope, ingress())
    assert is_touched(replace(scope, is_misrouted=True), ingress())
    assert not is_touched(scope, service("web"))
    assert is_touched(scope, admin_service(externalIPs=[CLUSTER_IP]))


@pytest.mark.parametrize(
    ("service_age_s", "pod_age_s", "expected"), [(2, 3, True), (1, 3, False), (2, 2, False)]
)
def test_a_new_pod_has_joined_only_an_older_service_with_older_pods(
    service_age_s: int, pod_age_s: int, expected: bool
) -> None:
    scope = Scope(
        services=[admin_service(), created(service("web"), START - service_age_s)],
        pods=[admin_pod(), created(web_pod(), START - pod_age_s)],
    )
    assert is_touched(scope, web_pod(2)) == expected
    assert not is_touched(scope, web_pod(2, namespace="test"))


def test_a_load_balancer_that_was_removed_explains_its_unused_address() -> None:
    balancer = service("web", type="LoadBalancer")

    def explained(write: Any, known: Finding = SYMPTOM, **journaled: Any) -> Finding:
        evidence = edited(site(balancer), write)
        evidence.object_changes[0].update(journaled)
        failed = attempt(probe(EXTERNAL_IP), client=OUTSIDE_CLIENT)
        return with_former_owner(with_changes(known, failed, evidence), failed, evidence)

    found = explained(service("web"), held=[EXTERNAL_IP])
    assert (found.kind, found.subject) == ("unused-address", about(f"Address/{EXTERNAL_IP}"))
    assert "Service web had it until a change" in found.cause
    assert found.remedy.startswith("If clients still use that address, undo that change: ")
    assert '"type":"LoadBalancer"' in found.remedy
    assert "kubectl create" in explained(Delete(balancer), held=[EXTERNAL_IP]).remedy
    assert "may be the reason: Service web was deleted" in explained(Delete(balancer)).cause
    assert explained(service("web"), held=["172.18.0.201"]) == SYMPTOM
    assert explained(annotated(balancer), held=[EXTERNAL_IP]) == SYMPTOM
    known = replace(SYMPTOM, kind="not-announced", depth=Depth.SERVICE)
    assert explained(service("web"), known, held=[EXTERNAL_IP]).cause == known.cause


def test_the_setup_is_not_listed_below_an_edit_that_the_cause_names() -> None:
    def targets(cause: str, remedy: str = "") -> list[str]:
        writes = ingress("first"), ingress(path="/cart"), ingress("last")
        known = finding("rule-conflict", "Ingress/shop", cause, remedy)
        found = with_changes(known, attempt(host="shop.test"), edited(site(ingress()), *writes))
        return [change.target.removeprefix("Ingress ") for change in found.changes]

    assert targets("Ingress shop wins.") == ["last", "shop"]
    assert targets("Ingress last wins.") == ["last", "shop", "first"]
    assert targets("It wins.", Remedy("", "kubectl delete ingress/last")) == ["last", "shop"]
    assert targets("Ingress shop wins.", Remedy("", "kubectl delete ingress/first"))[-1] == "first"


def test_notes_and_loops_of_changes_get_no_list() -> None:
    problem = finding("flapping", "Service/web", "It comes and goes.", "")
    findings = [
        replace(problem, is_note=True),
        replace(problem, depth=Depth.CONFIGURATION),
        problem,
    ]
    found = all_with_changes(findings, {}, edited(site(), service("web", port=81)))
    assert [len(each.changes) for each in found] == [0, 0, 1]


def test_many_annotations_do_not_displace_an_older_edit() -> None:
    web = service("web", port=81)
    notes = [{f"example.com/{number}": "x" for number in range(count)} for count in range(1, 13)]
    evidence = edited(
        site(), web, *(with_field(web, "metadata.annotations", each) for each in notes)
    )
    found = with_changes(finding("flapping", "Service/web", "It fails.", ""), None, evidence)
    assert len(found.changes) == 10
    assert found.changes[0].summary.endswith("changed from 80 to 81")
