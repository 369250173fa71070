"""The rows for faults of the control plane, etcd, cluster DNS, kube-proxy and the kubelet.

Each component has some work that a program can wait for.  Traffic between pods needs none of them.
"""

from __future__ import annotations

import asyncio
import functools
import itertools
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.client.errors import ApiUnreachableError
from tests.generated.faults.delays import PROBES, Delay
from tests.generated.faults.peer import (
    CLIENT,
    HEALTHY,
    PATIENCE_S,
    QUIET_S,
    REFUSED,
    RESPONSE,
    SILENCE,
    check,
    now,
    outcome,
)
from tests.generated.faults.process_rows import DELAYS
from tests.generated.faults.process_scene import FIRST, SHOP, echo_service, process_scene
from tests.generated.faults.rows import Row
from tests.support.builders import SLEEP, pod

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from tests.generated.faults.process_scene import Scene
    from tests.generated.faults.rows import Case

    Work = Callable[[Scene], Awaitable[object]]

_NUMBERS: Final = itertools.count()


async def write_object(scene: Scene) -> str:
    metadata = {"name": f"written-{next(_NUMBERS)}"}
    try:
        await scene.cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})
    except ApiUnreachableError:
        return REFUSED
    return RESPONSE


async def look_up_name(scene: Scene) -> object:
    return await scene.cluster.network(CLIENT).getaddrinfo("echo.shop.svc.cluster.local.")


async def reach_new_service(scene: Scene) -> None:
    name = f"new-{next(_NUMBERS)}"
    await scene.cluster.apply(echo_service(name), namespace=SHOP)
    await scene.until_serving([f"{SHOP}/service/{name}"])


async def start_pod(scene: Scene) -> None:
    name = f"new-{next(_NUMBERS)}"
    await scene.cluster.apply(pod(name, "node-1", image="busybox", command=SLEEP))
    await scene.cluster.wait(f"pod/{name}")


async def measure_outage(
    name: str, work: Work, expected: str, scene: Scene, case: Case
) -> list[str]:
    """Check that a component's work stops until it is healed, and that pods do not notice."""
    await _until_working(scene, work)
    async with scene.peers(FIRST) as peers, getattr(scene.cluster, case.row.kind)(name):
        # A ping is a command, which needs the control plane.
        problems = await peers[FIRST].check(HEALTHY._replace(ping=""))
        problems += await check(work.__name__, work(scene), expected)
    await _until_working(scene, work)
    return problems


async def _until_working(scene: Scene, work: Work) -> None:
    """Wait until a component has recovered; raises TimeoutError."""
    async with asyncio.timeout(2 * PATIENCE_S):
        while await outcome(work(scene), RESPONSE) != RESPONSE:
            await asyncio.sleep(QUIET_S)


async def measure_responses(
    name: str, work: Work, pauses: bool, scene: Scene, case: Case
) -> list[str]:
    """Compare the delays of a slow server's responses."""
    arguments, delay_s = DELAYS[case.values["delay"]]
    delay, probes = Delay(delay_s, pauses), [functools.partial(work, scene)] * PROBES
    await _until_working(scene, work)
    # This fills the client's pool of connections.
    await asyncio.gather(*(probe() for probe in probes))
    async with scene.cluster.slow(name, **arguments):
        return delay.problems(work.__name__, await delay.times(probes), scene.is_virtual)


async def measure_sync(name: str, work: Work, scene: Scene, case: Case) -> list[str]:
    """Check that a slow daemon handles its input, but only after the delay."""
    arguments, delay_s = DELAYS[case.values["delay"]]
    began = now()
    async with scene.cluster.slow(name, **arguments):
        await work(scene)
        took_s = now() - began
    if took_s >= delay_s and not (scene.is_virtual and took_s > 2 * delay_s + 1):
        return []
    return [f"{work.__name__}: expected a delay of {delay_s} s, took {took_s:.3f} s"]


def _row(kind: str, name: str, measure: Any, *arguments: object) -> Row:
    dimensions = {"delay": (*DELAYS,)} if kind == "slow" else {}
    measure = functools.partial(measure, name, *arguments)
    label = f"{kind}-{name.rpartition('/')[2]}"
    return Row(label, kind, (*dimensions,), process_scene, measure, dimensions)


_SERVERS: Final = ("controlplane", "etcd")
_DAEMONS: Final = {"kube-proxy": reach_new_service, "node-1/kubelet": start_pod}

COMPONENT_ROWS: Final = (
    _row("crash", "controlplane", measure_outage, write_object, REFUSED),
    # The API server waits for etcd.
    _row("crash", "etcd", measure_outage, write_object, SILENCE),
    *(
        _row(kind, name, measure_outage, write_object, SILENCE)
        for kind in ("poweroff", "hang")
        for name in _SERVERS
    ),
    *(
        _row(kind, name, measure_outage, work, SILENCE)
        for kind in ("crash", "hang")
        for name, work in {"dns": look_up_name, **_DAEMONS}.items()
    ),
    *(_row("slow", name, measure_responses, write_object, True) for name in _SERVERS),
    _row("slow", "dns", measure_responses, look_up_name, False),
    *(_row("slow", name, measure_sync, work) for name, work in _DAEMONS.items()),
)
