"""The causes and remedies that diagnosis reports for Gateways and routes."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.kube.gateway.reasons import (
    route_faults,
    why_closed,
    why_no_class,
    why_no_parent,
)
from podwire.emulator.kube.gateway.reports import reported
from podwire.emulator.kube.gateway.tables import (
    backends_of,
    mirror_backends_of,
    table_of,
    tables_of,
)
from tests.support.gateway_snapshots import (
    OTHER,
    attached,
    false_condition,
    https,
    service,
    snapshot_of,
    with_status,
)
from tests.support.gateways import (
    GROUP,
    Object,
    backend,
    filter_of,
    gateway,
    listener,
    mirror,
    resource,
    route,
    rule,
)

if TYPE_CHECKING:
    from podwire.emulator.host.control.reasons import Reason

EDGE = gateway("edge", listener("http"))
ACCEPTED = {"type": "Accepted", "status": "True"}
OPENS_EDGE = "Gateway edge to all routes of the namespace shop"


def faults(tested: Object, *objects: Object) -> list[Reason]:
    return [*route_faults(snapshot_of(tested, *objects), tested)]


def patch_of(reason: Reason) -> tuple[str, str, Any] | None:
    """Return the object, the path and the value that a reason's command sets, if it does."""
    (command,) = reason.commands
    if "patch" not in command:
        return None
    (operation,) = json.loads(command[-1])
    target = command[command.index("patch") + 1].replace(f".{GROUP}", "")
    return target, operation["path"], operation["value"]


def test_a_route_that_works_has_no_faults() -> None:
    parents = [{"name": "mesh", "kind": "Service"}, {"name": "edge"}]
    assert faults(route("r", rule("web"), parents=parents), EDGE, service("web")) == []


@pytest.mark.parametrize(
    ("classes", "listed", "meant"),
    [
        ([], "no GatewayClass", None),
        (["envoy"], "envoy", "envoy"),
        (["envoy", "nginx"], "envoy and nginx", "nginx"),
        (["a", "b"], "a and b", None),
        ([*"abcde"], "a, b, c and 2 more", None),
    ],
)
def test_a_missing_class_is_corrected_to_a_similar_one_or_the_only_one(
    classes: list[str], listed: str, meant: str | None
) -> None:
    snapshot = snapshot_of(*(resource("GatewayClass", name) for name in classes), has_classes=False)
    reason = why_no_class(snapshot, gateway("shop/edge", of_class="ngnix"))
    assert (reason.kind, reason.subject) == (
        "gateway-unclaimed",
        (f"Gateway.{GROUP}", "edge", "shop"),
    )
    assert reason.cause == (
        "Gateway shop/edge is not claimed by any controller: its GatewayClass ngnix does not "
        f"exist; the cluster has {listed}"
    )
    if meant:
        assert reason.remedy == f"Set gatewayClassName to {meant}"
        assert patch_of(reason) == ("gateway/edge", "/spec/gatewayClassName", meant)
    else:
        assert reason.remedy == "Name the class of a controller; see"
        assert reason.commands == [["kubectl", "-n", "shop", "describe", f"gateway.{GROUP}/edge"]]


def test_a_gateway_is_closed_if_it_is_rejected_or_all_listeners_in_question_fail() -> None:
    def cause(edge: Object, *indexes: int) -> tuple[str, str] | None:
        snapshot = snapshot_of(edge)
        table = table_of(snapshot, edge)
        reason = why_closed(snapshot, table, [table.listeners[index] for index in indexes])
        return reason and (reason.cause, reason.remedy)

    edge = gateway("edge", https("a", secret="x"), https("b", 444, secret="y"), listener("http"))
    assert [cause(edge), cause(edge, 0, 2), cause(edge, 2, 0)] == [None] * 3
    assert cause(edge, 0, 1) == (
        "Gateway edge cannot use its listener a: the Secret default/x does not exist",
        "Correct the listener; see",
    )
    assert cause(gateway("edge", tls={"a": 1})) == (
        "Gateway edge is not accepted: the built-in Gateway does not support spec.tls",
        "Correct the Gateway; see",
    )
    assert "GatewayClass gone does not exist" in cause(gateway("edge", of_class="gone"))[0]


