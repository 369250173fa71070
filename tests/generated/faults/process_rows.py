"""The rows for crash, poweroff, hang, slow and reset of nodes and pods.

Each row has the same promise for both clocks, and CI's sample runs it with both.
"""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from tests.generated.faults.delays import PROBES, Delay, socket_probes
from tests.generated.faults.peer import (
    ACCEPTED,
    END_OF_FILE,
    HEALTHY,
    REFUSED,
    RESET,
    RESPONSE,
    SILENCE,
    View,
    check,
    check_all,
    request,
)
from tests.generated.faults.process_scene import (
    BYSTANDER,
    FIRST,
    SECOND,
    SERVICE,
    SHOP,
    process_scene,
)
from tests.generated.faults.rows import Row

if TYPE_CHECKING:
    from collections.abc import Mapping

    from tests.generated.faults.delays import Probe
    from tests.generated.faults.peer import Peer
    from tests.generated.faults.process_scene import Scene
    from tests.generated.faults.rows import Case

# The values of the dimension "delay": the arguments, and the delay that they mean.
DELAYS: Final[Mapping[str, tuple[dict[str, str], float]]] = {
    "default": ({}, 0.5),
    "800ms": ({"delay": "800ms"}, 0.8),
}


class Target(NamedTuple):
    """The arguments of a fault, and the servers that it affects and spares."""

    name: str
    options: Mapping[str, Any]
    affected: tuple[str, ...]
    spared: tuple[str, ...] = (BYSTANDER,)


NODE: Final = Target("node-1", {}, (FIRST, SERVICE))
POD: Final = Target("echo-0", {"namespace": SHOP}, (FIRST,), (SECOND, BYSTANDER))
ALL_PODS: Final = Target("service/echo", {"namespace": SHOP}, (FIRST, SECOND, SERVICE))
# It may affect the second pod instead; see ``_resolved``.
ONE_POD: Final = POD._replace(name="service/echo", options={"namespace": SHOP, "one": True})
WEAVE_ROUTER: Final = Target("node-1/weave", {}, (FIRST, SERVICE))
SILENT_PODS: Final = ALL_PODS._replace(options={**ALL_PODS.options, "silent": True})
_POD_TARGETS: Final = {"pod": POD, "service": ALL_PODS, "one": ONE_POD}


class Failure(NamedTuple):
    """What a peer sees during a fault, and after it for the request that it sent meanwhile."""

    during: View
    tcp_after: str = ""
    udp_after: str = ""


_NOTHING: Final = View(SILENCE, SILENCE, SILENCE, SILENCE, SILENCE)
CRASHED_NODE: Final = Failure(_NOTHING._replace(idle=RESET, busy=RESET), udp_after=SILENCE)
UNPOWERED_NODE: Final = Failure(_NOTHING, RESET, SILENCE)
HANGING_NODE: Final = Failure(_NOTHING, RESPONSE, RESPONSE)
CRASHED_ROUTER: Final = Failure(_NOTHING, RESPONSE, SILENCE)
# What a busy connection gets depends on whether its request or the FIN is first.
CRASHED_POD: Final = Failure(View(END_OF_FILE, "", REFUSED, REFUSED, RESPONSE))
HANGING_POD: Final = Failure(_NOTHING._replace(new=ACCEPTED, ping=RESPONSE), RESPONSE, RESPONSE)


async def _resolved(scene: Scene, target: Target) -> Target:
    """Return the target of the active fault; with ``one``, the fault names the chosen pod."""
    if target is ONE_POD and "echo-1" in str((await scene.cluster.topology()).faults[0]):
        return target._replace(affected=(SECOND,), spared=(FIRST, BYSTANDER))
    return target


async def _check_views(target: Target, peers: Mapping[str, Peer], affected: View) -> list[str]:
    views = dict.fromkeys(target.affected, affected) | dict.fromkeys(target.spared, HEALTHY)
    if SERVICE in views:
        views[SERVICE] = views[SERVICE]._replace(ping="")
    return await check_all({name: peers[name].check(view) for name, view in views.items()})


async def _check_healed(peer: Peer, failure: Failure) -> list[str]:
    problems = []
    if failure.tcp_after:
        problems += await check("the earlier request", peer.busy[0].read(1), failure.tcp_after)
        problems += await check("idle", request(peer.idle), failure.tcp_after)
    if failure.udp_after:
        problems += await check("the earlier datagram", peer.datagrams.receive(), failure.udp_after)
    return problems


