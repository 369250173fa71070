"""The hints and Events of Services with topology-mode Auto."""

from __future__ import annotations

import copy
import random
from collections import Counter
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.agents.controllers.endpointslice.core import slices
from podwire.agents.controllers.endpointslice.core.hints import Capacity, capacity_of, zone_shares
from podwire.agents.controllers.endpointslice.core.slices import AutoHints, plan_slices
from podwire.agents.controllers.shared.core.actions import Create, Delete, Emit, Patch
from podwire.emulator.kube.apimachinery.patch import mergepatch

Object = dict[str, Any]
MODE = "service.kubernetes.io/topology-mode"
OLDER = "service.kubernetes.io/topology-aware-hints"
ENABLED = (
    "Normal TopologyAwareHintsEnabled Topology Aware Hints has been enabled, addressType: IPv4"
)


class ZonedService:
    """A Service and its slices; each zone has one node, named like the zone."""

    def __init__(self, cpu: dict[str, int], annotations: Object | None = None, **spec: str) -> None:
        meta = {"name": "web", "namespace": "default", "uid": "s"}
        self.service: Object = {
            "metadata": meta | {"annotations": annotations or {MODE: "Auto"}},
            "spec": {"selector": {"app": "web"}, "ports": [{"port": 80}], **spec},
        }
        self.zones = {zone: zone for zone in cpu}
        self.auto = AutoHints(zone_shares([Capacity(*each) for each in cpu.items()]))
        self.stored: dict[str, Object] = {}
        self.events: list[str] = []
        self.rng = random.Random(1)

    def sync(self, nodes: str) -> int:
        """Reconcile with one pod per letter, not ready if it is a capital; return the writes."""
        pods = [
            {
                "metadata": {"name": f"p{number}", "namespace": "default", "uid": f"u{number}"},
                "spec": {"nodeName": node.lower(), "containers": [{}]},
                "status": {
                    "podIP": f"10.2.0.{number}",
                    "conditions": [{"type": "Ready", "status": str(node.islower())}],
                },
            }
            for number, node in enumerate(nodes, 1)
        ]
        current = copy.deepcopy([*self.stored.values()])
        plan = plan_slices(self.service, pods, current, self.rng, zones=self.zones, auto=self.auto)
        for action in plan.actions:
            match action:
                case Create(obj=obj):
                    self.stored[obj["metadata"]["name"]] = obj
                case Patch(name=name, body=body):
                    self.stored[name] = mergepatch.apply(self.stored[name], body)
                case Delete(name=name):
                    del self.stored[name]
                case Emit():
                    self.events.append(" ".join(action[1:]))
        return sum(not isinstance(action, Emit) for action in plan.actions)

    def hints(self) -> str:
        """Return the hinted zone of each endpoint, "-" for none."""
        found = (each.get("hints") for one in self.stored.values() for each in one["endpoints"])
        return "".join(each["forZones"][0]["name"] if each else "-" for each in found)


@pytest.mark.parametrize(
    ("cpu", "pods", "hints"),
    [
        ({"a": 4, "b": 4, "c": 4}, "abc", "abc"),
        ({"a": 4, "b": 4}, "aaaa", "bbaa"),
        ({"a": 6, "b": 2}, "aabb", "aaab"),
        ({"a": 4, "b": 4}, "aAb", "a-b"),
        # Half an endpoint too many is no reason to send traffic to another zone.
        ({"a": 4, "b": 4}, "aaaabbb", "aaaabbb"),
    ],
)
def test_zones_get_endpoints_by_their_cpu(cpu: dict[str, int], pods: str, hints: str) -> None:
    world = ZonedService(cpu)
    world.sync(pods)
    assert world.sync(pods) == 0
    assert (world.hints(), world.events) == (hints, [ENABLED])


@pytest.mark.parametrize(
    ("cpu", "pods", "message"),
    [
        ({"a": 4}, "aa", "Insufficient Node information"),
        ({"a": 4, "b": 4, "": 4}, "ab", "Insufficient Node information"),
        ({"a": 4, "b": 0}, "ab", "Insufficient Node information"),
        ({"a": 4, "b": 4}, "aB", "Insufficient number of endpoints (1 endpoints, 2 zones)"),
        ({"a": 4, "b": 4}, "aab", "overload threshold (3 endpoints, 2 zones)"),
        ({"a": 4, "b": 4}, "ax", "One or more endpoints do not have a zone specified"),
    ],
)
def test_safeguards_leave_no_hints(cpu: dict[str, int], pods: str, message: str) -> None:
    world = ZonedService(cpu, trafficDistribution="PreferSameZone")
    world.sync(pods)
    world.sync(pods)
    assert world.hints() == "-" * len(pods)
    (event,) = world.events
    assert event.startswith("Warning TopologyAwareHintsDisabled")
    assert message in event


@pytest.mark.parametrize(
    ("annotations", "hints"),
    [
        ({MODE: "auto"}, "ba"),
        ({OLDER: "Auto", MODE: "Disabled"}, "ba"),
        ({OLDER: "Disabled", MODE: "Auto"}, "aa"),
        ({MODE: "AUTO"}, "aa"),
    ],
)
def test_annotations_precede_traffic_distribution(annotations: Object, hints: str) -> None:
    world = ZonedService({"a": 4, "b": 4}, annotations, trafficDistribution="PreferSameNode")
    world.sync("aa")
    assert world.hints() == hints
    assert ("forNodes" in str(world.stored)) == (hints == "aa")


def test_hints_go_with_the_annotation() -> None:
    world = ZonedService({"a": 4, "b": 4})
    world.sync("ab")
    world.service["metadata"]["annotations"] = {}
    world.sync("ab")
    world.sync("ab")
    assert world.hints() == "--"
    assert world.events[1:] == [
        "Warning TopologyAwareHintsDisabled Topology Aware Hints has been disabled,"
        " addressType: IPv4"
    ]


def test_a_new_pod_rewrites_only_its_slice() -> None:
    world = ZonedService({"a": 4, "b": 4})
    world.sync("a" * 120)
    assert world.sync("a" * 121) == 1
    assert sorted(Counter(world.hints()).values()) == [60, 61]


def test_only_ready_workers_count() -> None:
    def node(ready: str = "True", cpu: str = "1500m", **labels: str) -> Object:
        status = {"conditions": [{"type": "Ready", "status": ready}], "allocatable": {"cpu": cpu}}
        labels["topology.kubernetes.io/zone"] = "a"
        return {"metadata": {"labels": labels}, "status": status}

    assert capacity_of(node()) == ("a", 1500)
    assert capacity_of(node(cpu="many")) == ("a", 0)
    assert capacity_of(node("Unknown")) is None
    for role in ("control-plane", "master"):
        assert capacity_of(node(**{f"node-role.kubernetes.io/{role}": ""})) is None


@given(
    cpu=st.fixed_dictionaries(dict.fromkeys("abc", st.integers(1, 4))),
    steps=st.lists(st.text("abcA", max_size=20), min_size=1, max_size=4),
)
def test_hints_settle_and_cover_all_ready_endpoints_or_none(
    cpu: dict[str, int], steps: list[str]
) -> None:
    world = ZonedService(cpu)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(slices, "MAX_ENDPOINTS", 4)
        for pods in steps:
            assert any(world.sync(pods) == 0 for _ in range(10))
            hinted = len(world.hints().replace("-", ""))
            assert hinted == (len(pods.replace("A", "")) if world.events[-1] == ENABLED else 0)