def test_a_route_has_a_fault_if_the_listeners_that_it_attaches_to_fail() -> None:
    edge = gateway("edge", listener("http"), https("tls", secret="x"))
    assert faults(route("r"), edge) == []
    (reason,) = faults(route("r", parents=[{"name": "edge", "sectionName": "tls"}]), edge)
    assert reason.cause.startswith("Gateway edge cannot use its listener tls")


@pytest.mark.parametrize(
    ("gateways", "hint", "correction"),
    [
        ([], "", None),
        (["far/edgy"], "", None),
        (["a", "b"], "", None),
        (["far/edge", "edgy"], "; there is Gateway far/edge", ("namespace", "far")),
        (["a/edge", "b/edge"], "; there is Gateway a/edge and Gateway b/edge", None),
        (["a", "edgy", "far/edgy"], "; there is Gateway edgy", ("name", "edgy")),
        (["only", "far/a"], "; there is Gateway only", ("name", "only")),
    ],
)
def test_a_missing_parent_is_corrected_if_one_gateway_is_likely(
    gateways: list[str], hint: str, correction: tuple[str, str] | None
) -> None:
    tested = route(
        "r", rule("gone"), parents=[{"name": "mesh", "kind": "Service"}, {"name": "edge"}]
    )
    (reason,) = faults(tested, *map(gateway, gateways))
    assert reason.kind == "gateway-unclaimed"
    assert (
        reason.cause
        == f"HTTPRoute r names the parent Gateway default/edge, which does not exist{hint}"
    )
    if correction:
        field, value = correction
        assert reason.remedy == "Correct the parent"
        assert patch_of(reason) == ("httproute/r", f"/spec/parentRefs/1/{field}", value)
    else:
        assert reason.remedy == "Create the Gateway, or correct parentRefs; see"


def test_a_parent_that_exists_or_is_no_gateway_is_not_missing() -> None:
    for reference in ({"name": "edge"}, {"name": "gone", "kind": "Service"}):
        assert why_no_parent(snapshot_of(EDGE), route("r"), reference) is None


@pytest.mark.parametrize(
    ("tested", "details", "remedy"),
    [
        (
            route("r", host="x.test y.test"),
            "(NoMatchingListenerHostname): none of the route's hostnames matches the listeners' "
            "a.test; the route has x.test and y.test",
            "Give the route a host name that the listener serves, or add a listener; see",
        ),
        (
            route("r", parents=[{"name": "edge"}, {"name": "edge", "port": 81}]),
            "(NoMatchingParent): the Gateway has no listener on port 81, only http (port 80)",
            "Correct the parent's sectionName or port; see",
        ),
        (
            route("r", {"retry": {"attempts": 1}}),
            "(UnsupportedValue): the built-in Gateway does not support spec.rules[0].retry",
            "Correct the route; see",
        ),
    ],
)
def test_a_rejection_states_what_the_route_and_the_gateway_have(
    tested: Object, details: str, remedy: str
) -> None:
    (reason,) = faults(tested, gateway("edge", listener("http", hostname="a.test")), route("a"))
    assert reason.cause == f"HTTPRoute r is not accepted by Gateway edge {details}"
    assert (reason.kind, reason.remedy) == ("gateway-condition", remedy)


def not_allowed(*listeners: Object, **selection: Any) -> Reason:
    tested = route("shop/r", parents=[{"name": "edge", "namespace": "default", **selection}])
    (reason,) = faults(tested, gateway("edge", *listeners, of_class="other"))
    return reason


@pytest.mark.parametrize(
    ("selection", "index"), [({}, 1), ({"sectionName": "b"}, 2), ({"port": 81}, 2)]
)
def test_the_first_named_http_listener_is_opened_to_only_one_more_namespace(
    selection: Object, index: int
) -> None:
    kinds = {"kinds": [{"kind": "HTTPRoute"}]}
    listeners = listener("a", allowedRoutes=kinds), listener("b", 81, allowedRoutes=kinds)
    reason = not_allowed(listener("tcp", 9, "TCP"), *listeners, **selection)
    term = {"key": "kubernetes.io/metadata.name", "operator": "In", "values": ["default", "shop"]}
    allowed = kinds | {"namespaces": {"from": "Selector", "selector": {"matchExpressions": [term]}}}
    assert reason.opens == OPENS_EDGE
    assert reason.remedy == "Admit the namespace in the listener's allowedRoutes"
    assert patch_of(reason) == ("gateway/edge", f"/spec/listeners/{index}/allowedRoutes", allowed)


