"""The rows for the two kernel races, whose options the other incidents share."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from tests.generated.faults.peer import CLIENT, PATIENCE_S, PORT
from tests.generated.faults.process_scene import DNS_PORT, FIRST, SERVICE, process_scene
from tests.generated.faults.rows import Row

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from tests.generated.faults.peer import Peer
    from tests.generated.faults.process_scene import Scene
    from tests.generated.faults.rows import Case

FLOWS: Final = 100
# The flows that may lose a datagram, by probability; 5 standard deviations.
_LOSSES: Final = {"100": range(FLOWS, FLOWS + 1), "30": range(7, 54)}
# Two queries race only if they are parallel.  In real time, the host can preempt the client or its
# node between the two, and each preemption spares one flow.
_MAX_PREEMPTIONS: Final = 10
# The client runs on node-0, so an incident of node-1 must spare it.
_NODES: Final = {"all": None, "own": "node-0", "other": "node-1"}
_DIMENSIONS: Final = {"incident-nodes": (*_NODES,), "probability": (*_LOSSES,)}


async def _count_losses(peer: Peer, port: int, datagrams: int) -> int:
    """Send datagrams from each of many new sockets, and return how many get no response."""
    sockets = await asyncio.gather(*(peer.open_udp(port) for _ in range(FLOWS)))
    for each in sockets:
        for _ in range(datagrams):
            each.transport.sendto(b"?")
    # An established flow is immune, and its responses come after all others.
    async with asyncio.timeout(PATIENCE_S):
        for _ in range(2):
            await peer.datagrams.request()
    return sum(datagrams - each.received.qsize() for each in sockets)


async def _measure(
    name: str, peer: Peer, port: int, datagrams: int, scene: Scene, case: Case
) -> list[str]:
    nodes, probability = case.values["incident-nodes"], case.values["probability"]
    # After an earlier case, the node's rules may still have the endpoint of a deleted pod.
    await scene.cluster.until(lambda: _count_losses(peer, port, datagrams), lambda lost: not lost)
    async with scene.cluster.incident(
        name, _NODES[nodes], probability=int(probability), may_miss=nodes == "other"
    ):
        during = await _count_losses(peer, port, datagrams)
    after = await _count_losses(peer, port, datagrams)
    expected = range(1) if nodes == "other" else _LOSSES[probability]
    if name == "dns-race" and case.setup.time == "real" and expected.start == FLOWS:
        expected = range(FLOWS - _MAX_PREEMPTIONS, expected.stop)
    if during in expected and not after:
        return []
    return [f"expected losses in {expected} and then none, got {during} and then {after}"]


async def measure_dns_race(scene: Scene, case: Case) -> list[str]:
    """Count the pairs of parallel datagrams to port 53 of a Service that lose one."""
    async with scene.peers(SERVICE) as peers:
        return await _measure("dns-race", peers[SERVICE], DNS_PORT, 2, scene, case)


@contextlib.asynccontextmanager
async def _masquerading(scene: Scene) -> AsyncIterator[None]:
    """Give both nodes a rule without --random-fully, which only node-0's packets match."""
    command = "ip6tables" if scene.is_ipv6 else "iptables"
    client = await scene.address(f"default/pod/{CLIENT}")

    async def change(action: str) -> None:
        rule = f"-t nat {action} POSTROUTING -s {client} -p udp -j MASQUERADE".split()
        for node in ("node-0", "node-1"):
            await scene.cluster.exec(node, command, *rule, check=True)

    await change("-I")
    try:
        yield
    finally:
        await change("-D")
        # A later row's socket may get the port of one of these flows, and so its translation.
        family = "ipv6" if scene.is_ipv6 else "ipv4"
        await scene.cluster.exec(
            "node-0", "conntrack", "-D", "-f", family, "-p", "udp", "-s", client
        )


async def measure_snat_race(scene: Scene, case: Case) -> list[str]:
    """Count the masqueraded flows that lose their first datagram."""
    async with scene.peers(FIRST) as peers, _masquerading(scene):
        return await _measure("snat-race", peers[FIRST], PORT, 1, scene, case)


INCIDENT_ROWS: Final = tuple(
    Row(name, "incident", ("nodes", "probability"), process_scene, measure, _DIMENSIONS)
    for name, measure in {"dns-race": measure_dns_race, "snat-race": measure_snat_race}.items()
)
