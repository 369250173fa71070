"""The Endpoints and EndpointSlices of a Service, their hints, and mirrored slices."""

from __future__ import annotations

import random
from collections import Counter
from functools import partial
from typing import Any

import pytest

from podwire.agents.controllers.endpoints.core import OVER_CAPACITY, plan_endpoints
from podwire.agents.controllers.endpointslice.core import hints
from podwire.agents.controllers.endpointslice.core.slices import (
    MANAGER,
    AutoHints,
    Layout,
    plan_family,
    plan_slices,
)
from podwire.agents.controllers.endpointslicemirroring.core import plan_mirror
from podwire.agents.controllers.shared.core.actions import Create, Delete, Patch, Plan
from podwire.agents.controllers.shared.core.backends import (
    HEADLESS_LABEL,
    MANAGED_BY,
    SERVICE_NAME,
    Port,
    SeenPods,
    backends,
    managed_by,
)
from podwire.agents.controllers.shared.core.trigger_times import TRIGGER_TIME, TriggerTimes
from podwire.emulator.kube.client.resource import ENDPOINTS, ENDPOINTSLICES
from tests.support.builders import stored_service
from tests.support.cluster.controller_values import (
    Object,
    condition,
    controller_reference,
    events,
    obj,
    pod,
    stamp,
    writes,
)

SLICE_LABELS = {MANAGED_BY: MANAGER, SERVICE_NAME: "web"}
MANAGED = {"endpoints.kubernetes.io/managed-by": "endpoint-controller"}
PORT_80 = {"name": "", "port": 80, "protocol": "TCP"}
AUTO = {"service.kubernetes.io/topology-mode": "Auto"}
ENABLED = "Topology Aware Hints has been enabled"

web = partial(
    stored_service, namespace="shop", metadata={"uid": "uid-web", "creationTimestamp": stamp(-1000)}
)


def backend(number: int, **fields: Any) -> Object:
    return pod(f"p{number}", status={"podIP": f"10.0.0.{number}"}, **fields)


def target(number: int) -> Object:
    return {"kind": "Pod", "namespace": "shop", "name": f"p{number}", "uid": f"uid-p{number}"}


def endpoint(number: int) -> Object:
    return {
        "addresses": [f"10.0.0.{number}"],
        "conditions": {"ready": True, "serving": True, "terminating": False},
        "targetRef": target(number),
        "nodeName": "n1",
    }


def stored_slice(name: str, *numbers: int, port: int | None = 80, **metadata: Any) -> Object:
    return obj(name, **{"labels": SLICE_LABELS, **metadata}) | {
        "addressType": "IPv4",
        "endpoints": [endpoint(number) for number in numbers],
        "ports": [{"port": port}] if port else None,
    }


def slices_plan(owner: Object | None, pods: list[Object], *current: Object, **options: Any) -> Plan:
    return plan_slices(owner, pods, current, random.Random(1), **options)


def contents(plan: Plan) -> list[tuple[str, list[int] | None]]:
    """Return the numbers of the pods in each written slice, or None if it is deleted."""
    result = []
    for action in writes(plan):
        if isinstance(action, Delete):
            result.append((action.name, None))
            continue
        name, body = ("new", action.obj) if isinstance(action, Create) else action[2:4]
        result.append((name, [int(each["targetRef"]["name"][1:]) for each in body["endpoints"]]))
    return result


def test_a_target_port_is_a_number_a_container_ports_name_or_the_services_port() -> None:
    ports = [
        {"port": 1},
        {"port": 2, "targetPort": 0, "name": "zero", "appProtocol": "http"},
        {"port": 3, "targetPort": 30, "protocol": "UDP"},
        {"port": 4, "targetPort": "http"},
        {"port": 5, "targetPort": "unknown"},
    ]
    containers = [{}, {"ports": [{"name": "http", "containerPort": 40}]}]
    [found] = backends(web(ports=ports), [backend(1, spec={"containers": containers})])
    assert found.ports == (
        Port("", "TCP", 1),
        Port("zero", "TCP", 2, "http"),
        Port("", "UDP", 30),
        Port("", "TCP", 40),
    )
    assert backends(web(ports=ports[3:]), [backend(1)])[0].ports == ()