def test_a_listener_without_allowed_routes_gets_only_the_namespaces() -> None:
    _, path, value = patch_of(not_allowed(listener("http")))
    assert (path, [*value]) == ("/spec/listeners/0/allowedRoutes", ["namespaces"])


def selecting(protocol: str = "HTTP", **selector: Any) -> Object:
    allowed = {"namespaces": {"from": "Selector", "selector": selector or None}}
    return listener("picky", 80, protocol, allowedRoutes=allowed)


def test_a_namespace_gets_the_labels_that_a_listener_selects() -> None:
    reason = not_allowed(selecting(), selecting(matchLabels={"a": "1", "b": "2"}))
    assert reason.opens == OPENS_EDGE
    assert reason.remedy == ("Give the namespace the labels that the listener picky selects")
    assert reason.cause.endswith("the listener picky admits only namespaces labeled a=1,b=2.")
    assert reason.commands == [
        ["kubectl", "label", "namespace", "shop", "a=1", "b=2", "--overwrite"]
    ]


@pytest.mark.parametrize(
    "picky",
    [
        selecting(),
        selecting("TCP", matchLabels={"a": "1"}),
        selecting(matchLabels={"kubernetes.io/metadata.name": "other"}),
        selecting(matchLabels={"a": "1"}, matchExpressions=[{"key": "b", "operator": "Exists"}]),
    ],
)
def test_no_command_is_offered_if_labels_cannot_satisfy_the_listener(picky: Object) -> None:
    reason = not_allowed(picky)
    assert reason.opens == OPENS_EDGE
    assert reason.remedy == "Admit the namespace in the listener's allowedRoutes"
    assert reason.commands == [["kubectl", "describe", f"gateway.{GROUP}/edge"]]


@pytest.mark.parametrize(
    ("services", "details", "correction"),
    [
        ([service("db")], "does not exist", None),
        ([service("far/shops")], "does not exist", None),
        ([service("shops")], "does not exist; there is a Service shops", ("name", "shops")),
        (
            [service("shops"), service("far/shop")],
            "does not exist; there is Service far/shop",
            None,
        ),
        ([service("shop", {"port": 81})], "has no TCP port 80, only 81", ("port", 81)),
        ([service("shop", {"port": 81}, {"port": 82})], "has no TCP port 80, only 81 and 82", None),
        (
            [service("shop", {"port": 81}, {"port": 82, "targetPort": 80})],
            "has no TCP port 80, only 81 and 82",
            ("port", 82),
        ),
        (
            [service("shop", {"port": 81, "targetPort": 80}, {"port": 82, "targetPort": 80})],
            "has no TCP port 80, only 81 and 82",
            None,
        ),
        ([service("shop", {"port": 80, "protocol": "UDP"})], "has no TCP port 80, only 80", None),
        ([resource("Service", "shop")], "has no TCP port 80", None),
        (
            [service("shop", {"port": 81}, type="ExternalName")],
            "is of type ExternalName, which has no endpoints",
            None,
        ),
    ],
)
def test_a_wrong_backend_is_corrected_if_one_name_or_port_is_likely(
    services: list[Object], details: str, correction: tuple[str, Any] | None
) -> None:
    tested = route(
        "r", rule("ok"), {"backendRefs": [backend("ok"), backend("ok"), backend("shop")]}
    )
    (reason,) = faults(tested, EDGE, route("a", rule("ok")), service("ok"), *services)
    assert reason.kind == "gateway-condition"
    assert reason.cause == (
        f"HTTPRoute r has an invalid backend in rules[1] (BackendNotFound): "
        f"the Service default/shop {details}"
    )
    if correction:
        field, value = correction
        assert reason.remedy == "Correct the backend"
        assert patch_of(reason) == ("httproute/r", f"/spec/rules/1/backendRefs/2/{field}", value)
    else:
        assert reason.remedy == "Create the Service, or correct the backend; see"


