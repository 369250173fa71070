"""The Deployment, the Service and the account that the controller writes for Gateways."""

from __future__ import annotations

import copy
import hashlib
import json
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.controllers.gateway.core.proxies import (
    plan_account,
    plan_proxies,
    ports_of,
    proxy_name,
)
from podwire.agents.controllers.shared.core.actions import Create, Delete, Patch
from podwire.emulator.kube.client.resource import DEPLOYMENTS, SERVICES
from tests.support.gateway_snapshots import attached, https, service, with_metadata
from tests.support.gateways import GROUP, Object, gateway, listener

if TYPE_CHECKING:
    from podwire.emulator.kube.client.resource import Resource

NAMESPACE = "podwire-gateway"
APPLIED = "podwire.dev/last-applied"
EDGE = gateway("edge", listener("http"))
NAME = proxy_name(EDGE)
SELECTOR = {"app.kubernetes.io/name": "podwire-gateway", "app.kubernetes.io/instance": NAME}
NAME_LABEL = "gateway.networking.k8s.io/gateway-name"
METADATA = {
    "labels": SELECTOR | {NAME_LABEL: "edge"},
    "annotations": {"podwire.dev/gateway": "default/edge"},
}


def planned(resource: Resource, edge: Object, *existing: Object) -> list[Any]:
    return [*plan_proxies([attached(edge)], resource, existing)]


def created(resource: Resource, edge: Object = EDGE) -> Object:
    ((name, action),) = planned(resource, edge)
    assert (name, action) == (proxy_name(edge), Create(resource, action.obj, unless_exists=True))
    return action.obj


@pytest.mark.parametrize(
    ("key", "readable"),
    [
        ("shop/a.b", "shop-a-b"),
        ("1a/b", "gateway-1a-b"),
        ("a1/b", "a1-b"),
        (f"a/{'b' * 200}", f"a-{'b' * 48}"),
        (f"1/{'b' * 200}", f"gateway-1-{'b' * 40}"),
    ],
)
def test_the_name_of_a_proxy_is_a_dns_label_with_a_digest(key: str, readable: str) -> None:
    assert proxy_name(gateway(key)) == f"{readable}-{hashlib.sha256(key.encode()).hexdigest()[:6]}"


def test_only_the_working_listeners_of_an_accepted_gateway_have_ports() -> None:
    listeners = https("a"), https("b", hostname="b"), listener("c"), https("d", 444, secret="gone")
    assert ports_of(attached(gateway("edge", *listeners))) == [80, 443]
    assert ports_of(attached(gateway("edge", *listeners, tls={"a": 1}))) == []


def test_the_account_may_only_read_the_inputs_and_is_created_last() -> None:
    actions = plan_account()
    namespace, role, binding, account = (action.obj for action in actions)
    assert all(action.unless_exists for action in actions)
    assert namespace == {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}}
    assert account["metadata"] == {"name": "podwire-gateway", "namespace": NAMESPACE}
    assert binding["subjects"] == [{"kind": account["kind"], **account["metadata"]}]
    assert binding["roleRef"] == {
        "apiGroup": "rbac.authorization.k8s.io",
        "kind": role["kind"],
        **role["metadata"],
    }
    readable = {
        GROUP: "gatewayclasses gateways httproutes referencegrants",
        "": "namespaces services secrets",
        "discovery.k8s.io": "endpointslices",
    }
    expected = [
        {"apiGroups": [group], "resources": [plural], "verbs": ["list", "watch"]}
        for group, plurals in readable.items()
        for plural in plurals.split()
    ]
    assert sorted(role["rules"], key=str) == sorted(expected, key=str)


def test_the_service_is_a_load_balancer_and_records_what_was_applied() -> None:
    obj = created(SERVICES)
    spec = {
        "type": "LoadBalancer",
        "ipFamilyPolicy": "PreferDualStack",
        "selector": SELECTOR,
        "ports": [{"name": "port-80", "port": 80, "targetPort": 80}],
    }
    applied = obj["metadata"]["annotations"].pop(APPLIED)
    assert applied == json.dumps({"metadata": METADATA, "spec": spec}, sort_keys=True)
    metadata = METADATA | {"name": NAME, "namespace": NAMESPACE}
    assert obj == {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}


