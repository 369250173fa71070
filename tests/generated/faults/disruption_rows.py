"""The rows for delete_pod, rollout_restart and drain, which replace the pods of a Deployment."""

from __future__ import annotations

import asyncio
import contextlib
import functools
from typing import TYPE_CHECKING, Any, Final

from tests.generated.faults.peer import (
    END_OF_FILE,
    HEALTHY,
    PATIENCE_S,
    PORT,
    QUIET_S,
    View,
    check_all,
    echo_server,
)
from tests.generated.faults.process_scene import FIRST, SHOP, process_scene
from tests.generated.faults.rows import Row

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable, Collection, Mapping
    from contextlib import AbstractAsyncContextManager

    from tests.generated.faults.process_scene import Scene
    from tests.generated.faults.rows import Case

    # Gets the node of each pod, and yields the pods that must be replaced.
    Disruption = Callable[[Scene, Mapping[str, str]], AbstractAsyncContextManager[set[str]]]

REPLICAS: Final = 2
_DEPLOYMENT: Final = "deployment/app"


async def _ready_pods(scene: Scene, without: Collection[str] = ()) -> dict[str, str]:
    """Wait until the Service has all replicas and none of these; return the node of each."""
    async with asyncio.timeout(2 * PATIENCE_S):
        while True:
            subsets = (await scene.get(f"{SHOP}/endpoints/app")).get("subsets", ())
            ready = [each for subset in subsets for each in subset.get("addresses", ())]
            pods = {f"{SHOP}/pod/{each['targetRef']['name']}": each["nodeName"] for each in ready}
            if len(pods) == REPLICAS and pods.keys().isdisjoint(without):
                return pods
            await asyncio.sleep(QUIET_S / 5)


@contextlib.asynccontextmanager
async def delete_pod(scene: Scene, pods: Mapping[str, str]) -> AsyncIterator[set[str]]:
    yield {f"{SHOP}/pod/{await scene.cluster.delete_pod(_DEPLOYMENT, namespace=SHOP)}"}


@contextlib.asynccontextmanager
async def rollout_restart(scene: Scene, pods: Mapping[str, str]) -> AsyncIterator[set[str]]:
    await scene.cluster.rollout_restart(_DEPLOYMENT, namespace=SHOP)
    yield {*pods}


@contextlib.asynccontextmanager
async def drain(scene: Scene, pods: Mapping[str, str]) -> AsyncIterator[set[str]]:
    node = max(pods.values())
    evicted = {name for name in pods if pods[name] == node}
    async with scene.cluster.drain(node):
        yield evicted
        assert node not in (await _ready_pods(scene, evicted)).values(), "it is not cordoned"
    assert not (await scene.cluster.get(f"node/{node}"))["spec"].get("unschedulable")


async def measure(disruption: Disruption, scene: Scene, case: Case) -> list[str]:
    """Check that the chosen pods close their connections, and that new ones respond instead."""
    # As process 1 without a handler, the server ignores SIGTERM.
    options: dict[str, Any] = {"replicas": REPLICAS, "kind": "Deployment", "grace_period": 1}
    async with scene.cluster.serve(echo_server, name="app", port=PORT, namespace=SHOP, **options):
        pods = await _ready_pods(scene)
        # No controller owns the first echo server, so nothing may delete it.
        async with scene.peers(*pods, FIRST) as peers, disruption(scene, pods) as replaced:
            assert replaced <= pods.keys()
            await scene.until_serving(await _ready_pods(scene, replaced))
            views = dict.fromkeys(peers, HEALTHY) | dict.fromkeys(replaced, View(END_OF_FILE))
            return await check_all({name: peers[name].check(views[name]) for name in peers})


DISRUPTION_ROWS: Final = tuple(
    Row(each.__name__, each.__name__, options, process_scene, functools.partial(measure, each))
    for each, options in {
        delete_pod: ("namespace",),
        rollout_restart: ("namespace",),
        drain: (),
    }.items()
)