def test_a_pod_is_inspected_again_only_if_it_or_the_services_ports_change() -> None:
    seen, pods = SeenPods(), [backend(10), obj("no address"), backend(9)]
    first = backends(web(), pods, seen)
    assert [each.name for each in first] == ["p9", "p10"]
    assert backends(web(), pods, seen)[0] is first[0]
    assert backends(web(ports=[{"port": 81}]), pods, seen)[0].ports == (Port("", "TCP", 81),)


def test_only_slices_of_the_manager_that_name_a_service_are_indexed() -> None:
    assert managed_by(MANAGER, obj("a", labels=SLICE_LABELS)) == ("shop/web",)
    assert managed_by("another", obj("a", labels=SLICE_LABELS)) == ()
    assert managed_by(MANAGER, obj("a", labels={MANAGED_BY: MANAGER})) == ()


def test_ports_with_the_same_addresses_share_a_subset() -> None:
    ports = [{"name": "b", "port": 2}, {"name": "a", "port": 1, "appProtocol": "http"}]
    pods = [
        backend(1, spec={"hostname": "one", "subdomain": "web"}),
        backend(2, ready=False, node=""),
    ]
    [create] = plan_endpoints(web(ports=ports, clusterIP="None"), pods, None).actions
    metadata = {"name": "web", "namespace": "shop", "labels": MANAGED | {HEADLESS_LABEL: ""}}
    assert create.obj["metadata"] == metadata
    assert create.obj["subsets"] == [
        {
            "addresses": [
                {"ip": "10.0.0.1", "hostname": "one", "nodeName": "n1", "targetRef": target(1)}
            ],
            "notReadyAddresses": [{"ip": "10.0.0.2", "targetRef": target(2)}],
            "ports": [port | {"protocol": "TCP"} for port in reversed(ports)],
        }
    ]


def test_a_service_without_ports_publishes_addresses_also_of_terminating_pods() -> None:
    owner = web(ports=None, publishNotReadyAddresses=True)
    [create] = plan_endpoints(owner, [backend(1, ready=False, deleting=True)], None).actions
    address = {"ip": "10.0.0.1", "nodeName": "n1", "targetRef": target(1)}
    assert create.obj["subsets"] == [{"addresses": [address]}]


def test_endpoints_lose_what_no_longer_applies_and_are_deleted_with_their_service() -> None:
    current = obj(labels=MANAGED, annotations={OVER_CAPACITY: "truncated"}) | {"subsets": [{}]}
    body = {"subsets": None, "metadata": {"annotations": {OVER_CAPACITY: None}}}
    assert plan_endpoints(web(), [], current) == Plan((Patch(ENDPOINTS, "shop", "web", body),))
    assert plan_endpoints(web(), [], obj(labels=MANAGED)) == Plan()
    assert plan_endpoints(None, [], current) == Plan((Delete(ENDPOINTS, "shop", "web"),))
    assert plan_endpoints(None, [], None) == Plan()


def test_a_changed_slice_is_patched_with_its_version() -> None:
    owner = web(ports=[{"port": 80, "appProtocol": "http"}], clusterIP="None")
    named = backend(1, spec={"hostname": "one", "subdomain": "web"})
    current = stored_slice("a", 1, labels=SLICE_LABELS | {"old": "1"})
    body = {
        "endpoints": [endpoint(1) | {"hostname": "one"}],
        "ports": [PORT_80 | {"appProtocol": "http"}],
        "metadata": {
            "resourceVersion": "7",
            "labels": SLICE_LABELS | {"old": None, HEADLESS_LABEL: ""},
        },
    }
    assert slices_plan(owner, [named], current) == Plan((Patch(ENDPOINTSLICES, "shop", "a", body),))
    patched = stored_slice("a", labels=SLICE_LABELS | {HEADLESS_LABEL: ""})
    patched |= {"endpoints": body["endpoints"], "ports": body["ports"]}
    assert slices_plan(owner, [named], patched) == Plan()