@pytest.mark.parametrize(
    ("ports", "health_port"), [([80], 10254), ([10254], 10255), ([10254, 10255], 10256)]
)
def test_the_pod_checks_its_health_on_the_first_port_without_a_listener(
    ports: list[int], health_port: int
) -> None:
    obj = created(DEPLOYMENTS, gateway("edge", *(listener(f"p{port}", port) for port in ports)))
    container = {
        "name": "proxy",
        "image": "podwire.dev/gateway:v1",
        "args": ["--gateway=default/edge", f"--health-port={health_port}"],
        "readinessProbe": {"httpGet": {"path": "/healthz", "port": health_port}},
    }
    pod = {"serviceAccountName": "podwire-gateway", "containers": [container]}
    assert obj["spec"] == {
        "selector": {"matchLabels": SELECTOR},
        "template": {"metadata": METADATA, "spec": pod},
    }


def test_infrastructure_adds_labels_and_annotations_but_replaces_none() -> None:
    labels = {"team": "a", "app.kubernetes.io/name": "x"}
    annotations = {"note": "b", "podwire.dev/gateway": "x/y"}
    edge = gateway(
        "edge", listener("http"), infrastructure={"labels": labels, "annotations": annotations}
    )
    unchanged = copy.deepcopy(edge)
    assert created(DEPLOYMENTS, edge)["spec"]["template"]["metadata"] == {
        "labels": METADATA["labels"] | {"team": "a"},
        "annotations": METADATA["annotations"] | {"note": "b"},
    }
    assert edge == unchanged


@pytest.mark.parametrize(("length", "is_label"), [(63, True), (64, False)])
def test_the_name_of_the_gateway_is_a_label_only_if_it_fits(length: int, is_label: bool) -> None:
    obj = created(SERVICES, gateway("a" * length, listener("http")))
    assert (NAME_LABEL in obj["metadata"]["labels"]) is is_label


def test_edits_by_users_and_new_listeners_leave_the_deployment_alone() -> None:
    scaled = created(DEPLOYMENTS)
    scaled["spec"]["replicas"] = 3
    assert planned(DEPLOYMENTS, gateway("edge", listener("http"), https("tls")), scaled) == []


def test_a_change_removes_only_the_keys_that_the_controller_wrote() -> None:
    old = created(
        SERVICES, gateway("edge", listener("http", 81), infrastructure={"labels": {"team": "a"}})
    )
    old["metadata"]["labels"]["by-user"] = "1"
    new = created(SERVICES)
    metadata = {
        "labels": METADATA["labels"] | {"team": None},
        "annotations": new["metadata"]["annotations"],
    }
    body = {"metadata": metadata, "spec": new["spec"]}
    assert planned(SERVICES, EDGE, old) == [(NAME, Patch(SERVICES, NAMESPACE, NAME, body))]


@pytest.mark.parametrize("applied", ["{", "[1]", '{"spec": 1}', '{"spec": {"ports": {"a": 1}}}'])
def test_a_damaged_record_is_overwritten(applied: str) -> None:
    new = created(SERVICES)
    ((_, patch),) = planned(SERVICES, EDGE, with_metadata(new, annotations={APPLIED: applied}))
    assert patch.body["spec"] == new["spec"]


def test_only_the_controllers_own_objects_are_deleted_without_a_working_listener() -> None:
    own = with_metadata(created(SERVICES), uid="1")
    broken = gateway("edge", https("tls", secret="gone"))
    actions = planned(SERVICES, broken, service(f"{NAMESPACE}/foreign"), own)
    assert actions == [(NAME, Delete(SERVICES, NAMESPACE, NAME, uid="1"))]


def test_each_gateway_is_planned_whatever_the_earlier_ones_need() -> None:
    broken = gateway("broken", https("tls", secret="gone"))
    new = [gateway(name, listener("http")) for name in ("first", "second")]
    tables = [attached(edge) for edge in (broken, EDGE, *new)]
    actions = plan_proxies(tables, SERVICES, [created(SERVICES)])
    assert [name for name, _ in actions] == [proxy_name(edge) for edge in new]
