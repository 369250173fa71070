"""Controllers finish their work, in whatever order they learn of objects.

Watches of different kinds are not ordered, and controllers have no periodic resync.  A restart
reconciles every object, so whatever it changes in an idle cluster is a missed event.
"""

from __future__ import annotations

import asyncio
import random
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest
import yaml

from podwire.emulator.kube.client.discovery import deletable, discover
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.informer import Informer
from podwire.emulator.kube.metallb.kinds import POOLS
from tests.support.effort import is_thorough

if TYPE_CHECKING:
    from podwire import Cluster

Object = dict[str, Any]

GROUPS = yaml.safe_load(Path(__file__).with_name("dependent-objects.yaml").read_text())
DERIVED_KINDS = {
    *("Deployment", "ReplicaSet", "Pod", "Service", "Endpoints", "EndpointSlice"),
    *("PersistentVolume", "PersistentVolumeClaim"),
}
METALLB_NAMESPACE = {
    "apiVersion": "v1",
    "kind": "Namespace",
    "metadata": {"name": "metallb-system"},
}
DELAYS_S = (0, 0, 0.01, 0.3, 2)
# The longest pause outlasts the scheduler's backoff, whose retry would hide a missed event.
PAUSES_S = (*DELAYS_S, 15)
# Virtual time after which no retry or delayed event is pending.
IDLE_AFTER_S = 90


@pytest.fixture
def slow_watches(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Delay each informer's events by random times, without changing their order."""
    rng, run = random.Random(seed), Informer.run

    async def run_slowly(informer: Informer) -> None:
        get = informer.reflector.queue.get

        async def get_late() -> object:
            is_backlog = not informer.reflector.queue.empty()
            batch = await get()
            if informer.synced.is_set() and not is_backlog:
                await asyncio.sleep(rng.choice(DELAYS_S))
            return batch

        monkeypatch.setattr(informer.reflector.queue, "get", get_late)
        await run(informer)

    monkeypatch.setattr(Informer, "run", run_slowly)


async def create_and_delete(cluster: Cluster, objects: list[Object], rng: random.Random) -> None:
    """Create each object, delete some of them, and create some of those again."""
    steps = [each for each in objects for _ in range(rng.choice((1, 1, 2, 3)))]
    rng.shuffle(steps)
    for number, obj in enumerate(steps):
        if steps[:number].count(obj) % 2 == 0:
            await cluster.apply(obj)
        else:
            name, namespace = obj["metadata"]["name"], obj["metadata"].get("namespace", "default")
            try:
                await cluster.delete(f"{obj['kind']}/{name}", namespace=namespace)
            except ApiError as error:
                # The controller deletes a released volume.
                if not error.is_not_found:
                    raise
        await asyncio.sleep(rng.choice(PAUSES_S))


def compared_part(kind: str, obj: Object) -> Object:
    part = {**obj, "metadata": obj["metadata"]["uid"]}
    if kind == "Pod" and not obj["spec"].get("nodeName"):
        # Its condition describes the scheduler's last attempt, and a restart makes a new one.
        del part["status"]
    return part


async def idle_state(cluster: Cluster, kinds: set[str]) -> dict[str, Object]:
    await asyncio.sleep(IDLE_AFTER_S)
    served = (await discover(cluster._api.client)).served
    return {
        f"{kind}/{each['metadata']['name']}": compared_part(kind, each)
        for resource in deletable(served)
        if (kind := resource.kind) in kinds
        for each in (await cluster._api.client.list(resource)).items
    }


@pytest.mark.thorough("*-1")
@pytest.mark.slow
@pytest.mark.usefixtures("slow_watches")
@pytest.mark.podwire(time="virtual", seed=1, nodes=2, dns=False)
@pytest.mark.parametrize("seed", range(20 if is_thorough() else 2))
@pytest.mark.parametrize("group", GROUPS)
async def test_a_restart_finds_no_unfinished_work(
    podwire_cluster: Cluster, group: str, seed: int
) -> None:
    cluster, objects = podwire_cluster, GROUPS[group]
    kinds = DERIVED_KINDS | {each["kind"] for each in objects}
    await cluster.apply(METALLB_NAMESPACE)
    await create_and_delete(cluster, objects, random.Random(seed))
    before = await idle_state(cluster, kinds)
    async with cluster.crash("controlplane"):
        pass
    after = await idle_state(cluster, kinds)
    for name in sorted({*before, *after}):
        assert yaml.safe_dump(before.get(name)) == yaml.safe_dump(after.get(name)), name


@pytest.mark.podwire(time="virtual", nodes=1, dns=False)
async def test_a_pod_is_scheduled_as_soon_as_its_storage_class_exists(
    podwire_cluster: Cluster,
) -> None:
    storage_class, _, claim, pod, _ = GROUPS["provisioned-volumes"]
    await podwire_cluster.apply([claim, pod])
    await podwire_cluster.wait("pod/reader", "condition=PodScheduled=False")
    await podwire_cluster.apply(storage_class)
    await podwire_cluster.wait("pod/reader", timeout=15)


@pytest.mark.podwire(time="virtual", nodes=1, dns=False)
async def test_an_outdated_count_of_a_pools_addresses_is_corrected(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    (pool,) = (each for each in GROUPS["services"] if each["kind"] == "IPAddressPool")
    is_unused = "jsonpath={.status.availableIPv4}=4"
    await cluster.apply([METALLB_NAMESPACE, pool])
    await cluster.wait("ipaddresspool/mine", is_unused, namespace="metallb-system")
    outdated = {"status": {"availableIPv4": 3}}
    await cluster._api.client.patch(POOLS, "metallb-system", "mine", outdated, subresource="status")
    await cluster.wait("ipaddresspool/mine", is_unused, namespace="metallb-system")