def test_the_offered_grant_permits_only_the_denied_reference() -> None:
    tested = route("r", {"backendRefs": [backend("web", namespace="far")]})
    (reason,) = faults(tested, EDGE, service("far/web"))
    assert reason.cause.endswith("refer to the Service web")
    assert reason.opens == "Service far/web to another namespace's routes"
    assert reason.remedy == "Create the grant"
    ((*shell, text),) = reason.commands
    assert shell == ["sh", "-c", 'echo "$0" | kubectl create -f -']
    spec = {
        "from": [{"group": GROUP, "kind": "HTTPRoute", "namespace": "default"}],
        "to": [{"group": "", "kind": "Service", "name": "web"}],
    }
    assert json.loads(text) == resource("ReferenceGrant", "far/web-from-default", **spec)
    assert " " not in text
    assert faults(tested, EDGE, service("far/web"), json.loads(text)) == []


def test_other_controllers_may_support_external_names_and_other_kinds() -> None:
    references = [
        backend("alias"),
        backend("a", kind="Bucket"),
        backend("gone"),
        backend("alias", namespace="far"),
    ]
    tested = route("r", {"backendRefs": references})
    aliases = service("alias", type="ExternalName"), service("far/alias", type="ExternalName")
    own = faults(tested, EDGE, *aliases)
    assert len(own) == 4
    assert own[1].cause.endswith("(InvalidKind): the backend a is a Bucket, not a Service")
    assert faults(tested, gateway("edge", listener("http"), of_class="other"), *aliases) == own[2:]


def test_incomplete_listeners_are_ignored() -> None:
    incomplete = [listener("x") | {key: None} for key in ("name", "port", "protocol")]
    (table,) = tables_of(snapshot_of(gateway("edge", *incomplete, listener("http"))))
    assert [each.name for each in table.listeners] == ["http"]
    assert table_of(snapshot_of(), {"metadata": {"name": "no-spec"}}).listeners == ()


def test_a_certificate_that_the_controller_reports_as_invalid_disables_its_listener() -> None:
    invalid = false_condition("ResolvedRefs", "InvalidCertificateRef", "It has\nexpired.")
    conditions = {
        "a": [ACCEPTED, invalid],
        "b": [invalid | {"message": ""}],
        "c": [invalid | {"status": "True"}, invalid | {"type": "Other"}],
        "d": [invalid | {"reason": "InvalidRouteKinds"}],
    }
    statuses = [{"name": name, "conditions": value} for name, value in conditions.items()]
    edge = with_status(gateway("edge", *map(https, "abcde")), listeners=statuses)
    assert [each.problem for each in table_of(snapshot_of(), edge).listeners] == [
        ("InvalidCertificateRef", "It has expired"),
        ("InvalidCertificateRef", "ResolvedRefs"),
        *[None] * 3,
    ]


def test_a_route_is_detached_if_another_controller_reports_its_rejection() -> None:
    references = [{"name": "edge"}, {"name": "edge", "port": 80}, {"name": "edge", "port": 81}]
    statuses = [
        {"parentRef": each, "conditions": [false_condition("Accepted")]} for each in references[1:]
    ]
    tested = with_status(route("r", parents=references), parents=statuses)

    def outcomes(of_class: str) -> list[tuple[str | None, int]]:
        (table,) = tables_of(
            snapshot_of(gateway("edge", listener("http"), of_class=of_class), tested)
        )
        return [
            (each.problem and each.problem.reason, len(each.hostnames)) for each in table.parents
        ]

    assert outcomes("other") == [(None, 1), ("Bad", 0), ("NoMatchingParent", 0)]
    assert outcomes("podwire") == [(None, 1), (None, 1), ("NoMatchingParent", 0)]