def test_pods_stay_in_their_slices_and_new_ones_fill_gaps_then_unused_slices() -> None:
    def planned(numbers: list[int], *current: Object) -> list[tuple[str, list[int] | None]]:
        return contents(slices_plan(web(), [backend(each) for each in numbers], *current))

    a, b = stored_slice("a", 3), stored_slice("b", 2, 3)
    assert planned([1, 2, 3], a, b) == [("a", [3, 1]), ("b", [2])]
    assert planned([2], a, b) == [("b", [2]), ("a", None)]
    unused = stored_slice("x", port=81), stored_slice("y", port=81)
    assert planned([1], *unused) == [("x", [1]), ("y", None)]
    many = list(range(1, 103))
    assert planned(many, stored_slice("a", *many[:99])) == [("a", many[:100]), ("new", [101, 102])]


def test_a_service_without_pods_keeps_its_first_slice_and_empties_it() -> None:
    empty = stored_slice("a", port=None)
    assert contents(slices_plan(web(), [], empty, stored_slice("b"))) == [("b", None)]
    relabeled = stored_slice("a", port=None, labels={})
    for current in (stored_slice("a"), stored_slice("a", 1, port=None), relabeled):
        assert contents(slices_plan(web(), [], current)) == [("a", [])]
    partial = plan_family(web(), "IPv4", [], [empty], random.Random(1), None, {}, has_others=True)
    assert contents(partial) == [("a", None)]


def test_slices_stay_when_their_service_loses_its_selector_or_is_deleted() -> None:
    current = stored_slice("a", 1)
    auto = AutoHints(results={"IPv4": ENABLED})
    assert slices_plan(web(selector=None), [], current, auto=auto) == Plan()
    assert auto.results == {}
    assert slices_plan(web(type="ExternalName"), [], current) == Plan()
    assert slices_plan(None, [], current) == Plan()


def test_a_service_that_waits_for_a_finalizer_has_its_slices_updated_but_not_created() -> None:
    leaving = web(metadata=obj(deleting=True)["metadata"])
    assert contents(slices_plan(leaving, [backend(2)], stored_slice("a", 1))) == [("a", [2])]
    assert slices_plan(leaving, [backend(2)]) == Plan()


def test_a_recreated_service_replaces_the_slices_of_its_predecessor() -> None:
    def planned(owner: str) -> list[tuple[str, list[int] | None]]:
        current = stored_slice("a", 1, ownerReferences=[controller_reference(owner, "Service")])
        return contents(slices_plan(web(), [backend(1)], current))

    assert planned("web") == []
    assert planned("earlier") == [("new", [1]), ("a", None)]


def test_a_named_port_is_found_in_containers_then_sidecars_but_not_init_containers() -> None:
    def declaring(number: int, **fields: str) -> Object:
        return {"ports": [{"name": "http", "containerPort": number}], **fields}

    def ports(**spec: list[Object]) -> list[int]:
        named = web(ports=[{"port": 80, "targetPort": "http"}])
        [found] = backends(named, [backend(1, spec=spec)])
        return [each.port for each in found.ports]

    sidecar = declaring(82, restartPolicy="Always")
    assert ports(initContainers=[declaring(81), sidecar]) == [82]
    assert ports(initContainers=[sidecar], containers=[declaring(83)]) == [83]
    assert ports(initContainers=[declaring(81)]) == []


