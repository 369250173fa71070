"""A pod counts on its node while its volumes are being provisioned."""

from __future__ import annotations

import asyncio
import copy
import random
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.scheduler import SchedulerConfig, run_scheduler, volumes
from podwire.emulator.base.clock import real_clock
from podwire.emulator.host.role import RoleEnv
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.meta import annotations_of
from podwire.emulator.kube.client.placement import SELECTED_NODE
from podwire.emulator.kube.client.resource import (
    NODES,
    PERSISTENTVOLUMECLAIMS,
    PERSISTENTVOLUMES,
    PODS,
    STORAGECLASSES,
)
from tests.support.apiserver.kube_fakes import FakeApi
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from podwire.emulator.kube.client.resource import Resource

Object = dict[str, Any]
HOST = "kubernetes.io/hostname"
SAME_APP = {"topologyKey": HOST, "labelSelector": {"matchLabels": {"app": "db"}}}
REQUIRED = {"requiredDuringSchedulingIgnoredDuringExecution": [SAME_APP]}
CONTAINER = {"name": "c", "image": "nginx"}
ONE_PER_NODE: dict[str, Object] = {
    "resources": {"containers": [{**CONTAINER, "resources": {"requests": {"cpu": "1500m"}}}]},
    "ports": {"containers": [{**CONTAINER, "ports": [{"containerPort": 80, "hostPort": 80}]}]},
    "anti-affinity": {"affinity": {"podAntiAffinity": REQUIRED}},
    "spread": {
        "topologySpreadConstraints": [
            {**SAME_APP, "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}
        ]
    },
}


class SchedulerHarness:
    """An API server with a scheduler; the test acts as the provisioner."""

    def __init__(self, api: FakeApi) -> None:
        self.api = api
        self.task: asyncio.Task[None] | None = None

    def start(self, nodes: str, provisioner: str = "example.com/disks") -> None:
        status = {"allocatable": {"cpu": "2", "memory": "4Gi", "pods": "110"}}
        for name in nodes:
            meta = {"name": name, "labels": {HOST: name}}
            self.api.put(NODES, {"metadata": meta, "spec": {}, "status": status})
        late = {"volumeBindingMode": "WaitForFirstConsumer", "provisioner": provisioner}
        self.api.put(STORAGECLASSES, {"metadata": {"name": "late"}, **late})
        config = SchedulerConfig(self.api.config, initial_backoff_s=0.02, max_backoff_s=0.02)
        env = RoleEnv(real_clock(), random.Random(1))
        self.task = asyncio.create_task(run_scheduler(config, env))

    def add_pod(self, name: str, claim: str = "", app: str = "db", **spec: Any) -> None:
        if claim:
            spec["volumes"] = [{"name": "v", "persistentVolumeClaim": {"claimName": claim}}]
            meta = {"name": claim, "namespace": "default"}
            wanted = {"storageClassName": "late"}
            self.api.put(PERSISTENTVOLUMECLAIMS, {"metadata": meta, "spec": wanted})
        meta = {"name": name, "namespace": "default", "labels": {"app": app}}
        self.api.put(PODS, {"metadata": meta, "spec": {"containers": [CONTAINER], **spec}})

    def get(self, resource: Resource, name: str) -> Object:
        return copy.deepcopy(next(o for o in self.api.objects(resource) if name_of(o) == name))

    def selected(self, claim: str) -> str:
        return annotations_of(self.get(PERSISTENTVOLUMECLAIMS, claim)).get(SELECTED_NODE, "")

    def node_of(self, pod: str) -> str:
        return self.get(PODS, pod)["spec"].get("nodeName", "")

    def condition(self, pod: str) -> str:
        conditions = self.get(PODS, pod).get("status", {}).get("conditions", ())
        return " ".join(f"{each.get('reason')}: {each.get('message')}" for each in conditions)

    def add_volume(self, name: str, node: str) -> None:
        term = {"matchExpressions": [{"key": HOST, "operator": "In", "values": [node]}]}
        affinity = {"required": {"nodeSelectorTerms": [term]}}
        spec = {"nodeAffinity": affinity, "storageClassName": "late"}
        self.api.put(PERSISTENTVOLUMES, {"metadata": {"name": name}, "spec": spec})

    def provision(self, name: str, node: str = "") -> None:
        self.add_volume(name, node or self.selected(name))
        claim = self.get(PERSISTENTVOLUMECLAIMS, name)
        claim["spec"]["volumeName"] = name
        self.api.put(PERSISTENTVOLUMECLAIMS, {**claim, "status": {"phase": "Bound"}})


@pytest.fixture
async def world() -> AsyncIterator[SchedulerHarness]:
    async with FakeApi() as api:
        made = SchedulerHarness(api)
        yield made
        assert made.task is not None
        made.task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await made.task


@pytest.mark.parametrize("rule", ONE_PER_NODE)
async def test_pods_that_start_together_get_volumes_on_different_nodes(
    world: SchedulerHarness, rule: str
) -> None:
    names = [f"db-{number}" for number in range(5)]
    for name in names:
        world.add_pod(name, name, **ONE_PER_NODE[rule])
    world.start("abcde")
    await until(lambda: all(map(world.selected, names)))
    assert sorted(map(world.selected, names)) == [*"abcde"]
    assert not any(map(world.node_of, names))
    for name in names:
        world.provision(name)
    await until(lambda: all(world.node_of(name) == world.selected(name) for name in names))


async def test_affinity_follows_a_pod_that_waits_for_its_volume(world: SchedulerHarness) -> None:
    world.add_pod("db", "data")
    world.start("abcde")
    await until(lambda: world.selected("data"))
    world.add_pod("web", app="web", affinity={"podAffinity": REQUIRED})
    await until(lambda: world.node_of("web") == world.selected("data"))


async def test_a_pod_that_waits_for_affinity_follows_when_its_partner_is_bound(
    world: SchedulerHarness,
) -> None:
    world.add_pod("web", app="web", affinity={"podAffinity": REQUIRED})
    world.start("abc")
    await until(lambda: "affinity" in world.condition("web"))
    world.add_pod("db")
    await until(lambda: world.node_of("web"))
    assert world.node_of("web") == world.node_of("db")


async def test_pods_that_share_a_claim_agree_on_its_node(world: SchedulerHarness) -> None:
    names = [f"db-{number}" for number in range(4)]
    for name in names:
        world.add_pod(name, "data")
    world.start("abcde")
    await until(lambda: world.selected("data"))
    world.provision("data")
    await until(lambda: all(world.node_of(name) == world.selected("data") for name in names))
    assert not any("PreBind" in world.condition(name) for name in names)


@pytest.mark.parametrize("end", ["pod deleted", "pod terminating", "claim deleted", "elsewhere"])
async def test_the_node_is_released_when_the_volume_will_not_come(
    world: SchedulerHarness, end: str
) -> None:
    world.add_pod("db", "data", **ONE_PER_NODE["resources"])
    world.start("a")
    await until(lambda: world.selected("data"))
    world.add_pod("next", **ONE_PER_NODE["resources"])
    await until(lambda: "Insufficient cpu" in world.condition("next"))
    if end == "pod deleted":
        world.api.remove(PODS, "default", "db")
    elif end == "pod terminating":
        pod = world.get(PODS, "db")
        pod["metadata"]["deletionTimestamp"] = "2030-01-01T00:00:00Z"
        world.api.put(PODS, pod)
    elif end == "claim deleted":
        world.api.remove(PERSISTENTVOLUMECLAIMS, "default", "data")
    else:
        world.provision("data", "another-node")
    await until(lambda: world.node_of("next") == "a")
    assert [name_of(pod) for pod in world.api.objects(PODS) if "nodeName" in pod["spec"]] == [
        "next"
    ]


async def test_a_pod_is_scheduled_again_when_provisioning_fails(world: SchedulerHarness) -> None:
    world.add_pod("db", "data")
    world.start("ab")
    await until(lambda: world.selected("data"))
    claim = world.get(PERSISTENTVOLUMECLAIMS, "data")
    del claim["metadata"]["annotations"][SELECTED_NODE]
    world.api.put(PERSISTENTVOLUMECLAIMS, claim)
    await until(lambda: world.selected("data") and world.condition("db"))
    assert world.condition("db") == (
        'SchedulerError: running PreBind plugin "VolumeBinding": binding volumes: '
        'provisioning failed for PVC "data"'
    )
    world.provision("data")
    await until(lambda: world.node_of("db") == world.selected("data"))


async def test_waiting_for_a_volume_has_a_deadline(
    world: SchedulerHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(volumes, "BIND_TIMEOUT_S", 0.05)
    world.add_pod("db", "data")
    world.start("a")
    await until(lambda: world.condition("db").endswith("context deadline exceeded"))


async def test_existing_volumes_decide_the_nodes_of_a_class_without_provisioner(
    world: SchedulerHarness,
) -> None:
    def claimed() -> dict[str, str]:
        found = world.api.objects(PERSISTENTVOLUMES)
        return {o["spec"]["claimRef"]["name"]: name_of(o) for o in found if "claimRef" in o["spec"]}

    for volume in ("b1", "b2", "e1"):
        world.add_volume(volume, volume[0])
    names = [f"db-{number}" for number in range(4)]
    for name in names:
        world.add_pod(name, name)
    world.start("abcde", "kubernetes.io/no-provisioner")
    await until(lambda: len(claimed()) == 3)
    (last,) = set(names) - claimed().keys()
    await until(lambda: "5 node(s) didn't find available" in world.condition(last))
    world.add_volume("a1", "a")
    await until(lambda: len(claimed()) == 4)
    for name, volume in claimed().items():
        claim = world.get(PERSISTENTVOLUMECLAIMS, name)
        claim["spec"]["volumeName"] = volume
        world.api.put(PERSISTENTVOLUMECLAIMS, {**claim, "status": {"phase": "Bound"}})
    await until(lambda: all(world.node_of(name) == claimed()[name][0] for name in names))
