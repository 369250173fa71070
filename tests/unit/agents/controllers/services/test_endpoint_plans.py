"""Endpoints and EndpointSlices that follow from a Service and its pods."""

from __future__ import annotations

import copy
import random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from podwire.agents.controllers.endpoints.core import plan_endpoints
from podwire.agents.controllers.endpointslice.core.slices import MAX_ENDPOINTS, plan_slices
from podwire.agents.controllers.shared.core.actions import Create, Delete, Patch, Plan
from podwire.emulator.kube.apimachinery.patch import mergepatch
from tests.support.builders import running_pod, stored_service

Object = dict[str, Any]


def backend(number: int, *, ready: bool = True, port: int = 80, **metadata: Any) -> Object:
    ip = f"10.244.{number // 200}.{number % 200 + 2}"
    container = {"ports": [{"containerPort": port, "name": "http"}]}
    return running_pod(f"p{number}", ip=ip, ready=ready, container=container, metadata=metadata)


def subsets(plan: Plan) -> Any:
    (action,) = plan.actions
    if isinstance(action, Create):
        return action.obj.get("subsets", [])
    assert isinstance(action, Patch)
    return action.body["subsets"]


def test_ready_and_unready_addresses_are_listed_separately_and_sorted() -> None:
    plan = plan_endpoints(stored_service(), [backend(9), backend(1, ready=False), backend(0)], None)
    (subset,) = subsets(plan)
    assert [a["ip"] for a in subset["addresses"]] == ["10.244.0.2", "10.244.0.11"]
    assert [a["ip"] for a in subset["notReadyAddresses"]] == ["10.244.0.3"]
    assert subset["ports"] == [{"port": 80, "protocol": "TCP"}]
    assert subset["addresses"][0]["targetRef"]["name"] == "p0"


def test_endpoints_that_fit_are_left_alone() -> None:
    pods = [backend(0), backend(1)]
    (create,) = plan_endpoints(stored_service(), pods, None).actions
    assert isinstance(create, Create)
    assert plan_endpoints(stored_service(), pods, create.obj) == Plan()
    assert subsets(plan_endpoints(stored_service(), [], create.obj)) is None


@pytest.mark.parametrize(
    "gone",
    [
        {"status": {"phase": "Running"}},
        {"status": {"phase": "Succeeded", "podIP": "10.0.0.1"}},
        {"metadata": {"name": "x", "namespace": "default", "deletionTimestamp": "now"}},
    ],
)
def test_finished_terminating_and_addressless_pods_are_not_endpoints(gone: Object) -> None:
    assert subsets(plan_endpoints(stored_service(), [{**backend(0), **gone}], None)) == []


def test_services_without_a_selector_are_not_managed() -> None:
    assert plan_endpoints(stored_service(selector=None), [backend(0)], None) == Plan()
    assert plan_endpoints(stored_service(type="ExternalName"), [backend(0)], None) == Plan()
    current = {"metadata": {"name": "web", "namespace": "default"}}
    (delete,) = plan_endpoints(None, [], current).actions
    assert isinstance(delete, Delete)


def test_a_named_port_is_what_each_pod_calls_it() -> None:
    named = stored_service(ports=[{"port": 80, "targetPort": "http", "name": "web"}])
    found = subsets(plan_endpoints(named, [backend(0, port=8080), backend(1, port=9090)], None))
    assert [(s["ports"][0]["port"], s["addresses"][0]["ip"]) for s in found] == [
        (8080, "10.244.0.2"),
        (9090, "10.244.0.3"),
    ]


def test_unready_pods_can_be_published() -> None:
    (subset,) = subsets(
        plan_endpoints(
            stored_service(publishNotReadyAddresses=True), [backend(0, ready=False)], None
        )
    )
    assert "notReadyAddresses" not in subset


def store(plan: Plan, current: list[Object]) -> list[Object]:
    """What the API server would hold afterwards."""
    by_name = {piece["metadata"]["name"]: piece for piece in copy.deepcopy(current)}
    for action in plan.actions:
        if isinstance(action, Create):
            made = copy.deepcopy(action.obj)
            made["metadata"]["uid"] = made["metadata"]["name"]
            by_name[made["metadata"]["name"]] = made
        elif isinstance(action, Patch):
            by_name[action.name] = mergepatch.apply(by_name[action.name], action.body)
        elif isinstance(action, Delete):
            del by_name[action.name]
    return [*by_name.values()]


def addresses(slices: list[Object]) -> list[str]:
    return sorted(e["addresses"][0] for piece in slices for e in piece["endpoints"])


