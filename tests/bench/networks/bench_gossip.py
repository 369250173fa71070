"""What gossip costs and how fast it is: ``python -m tests.bench.networks.bench_gossip [PART …]``.

All in virtual time: ``idle``, ``news`` and ``dead`` with members alone, ``links`` with whole nodes.
``bench_gossip_cluster`` has what real processes take.
"""

from __future__ import annotations

import asyncio
import random
import statistics
import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

from podwire.agents.gossip.core.events import UserEventReceived
from podwire.agents.gossip.core.settings import PROFILES
from podwire.agents.gossip.core.streams import MemberState
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.virtual.simulated import start_nodes
from podwire.emulator.net.sim.world import World, simulate
from tests.support.networks.gossip_members import FIRST_IP, GossipWorld, Host

if TYPE_CHECKING:
    from podwire.cluster.virtual.simulated import SimulatedNode

# Headers of IPv4 and UDP.
HEADERS = 28
# Between packets of pods.
PACKETS_S = 0.25
BLOCK = b"\xff\x81\xa7podcidr\xad10.244.0.0/24"


def acquainted(count: int, seed: int, profile: str = "lan") -> GossipWorld:
    """Members that know each other from the start: their joining is not what is measured."""
    world = GossipWorld(count, seed=seed, settings=PROFILES[profile])
    world.acquaint()
    world.run(6.0)
    return world


def idle() -> None:
    """Bytes that an idle member sends."""
    for count in (5, 50, 1000):
        world = acquainted(count, 0)
        before = [
            (host.octets + HEADERS * host.packets, host.stream_octets) for host in world.hosts
        ]
        seconds = 60 if count < 1000 else 20
        world.run(seconds)
        sent = [
            (host.octets + HEADERS * host.packets - old, host.stream_octets - streams)
            for host, (old, streams) in zip(world.hosts, before, strict=True)
        ]
        each = [octets / seconds for octets, _ in sent]
        print(
            f"{count} idle nodes: {statistics.mean(each):.0f} B/s a node, at most {max(each):.0f}; "
            f"push/pull {sum(streams for _, streams in sent) / seconds / count:.0f} B/s more"
        )


def news() -> None:
    """How long a user event and a new block take to all."""
    took = []
    for seed in range(20):
        world = acquainted(50, seed)
        for host in world.hosts:
            host.events.clear()
        world.hosts[0].member.send_event("deploy")
        world.settle(world.hosts[0])
        took.append(
            world.until(
                lambda world=world: all(
                    any(isinstance(event, UserEventReceived) for _, event in host.events)
                    for host in world.hosts
                ),
                60,
            )
        )
    print(f"a user event at all of 50: median {statistics.median(took):.2f} s, {max(took):.2f} max")
    delays: list[float] = []
    for seed in range(3):
        # As nodes of one cluster, which know each other from its file.
        world = GossipWorld(100, seed=seed, planned=lambda number: FIRST_IP + number)
        world.run(35)
        rng = random.Random(seed)
        for number in range(10):
            delays += spread(world, rng.randrange(100), BLOCK + bytes((48 + number,)))
    print_delays("a new block at the other 99 of 100, 30 changes", delays)


def spread(world: GossipWorld, number: int, meta: bytes) -> list[float]:
    """Return the seconds until each other member learns of one member's update."""
    one, since, delays = world.hosts[number], world.now, {}

    def look(host: Host) -> None:
        record = host.member.member(one.name)
        if host is not one and record is not None and record.meta == meta:
            delays.setdefault(host.number, world.now - since)

    world.on_event = look
    one.member.set_meta(meta)
    world.settle(one)
    world.run(5)
    missed = len(world.hosts) - 1 - len(delays)
    return [*delays.values(), *[float("inf")] * missed]