def test_the_backends_of_a_gateway_are_those_with_a_weight_in_accepted_routes() -> None:
    accepted = route("r", rule("a"), {"backendRefs": [backend("b", weight=0), backend("c")]})
    rejected = route("rejected", rule("d"), parents=[{"name": "edge", "port": 81}])
    (table,) = tables_of(snapshot_of(EDGE, accepted, rejected))
    assert [(owner, each.name) for owner, each in backends_of(table)] == [
        (accepted, "a"),
        (accepted, "c"),
    ]


def reports(tested: Object, *others: Object, group: str = GROUP) -> list[tuple[str, str, str]]:
    """Return the kind of finding, the cause and the remedy of each report about an object."""
    reasons = reported(
        {"Pod": [{}], f"{tested['kind']}.{group}": [tested]}, snapshot_of(tested, *others)
    )
    return [(reason.kind, reason.cause, reason.remedy) for reason in reasons]


def rejected(cause: str) -> tuple[str, str, str]:
    return "gateway-condition", cause, "Correct what the controller reports; see"


def unclaimed(cause: str) -> tuple[str, str, str]:
    return "gateway-unclaimed", cause, "Run a Gateway API controller, or correct the reference; see"


def test_only_the_false_standard_conditions_of_a_gateway_are_reported() -> None:
    conditions = [
        false_condition("Accepted", "Invalid", "It is wrong."),
        false_condition("Conflicted"),
        false_condition("Programmed", "Pending", ""),
        {"type": "ResolvedRefs", "status": "Unknown"},
    ]
    assert reports(with_status(EDGE, conditions=conditions)) == [
        rejected(
            "Gateway edge has Accepted=False (Invalid: It is wrong) and Programmed=False (Pending)"
        )
    ]
    assert reports(with_status(EDGE, conditions=[ACCEPTED])) == []
    assert reports(with_status(EDGE, conditions=[false_condition("Other")])) == []


def test_other_groups_and_kinds_are_not_reported() -> None:
    assert reports(EDGE, group="networking.istio.io") == []
    assert reports(resource("ReferenceGrant", "grant")) == []


def test_a_gateway_without_a_status_is_explained_by_its_class() -> None:
    pending = [{"type": "Accepted", "status": "Unknown"}]
    edge = with_status(gateway("edge", of_class="other"), conditions=pending)
    start = "Gateway edge is not claimed by any controller:"
    assert reports(edge) == [
        unclaimed(f"{start} {OTHER} of its GatewayClass other has set no status")
    ]
    failing = with_status(
        resource("GatewayClass", "other"), conditions=[false_condition("Accepted")]
    )
    assert reports(edge, failing) == [
        unclaimed(f"{start} its GatewayClass other has Accepted=False (Bad: no)")
    ]


def test_a_missing_class_replaces_only_the_report_that_a_gateway_is_unclaimed() -> None:
    edge = gateway("edge", listener("http"), of_class="gone")
    first, second = reports(with_status(edge, listeners=[{"name": "old"}]))
    assert first[1] == why_no_class(snapshot_of(), edge).cause
    assert second == unclaimed(
        "Gateway edge has the listener http, which no controller has claimed"
    )
    claimed = with_status(edge, conditions=[false_condition("Accepted")])
    assert reports(claimed) == [rejected("Gateway edge has Accepted=False (Bad: no)")]


def test_each_listener_is_reported_by_its_own_status() -> None:
    statuses = [{"name": "bad", "conditions": [false_condition("ResolvedRefs")]}, {"name": "good"}]
    edge = gateway("edge", listener("good"), listener("new"), listener("bad"))
    assert reports(with_status(edge, conditions=[ACCEPTED], listeners=statuses)) == [
        unclaimed("Gateway edge has the listener new, which no controller has claimed"),
        rejected("Gateway edge has the listener bad with ResolvedRefs=False (Bad: no)"),
    ]


def test_a_listener_set_without_a_status_is_explained_by_its_parent() -> None:
    extra = resource("ListenerSet", "extra", parentRef={"name": "edge"})
    cause = "ListenerSet extra is not claimed by any controller for its parent Gateway default/edge"
    assert reports(extra, EDGE) == [unclaimed(cause)]
    assert reports(extra) == [unclaimed(f"{cause}, which does not exist")]
    assert reports(with_status(extra, conditions=[ACCEPTED])) == []