def test_a_slice_reports_pod_conditions() -> None:
    pods = [backend(0), backend(1, ready=False), backend(2, deletionTimestamp="now")]
    (piece,) = store(
        plan_slices(stored_service(labels={"app": "web"}), pods, [], random.Random(1)), []
    )
    assert [e["conditions"] for e in piece["endpoints"]] == [
        {"ready": True, "serving": True, "terminating": False},
        {"ready": False, "serving": False, "terminating": False},
        {"ready": False, "serving": True, "terminating": True},
    ]
    assert piece["metadata"]["labels"] == {
        "app": "web",
        "endpointslice.kubernetes.io/managed-by": "endpointslice-controller.k8s.io",
        "kubernetes.io/service-name": "web",
    }
    assert piece["metadata"]["name"].startswith("web-")
    assert piece["ports"] == [{"name": "", "port": 80, "protocol": "TCP"}]


def test_a_service_without_pods_keeps_one_empty_slice() -> None:
    rng = random.Random(1)
    current = store(plan_slices(stored_service(), [], [], rng), [])
    assert addresses(current) == []
    assert len(current) == 1
    assert plan_slices(stored_service(), [], current, rng) == Plan()
    filled = store(plan_slices(stored_service(), [backend(0)], current, rng), current)
    assert [p["metadata"]["name"] for p in filled] == [current[0]["metadata"]["name"]]


# Some hundred pods, some of them missing: several slices, full ones, emptied ones.
NUMBERS = st.builds(
    lambda first, last, but: set(range(first, last)) - but,
    st.integers(0, 200),
    st.integers(0, 330),
    st.sets(st.integers(0, 330), max_size=20),
)


@pytest.mark.slow
@settings(deadline=None)
@given(st.lists(NUMBERS, min_size=1, max_size=4), st.integers(0, 2**32))
def test_slices_hold_each_pod_once_and_never_too_many(steps: list[set[int]], seed: int) -> None:
    rng = random.Random(seed)
    current: list[Object] = []
    for numbers in steps:
        pods = [backend(number) for number in sorted(numbers)]
        current = store(plan_slices(stored_service(), pods, current, rng), current)
        assert addresses(current) == sorted(p["status"]["podIP"] for p in pods)
        assert all(len(piece["endpoints"]) <= MAX_ENDPOINTS for piece in current)
        assert all(piece["endpoints"] for piece in current) or (not pods and len(current) == 1)
        assert plan_slices(stored_service(), pods, current, rng) == Plan()


def test_one_pod_less_changes_one_slice_only() -> None:
    rng = random.Random(1)
    pods = [backend(number) for number in range(250)]
    current = store(plan_slices(stored_service(), pods, [], rng), [])
    assert sorted(len(piece["endpoints"]) for piece in current) == [50, 100, 100]
    plan = plan_slices(stored_service(), pods[1:], current, rng)
    assert len(plan.actions) == 1


def test_slices_follow_the_services_labels_but_for_the_controllers_own() -> None:
    rng = random.Random(1)
    headless = stored_service(clusterIP="None")
    current = store(plan_slices(headless, [backend(0)], [], rng), [])
    assert current[0]["metadata"]["labels"]["service.kubernetes.io/headless"] == ""
    # The headless label is computed for the slice; it is not copied from the Service.
    renamed = stored_service()
    renamed["metadata"]["labels"] = {"tier": "front", "service.kubernetes.io/headless": ""}
    (changed,) = store(plan_slices(renamed, [backend(0)], current, rng), current)
    assert changed["metadata"]["labels"] == {
        "tier": "front",
        "endpointslice.kubernetes.io/managed-by": "endpointslice-controller.k8s.io",
        "kubernetes.io/service-name": "web",
    }
    assert plan_slices(renamed, [backend(0)], [changed], rng) == Plan()


def test_a_slice_being_deleted_holds_nothing_any_more() -> None:
    rng = random.Random(1)
    (piece,) = store(plan_slices(stored_service(), [backend(0)], [], rng), [])
    piece["metadata"]["deletionTimestamp"] = "now"
    (action,) = plan_slices(stored_service(), [backend(0)], [piece], rng).actions
    assert isinstance(action, Create)
    assert addresses([action.obj]) == ["10.244.0.2"]


def test_a_named_port_is_that_of_its_protocol() -> None:
    ports = [{"port": 53, "targetPort": "http", "name": "u", "protocol": "UDP"}]
    both = backend(0)
    both["spec"]["containers"][0]["ports"].append(
        {"containerPort": 5353, "name": "http", "protocol": "UDP"}
    )
    (subset,) = subsets(plan_endpoints(stored_service(ports=ports), [both], None))
    assert subset["ports"] == [{"name": "u", "port": 5353, "protocol": "UDP"}]
    assert subsets(plan_endpoints(stored_service(ports=ports), [backend(0)], None)) == []