def test_writes_carry_the_time_of_the_earliest_change_of_readiness() -> None:
    times = TriggerTimes()

    def written(plan: Plan) -> str | None:
        [action] = times.annotate(web(), plan).actions
        document = action.obj if isinstance(action, Create) else action.body
        return document["metadata"]["annotations"][TRIGGER_TIME]

    update = plan_endpoints(web(), [backend(1)], obj(labels=MANAGED))
    times.pod_changed("shop/web", None, backend(1, since=-9))
    assert written(plan_endpoints(web(), [], None)) == stamp(-1000)
    for since in (-3, -5, -4):
        times.pod_changed("shop/web", backend(1, since=-9), backend(1, since=since))
    assert written(update) == stamp(-5)
    times.pod_changed("shop/web", backend(1), backend(1, deleting=True))
    times.pod_changed("shop/web", backend(1), None)
    assert written(update) is None
    times.pod_changed("shop/web", backend(1), backend(1, deleting=True))
    truncated = obj(labels=MANAGED, annotations={OVER_CAPACITY: "truncated"})
    [patch] = times.annotate(web(), plan_endpoints(web(), [], truncated)).actions
    assert patch.body == {"metadata": {"annotations": {OVER_CAPACITY: None, TRIGGER_TIME: None}}}
    [create] = times.annotate(web(), plan_endpoints(web(), [], None)).actions
    assert "annotations" not in create.obj["metadata"]
    times.forget("shop/web")
    assert written(update) == stamp(-1000)


def test_traffic_distribution_gives_ready_endpoints_the_hints_that_are_known() -> None:
    def hinted(distribution: str | None, zones: Object, **fields: Any) -> tuple[Any, Any]:
        owner = web(trafficDistribution=distribution)
        [create] = slices_plan(owner, [backend(1, **fields)], zones=zones).actions
        [found] = create.obj["endpoints"]
        return found.get("zone"), found.get("hints")

    zones = {"n1": "east"}
    by_zone, by_node = {"forZones": [{"name": "east"}]}, {"forNodes": [{"name": "n1"}]}
    assert hinted(None, zones) == hinted("PreferClose", zones, ready=False) == ("east", None)
    assert hinted("PreferClose", zones) == ("east", by_zone)
    assert hinted("PreferSameNode", zones) == ("east", by_zone | by_node)
    assert hinted("PreferSameNode", {}) == (None, by_node)
    assert hinted("PreferSameNode", zones, node="") == (None, None)


def test_a_change_of_automatic_hints_is_reported_once() -> None:
    auto = AutoHints({"east": 0.5, "west": 0.5})

    def reported(owner: Object, *pods: Object) -> list[tuple[str, str, str]]:
        return events(slices_plan(owner, list(pods), zones={"n1": "east"}, auto=auto))

    def warning(text: str) -> list[tuple[str, str, str]]:
        return [("Warning", hints.DISABLED, f"{text}, addressType: IPv4")]

    enabled = [("Normal", hints.ENABLED, f"{ENABLED}, addressType: IPv4")]
    too_few = warning("Insufficient number of endpoints (1 endpoints, 2 zones)")
    assert reported(web(annotations=AUTO), backend(1)) == too_few
    assert reported(web()) == []
    assert reported(web(annotations=AUTO), backend(1), backend(2)) == enabled
    assert reported(web(annotations=AUTO), backend(1), backend(2)) == []
    assert reported(web()) == warning("Topology Aware Hints has been disabled")


def test_a_nodes_capacity_is_its_zone_and_its_allocatable_millicores() -> None:
    for cpu, millicores in (("2", 2000), ("1500m", 1500), (None, 0), ("-1", 0), ("many", 0)):
        status = {"conditions": [condition("Ready")], "allocatable": cpu and {"cpu": cpu}}
        node = obj(labels={hints.ZONE: "east"}, status=status)
        assert hints.capacity_of(node) == ("east", millicores)
    assert hints.capacity_of(obj()) is None