def test_each_distinct_parent_of_a_route_is_reported_by_its_own_status() -> None:
    explicit = {"kind": "Gateway", "namespace": "default", "name": "edge"}
    section, mesh = {"name": "edge", "sectionName": "http"}, {"name": "mesh", "kind": "Service"}
    statuses = [
        {"parentRef": explicit, "conditions": [ACCEPTED]},
        {"parentRef": section, "conditions": [false_condition("ResolvedRefs")]},
    ]
    tested = with_status(
        route("r", parents=[{"name": "edge"}, section, section, mesh]), parents=statuses
    )
    assert reports(tested, EDGE) == [
        rejected(
            "HTTPRoute r has, for its parent Gateway default/edge (section http), "
            "ResolvedRefs=False (Bad: no)"
        ),
        unclaimed(
            "HTTPRoute r is not claimed by any controller for its parent Service default/mesh"
        ),
    ]
    assert reports(route("r", parents=[])) == [
        unclaimed("HTTPRoute r is not claimed by any controller: it has no parentRefs")
    ]


def test_a_known_fault_replaces_a_report_but_does_not_create_one() -> None:
    tested = route("r", rule("gone"))
    assert reports(tested, EDGE) == [reason[:3] for reason in faults(tested, EDGE)]
    assert reports(with_status(tested, parents=[{"parentRef": {"name": "edge"}}]), EDGE) == []
    assert reports(tested, EDGE, service("gone")) == [
        unclaimed(
            "HTTPRoute r is not claimed by any controller for its parent Gateway default/edge"
        )
    ]


def test_the_built_in_gateway_serves_no_other_kind_of_route() -> None:
    tested = resource("GRPCRoute", "r", parentRefs=[{"name": "edge"}], rules=[rule("gone")])
    assert reports(tested, EDGE) == [
        (
            "gateway-unclaimed",
            "GRPCRoute r has the parent Gateway default/edge, which serves only HTTPRoutes",
            "Use an HTTPRoute, or the class of another controller; see",
        )
    ]
    assert reports(with_status(tested, parents=[{"parentRef": {"name": "edge"}}]), EDGE) == []
    cause = "GRPCRoute r is not claimed by any controller for its parent"
    assert reports(tested, gateway("edge", of_class="other")) == [
        unclaimed(f"{cause} Gateway default/edge")
    ]
    mesh = resource("GRPCRoute", "r", parentRefs=[{"name": "edge", "kind": "Service"}])
    assert reports(mesh, EDGE) == [unclaimed(f"{cause} Service default/edge")]


def test_a_gateway_needs_the_mirrors_that_get_copies_but_no_redirected_backend() -> None:
    too_many = mirror("all", fraction={"numerator": 3, "denominator": 2})
    references = [
        backend("moved", filters=[mirror("own"), filter_of("RequestRedirect")]),
        backend("idle", weight=0, filters=[mirror("unused")]),
        backend("web"),
    ]
    tested = {"filters": [too_many, mirror("never", percent=0)], "backendRefs": references}
    rejected = route("bad", tested | {"retry": {"attempts": 1}})
    table = attached(gateway("edge", listener("http")), route("r", tested), rejected)
    assert [each.name for _, each in backends_of(table)] == ["web"]
    assert [each.name for _, each in mirror_backends_of(table)] == ["all", "own"]
    assert [each.share for each in table.parents[1].mirrors[0][:2]] == [1, 0]


def test_the_remedy_for_a_misspelled_mirror_corrects_that_reference() -> None:
    own = backend("copy", filters=[mirror("copy"), mirror("cpy")])
    tested = route("r", {"filters": [mirror("cpy")], "backendRefs": [own]})
    snapshot = snapshot_of(gateway("edge", listener("http")), tested, service("copy"))
    of_rule, of_backend = (each.commands[0][-1] for each in route_faults(snapshot, tested))
    assert '"/spec/rules/0/filters/0/requestMirror/backendRef/name"' in of_rule
    assert '"/spec/rules/0/backendRefs/0/filters/1/requestMirror/backendRef/name"' in of_backend