def print_delays(what: str, delays: list[float]) -> None:
    delays.sort()
    missed = sum(delay == float("inf") for delay in delays)
    p99 = delays[int(len(delays) * 0.99)]
    print(f"{what}: median {statistics.median(delays):.3f} s, p99 {p99:.3f} s, missed {missed}")


def dead() -> None:
    """Measure the time from power-off to failed, and false failures while others are starved."""
    for profile in ("lan", "fast"):
        for count in (5, 50):
            first, last = [], []
            for seed in range(20 if count == 5 else 10):
                world = acquainted(count, seed, profile)
                since, host = world.now, world.hosts[1]
                world.power_off(host)
                world.until(lambda world=world, host=host: world.agree(MemberState.DEAD, host), 60)
                failed = [at for at, name in world.changes(MemberState.DEAD) if name == host.name]
                first.append(failed[0] - since)
                last.append(world.now - since)
            print(
                f"{profile}, {count} nodes, power-off to failed: first {min(first):.1f} to "
                f"{max(first):.1f} s, median {statistics.median(first):.1f}; all {max(last):.1f} s"
            )
        alarms = [false_alarms(profile, seed) for seed in range(10)]
        print(f"{profile}, 20 nodes, 4 starved for 120 s: {sum(alarms)} false alarms in 10 runs")


def false_alarms(profile: str, seed: int) -> int:
    """Count the healthy nodes that are marked as failed while four others are starved of CPU."""
    world, rng = acquainted(20, seed, profile), random.Random(seed)
    starved = world.hosts[:4]
    names = {host.name for host in starved}
    for _ in range(30):
        for host in starved:
            world.stop(host)
        world.run(rng.uniform(0.5, 7.0))
        for host in starved:
            world.resume(host)
        world.run(rng.uniform(0.01, 0.5))
    return sum(name not in names for _, name in world.changes(MemberState.DEAD))


def links() -> None:
    """Measure the time from a link fault between two nodes until their pods' packets arrive."""
    for count in (3, 50):
        took = cut_links(count, 20)
        print(
            f"{count} nodes, 4 packets/s, 20 cuts: packets arrive again after "
            f"{statistics.median(took):.2f} s, at most {max(took):.2f} s"
        )


def cut_links(count: int, tries: int) -> list[float]:
    """Seconds of each try."""
    network = load_spec("network: {type: gossip}").network

    async def scenario(world: World) -> list[float]:
        with tempfile.TemporaryDirectory() as root:
            nodes = await start_nodes(world, network, Path(root), count=count)
            await asyncio.sleep(3)
            return [await cut_link(world, nodes, world.rng(f"try {n}")) for n in range(tries)]

    return simulate(scenario)


async def cut_link(world: World, nodes: list[SimulatedNode], rng: random.Random) -> float:
    """Let pods of two nodes exchange packets, cut the link, and finally restore it."""
    one, other = rng.sample(nodes, 2)
    here, there = await one.add_pod(), await other.add_pod()

    async def answers() -> bool:
        began = world.loop.time()
        result = await here.network.ping(there.ip, timeout=PACKETS_S)
        took, ok = world.loop.time() - began, result is not None and result.ok
        if not ok:
            await asyncio.sleep(PACKETS_S - took)
        return ok

    until = world.loop.time() + 3
    while world.loop.time() < until:
        assert await answers()
        await asyncio.sleep(PACKETS_S)
    since = world.loop.time() + rng.random() * PACKETS_S
    world.loop.call_at(since, world.fabric.partition, [one.host], [other.host])
    await asyncio.sleep(PACKETS_S)
    while not await answers():
        pass
    took = world.loop.time() - since
    world.fabric.heal()
    await asyncio.sleep(3)
    return took


PARTS = {"idle": idle, "news": news, "dead": dead, "links": links}


def main() -> None:
    """Run the parts that are named, all without names."""
    for name in [each for each in sys.argv[1:] if each in PARTS] or PARTS:
        PARTS[name]()


if __name__ == "__main__":
    main()
