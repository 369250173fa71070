"""The status that the built-in controller writes for classes, Gateways and routes."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.agents.controllers.gateway.core.classes import gateway_class, plan_class, plan_features
from podwire.agents.controllers.gateway.core.proxies import proxy_name
from podwire.agents.controllers.gateway.core.status import RoutePlanner, plan_gateway
from podwire.agents.controllers.shared.core.actions import Patch
from podwire.emulator.kube.gateway.attachment import attach
from podwire.emulator.kube.gateway.kinds import CLASSES, GATEWAYS, ROUTES
from podwire.emulator.kube.gateway.support import FEATURES
from tests.support.gateway_snapshots import (
    BUILT_IN,
    OTHER,
    https,
    service,
    snapshot_of,
    with_metadata,
    with_status,
)
from tests.support.gateways import GROUP, Object, gateway, listener, reasons, resource, route, rule

EDGE = gateway("edge", listener("http"))
PROXY = f"podwire-gateway/{proxy_name(EDGE)}"
BALANCED = with_status(
    service(PROXY), loadBalancer={"ingress": [{"hostname": "lb"}, {"ip": "192.0.2.1"}]}
)
AVAILABLE = {"status": {"availableReplicas": 1}}


def stored(obj: Object, generation: int = 3) -> Object:
    return with_metadata(obj, resourceVersion="7", generation=generation)


def condition(
    type_: str, reason: str = "", message: str = "", *, generation: int = 3, second: int = 1
) -> Object:
    """Return a true condition, or a false one if it has a reason."""
    return {
        "type": type_,
        "status": "False" if reason else "True",
        "reason": reason or type_,
        "message": message,
        "observedGeneration": generation,
        "lastTransitionTime": f"1970-01-01T00:00:0{second}Z",
    }


def conditional(**status: Any) -> Object:
    return {"metadata": {"resourceVersion": "7"}, "status": status}


def test_the_built_in_class_is_created_with_its_final_status() -> None:
    expected = resource("GatewayClass", "podwire", controllerName=BUILT_IN)
    accepted = condition("Accepted", generation=1, second=0)
    features = [{"name": name} for name in sorted(FEATURES)]
    status = {"conditions": [accepted], "supportedFeatures": features}
    assert gateway_class() == with_status(expected, **status)
    assert plan_class(gateway_class(), now=5) == plan_features(gateway_class()) == []
    assert plan_features(expected) == [
        Patch(CLASSES, "", "podwire", {"status": {"supportedFeatures": features}}, "status")
    ]
    assert plan_features(resource("GatewayClass", "other", controllerName=OTHER)) == []


def test_only_classes_of_the_built_in_controller_get_a_status() -> None:
    own = stored(resource("GatewayClass", "own", controllerName=BUILT_IN))
    body = conditional(conditions=[condition("Accepted")])
    assert plan_class(own, now=1) == [Patch(CLASSES, "", "own", body, "status")]
    assert plan_class(stored(resource("GatewayClass", "other", controllerName=OTHER)), now=1) == []


def test_the_time_of_a_condition_changes_only_with_its_status() -> None:
    own = stored(resource("GatewayClass", "own", controllerName=BUILT_IN), generation=4)
    own = with_status(
        own, conditions=["malformed", condition("Accepted"), condition("Other", second=2)]
    )
    (patch,) = plan_class(own, now=5)
    assert patch.body["status"]["conditions"] == [condition("Accepted", generation=4)]
    own["spec"]["parametersRef"] = {"name": "p"}
    (patch,) = plan_class(own, now=5)
    message = "the built-in Gateway has no parameters; remove the class's spec.parametersRef"
    assert patch.body["status"]["conditions"] == [
        condition("Accepted", "InvalidParameters", message, generation=4, second=5)
    ]


def gateway_patches(
    edge: Object,
    *others: Object,
    deployment: Object | None = AVAILABLE,
    failure: str = "",
    now: int = 1,
) -> list[Patch]:
    snapshot = snapshot_of(*others)
    return plan_gateway(snapshot, attach(snapshot, stored(edge)), deployment, failure, now)


def status_of(edge: Object, *others: Object, **state: Any) -> Object:
    (patch,) = gateway_patches(edge, *others, **state)
    return patch.body["status"]


def test_a_gateway_with_a_pod_and_an_address_is_programmed() -> None:
    twice = route("twice", parents=[{"name": "edge"}, {"name": "edge", "port": 80}])
    routes = route("r"), twice, route("rejected", parents=[{"name": "edge", "port": 81}])
    accepted = [condition("Accepted"), condition("Programmed")]
    http = {
        "name": "http",
        "supportedKinds": [{"group": GROUP, "kind": "HTTPRoute"}],
        "attachedRoutes": 2,
        "conditions": [
            *accepted,
            condition("ResolvedRefs"),
            condition("Conflicted", "NoConflicts"),
        ],
    }
    body = conditional(
        addresses=[{"type": "IPAddress", "value": "192.0.2.1"}],
        conditions=accepted,
        listeners=[http],
    )
    assert gateway_patches(EDGE, BALANCED, *routes) == [
        Patch(GATEWAYS, "default", "edge", body, "status")
    ]


def test_a_status_is_written_again_only_if_a_field_changes() -> None:
    edge = gateway("edge", listener("http"), https("tls", secret="gone"))
    status = status_of(edge)
    # The API server may omit an empty list.
    assert status.pop("addresses") == []
    assert gateway_patches(with_status(edge, **status), now=5) == []
    assert len(gateway_patches(with_status(edge, **status), route("r"), now=5)) == 1


@pytest.mark.parametrize(
    ("state", "reason", "message"),
    [
        ({"failure": "over quota", "deployment": None}, "NoResources", "over quota"),
        ({"deployment": None}, "Pending", f"the Deployment {PROXY} has no available pod"),
        (
            {"deployment": {"status": {"availableReplicas": 0}}},
            "Pending",
            f"the Deployment {PROXY} has no available pod",
        ),
        ({}, "AddressNotAssigned", f"the Service {PROXY} has no external address"),
    ],
)
def test_programmed_names_the_first_thing_that_the_proxy_lacks(
    state: Object, reason: str, message: str
) -> None:
    status = status_of(EDGE, **state)
    assert status["conditions"] == [condition("Accepted"), condition("Programmed", reason, message)]
    assert status["listeners"][0]["conditions"][1] == condition("Programmed", "Pending", message)


INVALID = condition("Programmed", "Invalid", "the Gateway has no listener that can serve requests")


def test_a_gateway_stays_accepted_while_one_listener_is() -> None:
    rejected = listener("a", 1, "TCP"), listener("b", 2, "UDP")
    not_valid = condition("Accepted", "ListenersNotValid", "listeners not accepted: a, b")
    assert status_of(gateway("edge", *rejected), failure="x")["conditions"] == [not_valid, INVALID]
    status = status_of(gateway("edge", *rejected, listener("http")), BALANCED)
    assert status["conditions"] == [not_valid | {"status": "True"}, condition("Programmed")]


def test_the_problem_of_a_gateway_precedes_those_of_its_listeners() -> None:
    status = status_of(
        gateway("edge", listener("http"), listener("tcp", 1, "TCP"), tls={"a": 1}), BALANCED
    )
    message = "the built-in Gateway does not support spec.tls"
    assert status["conditions"] == [condition("Accepted", "UnsupportedValue", message), INVALID]
    for each in status["listeners"]:
        assert each["conditions"][1] == condition("Programmed", "Invalid", message)


def test_each_problem_of_a_listener_has_its_condition() -> None:
    kinds = {"kinds": [{"kind": "TCPRoute"}, {"kind": "HTTPRoute"}]}
    listeners = (
        listener("tcp", 1, "TCP"),
        https("certificate", 2, secret="gone", allowedRoutes=kinds),
        listener("kinds", 3, allowedRoutes=kinds),
        listener("conflict", 4),
        https("other", 4),
    )
    statuses = status_of(gateway("edge", *listeners), BALANCED)["listeners"]
    healthy = reasons(status_of(EDGE, BALANCED)["listeners"][0])
    invalid = healthy | {"Programmed": "False Invalid"}
    conflict = invalid | {
        "Accepted": "False ProtocolConflict",
        "Conflicted": "True ProtocolConflict",
    }
    assert [*map(reasons, statuses)] == [
        invalid | {"Accepted": "False UnsupportedProtocol"},
        invalid | {"ResolvedRefs": "False InvalidCertificateRef"},
        healthy | {"ResolvedRefs": "False InvalidRouteKinds"},
        conflict,
        conflict,
    ]
    assert [len(each["supportedKinds"]) for each in statuses] == [0, 1, 1, 1, 1]


def route_patches(*routes: Object, now: int = 1) -> list[Patch]:
    snapshot = snapshot_of(service("web"), *map(stored, routes))
    tables = [attach(snapshot, EDGE), attach(snapshot, gateway("inner", listener("http")))]
    return RoutePlanner().plan(snapshot, tables, now)


def entry(reference: Object, second: int = 1) -> Object:
    conditions = [condition("Accepted", second=second), condition("ResolvedRefs", second=second)]
    return {"parentRef": reference, "controllerName": BUILT_IN, "conditions": conditions}


def test_a_route_has_an_entry_for_each_built_in_parent() -> None:
    references = [{"name": "edge"}, {"name": "theirs"}, {"name": "inner", "port": 81}]
    unresolved = condition(
        "ResolvedRefs", "BackendNotFound", "the Service default/gone does not exist"
    )
    rejected = condition("Accepted", "NoMatchingParent", "the Gateway has no listener on port 81")
    entries = [
        entry(references[0]) | {"conditions": [condition("Accepted"), unresolved]},
        entry(references[2]) | {"conditions": [rejected, unresolved]},
    ]
    routes = (
        route("foreign", parents=[{"name": "theirs"}]),
        route("r", rule("gone"), parents=references),
    )
    assert route_patches(*routes) == [
        Patch(ROUTES, "default", "r", conditional(parents=entries), "status")
    ]


def test_entries_keep_their_order_and_only_stale_own_ones_are_removed() -> None:
    edge, inner, new = {"name": "edge"}, {"name": "inner"}, {"name": "edge", "port": 80}
    foreign = {"parentRef": edge, "controllerName": OTHER}
    tested = route("r", rule("web"), parents=[new, edge, inner])
    old = [entry(inner), entry({"name": "removed"}), foreign, entry(edge)]
    (patch,) = route_patches(with_status(tested, parents=old), now=5)
    assert patch.body["status"] == {"parents": [entry(inner), foreign, entry(edge), entry(new, 5)]}
    assert route_patches(with_status(tested, **patch.body["status"]), now=9) == []
    (patch,) = route_patches(with_status(route("r", parents=[]), parents=[entry(edge)]))
    assert patch.body["status"] == {"parents": []}


def test_a_repeated_parent_has_one_entry_for_each_reference() -> None:
    edge = {"name": "edge"}
    (patch,) = route_patches(
        with_status(route("r", parents=[edge, edge]), parents=[entry(edge)]), now=5
    )
    assert patch.body["status"] == {"parents": [entry(edge), entry(edge, 5)]}