def test_zones_have_shares_only_if_there_are_several_and_every_node_is_known() -> None:
    assert hints.zone_shares([("a", 1), ("b", 1), ("a", 2)]) == {"a": 0.75, "b": 0.25}
    for last in (("a", 1), ("", 1), ("b", 0)):
        assert hints.zone_shares([("a", 1), last]) == {}


def in_zones(zones: str, hinted: str = "") -> list[Object]:
    """Return a ready endpoint for each letter, with the hint at the same place in ``hinted``."""
    endpoints = [{"conditions": {"ready": True}, "zone": zone} for zone in zones]
    for each, zone in zip(endpoints, hinted, strict=False):
        each["hints"] = {"forZones": [{"name": zone}]}
    return endpoints


def hinted_zones(endpoints: list[Object]) -> str:
    return "".join(each["hints"]["forZones"][0]["name"] for each in endpoints)


@pytest.mark.parametrize(
    ("zones", "share_of_a", "expected"),
    [
        ("ab", 0.5, "ab"),
        ("aa", 0.5, "ab"),
        ("aaab", 0.5, "aabb"),
        ("aaaa", 0.75, "aaab"),
        ("aaaaaabbbbb", 0.5, "aaaaaabbbbb"),
        ("aaaaaaabbbb", 0.5, "aaaaaabbbbb"),
    ],
)
def test_an_endpoint_serves_another_zone_only_if_that_evens_the_load(
    zones: str, share_of_a: float, expected: str
) -> None:
    wanted = in_zones(zones)
    shares = {"a": share_of_a, "b": 1 - share_of_a}
    assert hints.allocate([hints.SliceEndpoints(wanted, None)], shares) == ENABLED
    assert Counter(hinted_zones(wanted)) == Counter(expected)


def test_an_unchanged_slice_keeps_its_hints_if_they_leave_enough_for_other_zones() -> None:
    def allocated(*slices: tuple[str, str]) -> list[str]:
        given = [hints.SliceEndpoints(in_zones(each[0]), in_zones(*each)) for each in slices]
        assert hints.allocate(given, {"a": 0.5, "b": 0.5}) == ENABLED
        return [hinted_zones(each.wanted) for each in given]

    assert allocated(("ab", "ba"), ("ab", "")) == ["ba", "ab"]
    assert allocated(("ab", "aa"), ("ab", "aa")) == ["aa", "bb"]
    assert allocated(("ab", "ca")) == ["ab"]
    # Of 11 endpoints, each zone needs five, and one is spare.
    assert allocated(("aaaaaabbbbb", "bbbbbbaaaaa")) == ["bbbbbbaaaaa"]
    assert allocated(("aaaaaabbbbb", "bbbbbbbaaaa")) == ["aaaaaabbbbb"]


def test_a_layout_names_only_the_slices_that_a_change_concerns() -> None:
    full = stored_slice("full", *range(100))
    layout = Layout([full, stored_slice("one free", *range(100, 199)), stored_slice("small", 200)])
    assert layout.slice_names == {"full", "one free", "small"}

    def concerned(*pods: str) -> list[str]:
        for name in pods:
            layout.pod_changed(name)
        slices, changed = layout.take_changes()
        assert changed == list(pods)
        return slices

    assert concerned() == []
    assert concerned("p0") == ["full"]
    assert concerned("new") == ["one free"]
    assert concerned("new", "newer") == ["one free", "small"]
    assert concerned() == []


def test_a_layout_follows_pods_that_enter_and_leave_slices() -> None:
    a, b = stored_slice("a", 1, 2), stored_slice("b", 2)
    layout = Layout([a, b, stored_slice("c", 9)])
    layout.slice_changed(a, stored_slice("a", 1, 3))
    assert layout.take_changes() == (["a", "b"], ["p2", "p3"])
    layout.pod_changed("p2")
    assert layout.take_changes() == (["b"], ["p2"])

    deleting = stored_slice("b", 2, deleting=True)
    layout.slice_changed(b, deleting)
    assert layout.take_changes() == (["b", "c"], ["p2"])
    layout.slice_changed(deleting, None)
    assert layout.slice_names == {"a", "c"}


