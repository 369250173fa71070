"""With many Services and pods, a pod change has a constant cost, and writes are batched."""

from __future__ import annotations

import copy
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.controllers.shared.core.backends import SeenPods, backends
from podwire.agents.controllers.shared.core.claims import claim, selector_of
from podwire.agents.controllers.shared.core.replicas import replicaset_status
from podwire.agents.controllers.shared.core.versions import SeenVersions
from podwire.agents.controllers.shared.pace import FEW, MAX_REST_S, REST_FACTOR, Pace
from podwire.agents.controllers.shared.service_pods import ServicePods
from podwire.emulator.kube.client.resource import PODS, REPLICASETS, SERVICES
from tests.support.apiserver.local_informer import Collection
from tests.support.builders import running_pod, stored_service
from tests.support.operations import executed_lines

if TYPE_CHECKING:
    from podwire.emulator.kube.client.resource import Resource


class Cluster:
    """The collections of a cluster, and the Services to look at."""

    def __init__(self, services: int) -> None:
        self.collections = {SERVICES: Collection(), PODS: Collection()}
        self.queued: list[str] = []
        self.pods = ServicePods(self, self)  # type: ignore[arg-type]
        for number in range(services):
            self.collections[SERVICES].put(stored_service(f"s{number}", selector=selector(number)))
            self.collections[PODS].put(backend(number))
        self.queued.clear()

    def informer(self, resource: Resource) -> Collection:
        return self.collections[resource]

    def add(self, key: str) -> None:
        self.queued.append(key)


def selector(number: int) -> dict[str, str]:
    return {"app": f"a{number}", "tier": "web"}


def backend(number: int, ip: str = "") -> dict[str, Any]:
    return running_pod(f"p{number}", ip=ip, ready=False, labels=selector(number) | {"more": "x"})


def cost_of_a_pod(services: int) -> int:
    cluster = Cluster(services)

    def change() -> None:
        cluster.collections[PODS].put(backend(7, "10.2.0.7"))
        found = cluster.pods.of(cluster.pods.service("default/s7"))
        assert [one["metadata"]["name"] for one in found] == ["p7"]

    lines = executed_lines(change)
    assert set(cluster.queued) == {"default/s7"}
    return lines


def test_a_pod_costs_the_same_among_ten_times_as_many_services() -> None:
    assert cost_of_a_pod(200) <= cost_of_a_pod(20)


def test_a_pod_that_leaves_a_service_is_noticed() -> None:
    cluster = Cluster(3)
    starting, moved = backend(1), backend(1, "10.2.0.1")
    for each in (starting, moved):
        each["metadata"]["labels"] = {"app": "a2", "tier": "web"}
    cluster.collections[PODS].put(starting)
    assert not cluster.queued, "without an address it was behind neither"
    cluster.collections[PODS].put(backend(1, "10.2.0.1"))
    cluster.queued.clear()
    cluster.collections[PODS].put(moved)
    assert set(cluster.queued) == {"default/s1", "default/s2"}


def test_services_with_many_pods_are_reconciled_less_often() -> None:
    now = 0.0
    pace = Pace(lambda: now)
    with pace.resting_after("few", FEW):
        now = 10.0
    assert pace.wait_s("few") is None
    with pace.resting_after("many", 1000):
        pass
    first = pace.wait_s("many")
    assert first is not None
    assert 0 < first < MAX_REST_S
    now += first
    assert pace.wait_s("many") is None
    with pace.resting_after("slow", 1000):
        now += first
    assert pace.wait_s("slow") == min(REST_FACTOR * first, MAX_REST_S)
    with pace.resting_after("endless", 1_000_000):
        pass
    assert pace.wait_s("endless") == MAX_REST_S


def test_the_last_change_of_a_roll_out_does_not_wait_for_another() -> None:
    now = 0.0
    pace = Pace(lambda: now)
    with pace.resting_after("many", 1000):
        now += 0.01
    assert pace.wait_s("many", lambda: True) == pytest.approx(REST_FACTOR * 0.01)
    now += 0.05
    assert (pace.wait_s("many", lambda: False) or 0) > 0.9
    assert pace.wait_s("many", lambda: True) is None


def test_a_service_is_ready_with_its_last_pod() -> None:
    cluster = Cluster(2)
    assert not cluster.pods.are_ready("default/s1")
    ready = backend(1, "10.2.0.1")
    ready["status"]["conditions"] = [{"type": "Ready", "status": "True"}]
    cluster.collections[PODS].put(ready)
    assert cluster.pods.are_ready("default/s1")


@pytest.mark.parametrize("part", [{"port": 81}, {"nodePort": 30001}])
def test_a_service_port_changes_without_scanning_its_pods(part: dict[str, int]) -> None:
    cluster = Cluster(3)
    changed = stored_service("s1", selector=selector(1))
    changed["spec"]["ports"] = [{"port": 80, "targetPort": 8080}]
    cluster.collections[SERVICES].put(changed)
    assert set(cluster.queued) == {"default/s1"}
    cluster.queued.clear()
    other = copy.deepcopy(changed)
    other["spec"]["ports"][0] |= part
    cluster.collections[SERVICES].put(other)
    assert not cluster.queued
    other = copy.deepcopy(other)
    other["spec"]["ports"][0]["targetPort"] = 8081
    cluster.collections[SERVICES].put(other)
    assert set(cluster.queued) == {"default/s1"}


def test_a_result_is_derived_again_only_if_its_object_or_the_inputs_change() -> None:
    derived: list[int] = []

    def derive(obj: dict[str, Any]) -> int:
        derived.append(obj["number"])
        return derived[-1]

    seen: SeenVersions[int] = SeenVersions()
    first, second, changed = ({"number": number} for number in range(3))
    assert seen.map(derive, [first, second], "old") == [0, 1]
    assert seen.map(derive, [changed, first], "old") == [2, 0]
    assert seen.map(derive, [first], "new") == [0]
    assert derived == [0, 1, 2, 0]


def test_a_replica_set_does_not_examine_its_unchanged_pods_again() -> None:
    rs = {"metadata": {"name": "rs", "uid": "1"}, "spec": {"selector": {"tier": "web"}}}
    wanted = selector_of(rs)
    assert wanted is not None
    pods = [backend(number) for number in range(100)]
    for pod in pods:
        pod["metadata"]["ownerReferences"] = [{"uid": "1", "controller": True}]
    standings: SeenVersions[Any] = SeenVersions()
    replicas: SeenVersions[Any] = SeenVersions()
    ready: list[int] = []

    def reconcile() -> None:
        mine = claim(rs, REPLICASETS, wanted, pods, PODS, standings).mine
        ready.append(replicaset_status(rs, mine, None, 0.0, replicas)[0].get("readyReplicas", 0))

    first = executed_lines(reconcile)
    pods[3] = pods[3] | {"status": {"conditions": [{"type": "Ready", "status": "True"}]}}
    assert executed_lines(reconcile) < first / 2
    assert ready == [0, 1]


def test_a_changed_pod_costs_the_same_behind_a_service_with_ten_times_as_many() -> None:
    def new_backends(number: int) -> int:
        pods = [backend(n, f"10.2.{n // 250}.{n % 250 + 1}") for n in range(number)]
        seen = SeenPods()
        first = backends(stored_service("s1", selector=selector(1)), pods, seen)
        pods[3] = backend(3, "10.9.0.1")
        second = backends(stored_service("s1", selector=selector(1)), pods, seen)
        assert second == backends(stored_service("s1", selector=selector(1)), pods)
        return len({*map(id, second)} - {*map(id, first)})

    assert new_backends(200) == new_backends(20) == 1