async def measure_failure(target: Target, failure: Failure, scene: Scene, case: Case) -> list[str]:
    """Compare what peers see during and after a crash, a power-off or a hang."""
    async with scene.peers(*target.affected, *target.spared) as peers:
        async with getattr(scene.cluster, case.row.kind)(target.name, **target.options):
            target = await _resolved(scene, target)
            problems = await _check_views(target, peers, failure.during)
        problems += await check_all(
            {f"{name} healed": _check_healed(peers[name], failure) for name in target.affected}
        )
    await scene.until_serving()
    return problems


async def measure_slowness(target: Target, pauses: bool, scene: Scene, case: Case) -> list[str]:
    """Compare the delays of TCP, UDP and ping, and check that others and later ones are fast."""
    arguments, delay_s = DELAYS[case.values["delay"]]
    delay = Delay(delay_s, pauses)

    async def check_probes(protocol: str, probes: list[Probe]) -> list[str]:
        return delay.problems(protocol, await delay.times(probes), scene.is_virtual)

    async def check_pings(peer: Peer) -> list[str]:
        times = await peer.ping_times(PROBES, delay.interval_s)
        return delay.problems("ping", times, scene.is_virtual)

    async def check_fast(peer: Peer) -> list[str]:
        times = sorted(await peer.ping_times(PROBES, delay.interval_s / 4))
        # With pauses, the median would be near half of the delay.
        is_fast = times[len(times) // 2] < delay_s / 5
        return [] if is_fast else [f"expected no delay, got {times}"]

    async with scene.peers(*target.affected, *target.spared) as peers:
        async with scene.cluster.slow(target.name, **target.options, **arguments):
            target = await _resolved(scene, target)
            # The last one is the Service, if the fault affects it.
            first, last = peers[target.affected[0]], peers[target.affected[-1]]
            probes = await socket_probes(last)
            problems = await check_all(
                {f"{name} {last.address}": check_probes(name, probes[name]) for name in probes}
                | {first.address: check_pings(first)}
                | {name: check_fast(peers[name]) for name in target.spared}
            )
        return problems + await check_all({"healed": check_fast(first)})


async def measure_reset(target: Target, scene: Scene, case: Case) -> list[str]:
    """Check that only the established TCP connections with the target are reset."""
    async with scene.peers(*target.affected, *target.spared) as peers:
        await scene.cluster.reset(target.name, "default/client", **target.options)
        outcome = SILENCE if target.options.get("silent") else RESET
        return await _check_views(target, peers, HEALTHY._replace(idle=outcome, busy=outcome))


def _row(kind: str, name: str, target: Target, measure: Any, *promise: object) -> Row:
    options, dimensions = (*target.options,), {}
    if kind == "slow":
        options, dimensions = (*options, "delay"), {"delay": (*DELAYS,)}
    if target is WEAVE_ROUTER:
        dimensions |= {"network": ("weave",)}
    measure = functools.partial(measure, target, *promise)
    return Row(f"{kind}-{name}", kind, options, process_scene, measure, dimensions)


PROCESS_ROWS: Final = (
    _row("crash", "node", NODE, measure_failure, CRASHED_NODE),
    _row("poweroff", "node", NODE, measure_failure, UNPOWERED_NODE),
    _row("hang", "node", NODE, measure_failure, HANGING_NODE),
    _row("slow", "node", NODE, measure_slowness, True),
    _row("crash", "weave", WEAVE_ROUTER, measure_failure, CRASHED_ROUTER),
    _row("hang", "weave", WEAVE_ROUTER, measure_failure, HANGING_NODE),
    _row("slow", "weave", WEAVE_ROUTER, measure_slowness, True),
    *(_row("crash", *each, measure_failure, CRASHED_POD) for each in _POD_TARGETS.items()),
    *(_row("hang", *each, measure_failure, HANGING_POD) for each in _POD_TARGETS.items()),
    *(_row("slow", *each, measure_slowness, False) for each in _POD_TARGETS.items()),
    _row("reset", "node", NODE, measure_reset),
    _row("reset", "pod", POD, measure_reset),
    _row("reset", "service", ALL_PODS, measure_reset),
    _row("reset", "silent", SILENT_PODS, measure_reset),
)