def test_a_mirrored_slice_copies_addresses_ports_and_metadata_and_is_patched_in_place() -> None:
    annotations = {"note": "1", "endpoints.kubernetes.io/last-change-trigger-time": "x"}
    subset = {
        "addresses": [{"ip": "10.0.0.1", "hostname": "one", "nodeName": ""}],
        "notReadyAddresses": [{"ip": "10.0.0.2"}],
        "ports": [{"port": 80, "appProtocol": "http"}],
    }
    source = obj(annotations=annotations, labels={"a": "1"}) | {"subsets": [subset]}

    def mirrored(endpoints: Object, *current: Object) -> tuple[Any, ...]:
        return plan_mirror(endpoints, web(selector=None), current, random.Random(1)).actions

    [(_, created, _)] = mirrored(source)
    assert created["endpoints"] == [
        {"addresses": ["10.0.0.1"], "conditions": {"ready": True}, "hostname": "one"},
        {"addresses": ["10.0.0.2"], "conditions": {"ready": False}},
    ]
    assert created["ports"] == [PORT_80 | {"appProtocol": "http"}]
    assert created["metadata"]["annotations"] == {"note": "1"}
    assert mirrored(source, obj("leaving", deleting=True), created) == ()
    [patch] = mirrored(obj(labels={"a": "1"}) | {"subsets": [subset]}, created)
    assert patch.body == {"metadata": {"annotations": {"note": None}}}
    assert mirrored(obj()) == mirrored(obj(deleting=True) | {"subsets": [subset]}) == ()


def test_endpoints_get_the_subsets_of_new_pods() -> None:
    [create] = plan_endpoints(web(), [backend(1)], None).actions
    [patch] = plan_endpoints(web(), [backend(1)], obj(labels=MANAGED)).actions
    assert patch.body == {"subsets": create.obj["subsets"]}


def test_a_slice_with_named_ports_is_recognized_and_loses_endpoints_without_a_pod() -> None:
    ports = [PORT_80 | {"name": "http"}]
    current = stored_slice("a", 1) | {"ports": ports}
    assert slices_plan(web(ports=ports), [backend(1)], current) == Plan()
    current["endpoints"].append({"addresses": ["192.0.2.1"]})
    assert contents(slices_plan(web(ports=ports), [backend(1)], current)) == [("a", [1])]
    assert Layout([current]).slice_names == {"a"}


def test_automatic_hints_are_not_rewritten_while_the_endpoints_stay() -> None:
    current = stored_slice("a", 1, 2)
    for each, zone in zip(current["endpoints"], ("east", "west"), strict=True):
        each |= {"zone": "east", "hints": {"forZones": [{"name": zone}]}}
    for _ in range(2):
        options = {"zones": {"n1": "east"}, "auto": AutoHints({"east": 0.5, "west": 0.5})}
        plan = slices_plan(web(annotations=AUTO), [backend(1), backend(2)], current, **options)
        assert writes(plan) == []
        first, second = current["endpoints"]
        first["hints"], second["hints"] = second["hints"], first["hints"]


def test_a_layout_remembers_the_other_slice_of_a_pod_that_was_in_two() -> None:
    duplicate = stored_slice("b", 1)
    layout = Layout([stored_slice("roomy"), stored_slice("a", 1), duplicate])
    layout.slice_changed(duplicate, None)
    assert layout.take_changes() == (["b", "a"], ["p1"])


def test_a_layout_puts_no_pod_into_a_slice_that_is_being_deleted() -> None:
    layout = Layout([stored_slice("leaving", deleting=True), stored_slice("a")])
    layout.pod_changed("new")
    assert layout.take_changes() == (["a"], ["new"])