def test_a_pod_has_a_name_only_in_its_own_subdomain() -> None:
    own, other = backend(0), backend(1)
    own["spec"] |= {"hostname": "first", "subdomain": "web"}
    other["spec"] |= {"hostname": "second", "subdomain": "elsewhere"}
    (subset,) = subsets(plan_endpoints(stored_service(), [own, other], None))
    assert [a.get("hostname") for a in subset["addresses"]] == ["first", None]


def test_endpoints_over_capacity_are_rewritten_only_for_their_own_pods() -> None:
    many = [backend(number) for number in range(1100)]
    (create,) = plan_endpoints(stored_service(), many[50:], None).actions
    assert isinstance(create, Create)
    assert plan_endpoints(stored_service(), many, create.obj) == Plan()
    many[500] = backend(500, ready=False)
    (patch,) = plan_endpoints(stored_service(), many, create.obj).actions
    assert isinstance(patch, Patch)
    before, after = (
        {address["ip"] for address in each["subsets"][0]["addresses"]}
        for each in (create.obj, patch.body)
    )
    assert (before - after, len(after)) == ({many[500]["status"]["podIP"]}, 1000)


def test_endpoints_over_capacity_are_truncated_ready_first_and_annotated() -> None:
    many = [backend(number, ready=number >= 10) for number in range(1005)]
    (create,) = plan_endpoints(stored_service(), many, None).actions
    assert isinstance(create, Create)
    (subset,) = create.obj["subsets"]
    assert (len(subset["addresses"]), len(subset["notReadyAddresses"])) == (995, 5)
    mark = "endpoints.kubernetes.io/over-capacity"
    assert create.obj["metadata"]["annotations"] == {mark: "truncated"}
    assert plan_endpoints(stored_service(), many, create.obj) == Plan()
    (patch,) = plan_endpoints(stored_service(), many[:1000], create.obj).actions
    assert isinstance(patch, Patch)
    assert patch.body["metadata"]["annotations"] == {mark: None}


def test_endpoints_follow_the_services_labels() -> None:
    (create,) = plan_endpoints(stored_service(labels={"app": "web"}), [backend(0)], None).actions
    assert isinstance(create, Create)
    renamed = stored_service()
    renamed["metadata"]["labels"] = {"tier": "front"}
    (patch,) = plan_endpoints(renamed, [backend(0)], create.obj).actions
    assert isinstance(patch, Patch)
    managed = {"endpoints.kubernetes.io/managed-by": "endpoint-controller"}
    assert patch.body == {"metadata": {"labels": {"app": None, "tier": "front", **managed}}}


@pytest.mark.parametrize(
    ("distribution", "hints"),
    [
        ("PreferClose", {"forZones": [{"name": "a"}]}),
        ("PreferSameNode", {"forZones": [{"name": "a"}], "forNodes": [{"name": "node-0"}]}),
        (None, None),
    ],
)
def test_endpoints_carry_zone_hints(distribution: str | None, hints: Object | None) -> None:
    made = stored_service(**({"trafficDistribution": distribution} if distribution else {}))
    pods = [backend(0), backend(1, ready=False)]
    plan = plan_slices(made, pods, [], random.Random(1), zones={"node-0": "a"})
    (create,) = plan.actions
    assert isinstance(create, Create)
    ready, waiting = create.obj["endpoints"]
    assert (ready["zone"], ready.get("hints")) == ("a", hints)
    assert "hints" not in waiting
    again = plan_slices(made, pods, [create.obj], random.Random(1), zones={"node-0": "a"})
    assert again.actions == ()


def test_endpoints_have_the_first_family_and_slices_have_each() -> None:
    pods = [backend(0), backend(1), backend(2)]
    for each, ip in zip(pods, ("fd00::10", "fd00::9"), strict=False):
        each["status"]["podIPs"] = [{"ip": each["status"]["podIP"]}, {"ip": ip}]
    dual = stored_service(ipFamilies=["IPv6", "IPv4"])
    (subset,) = subsets(plan_endpoints(dual, pods, None))
    assert [each["ip"] for each in subset["addresses"]] == ["fd00::9", "fd00::10"]
    slices = store(plan_slices(dual, pods, [], random.Random(1)), [])
    assert {each["addressType"]: addresses([each]) for each in slices} == {
        "IPv6": ["fd00::10", "fd00::9"],
        "IPv4": ["10.244.0.2", "10.244.0.3", "10.244.0.4"],
    }
