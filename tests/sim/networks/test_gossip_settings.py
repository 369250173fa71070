"""Each protocol field of the cluster file has its effect on members, in both behaviors."""

from __future__ import annotations

import asyncio
import itertools
from typing import TYPE_CHECKING, NamedTuple

import pytest

from podwire.agents.gossip.core.events import (
    MemberChanged,
    StreamWanted,
    UserEventReceived,
)
from podwire.agents.gossip.core.messages import IndirectPing, Ping, Suspect, User
from podwire.agents.gossip.core.streams import MemberState
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.virtual.simulated import start_nodes
from podwire.emulator.net.sim.world import World, simulate
from tests.support.networks.gossip_nodes import NodeWorld

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from pathlib import Path

    from podwire.agents.pod_network import Network

    Start = Callable[[str], "Observed"]

# With fewer than ten members, timeouts and transmit limits equal their multipliers.
MEMBERS = 8


def network_with(fields: str) -> Network:
    return load_spec(f"network: {{type: gossip, {fields}}}").network


class Packet(NamedTuple):
    at: float
    ip: int
    messages: Sequence[object]


class Observed:
    """A settled cluster, and what its first member sends and reports from now on."""

    def __init__(self, fields: str) -> None:
        self.world = NodeWorld(MEMBERS, network_with(fields).settings)
        self.host, *self.others = self.world.hosts
        self.host.events.clear()
        self.host.member.watchers.append(self._record)
        self._sent: list[Packet] = []

    def _record(self, kind: str, ip: int, messages: Sequence[object]) -> None:
        if kind == "sent":
            self._sent.append(Packet(self.world.now, ip, messages))

    def packets(self, first: type) -> list[Packet]:
        """Return the sent packets that start with this kind of message."""
        return [packet for packet in self._sent if isinstance(packet.messages[0], first)]

    def probes(self) -> list[Packet]:
        """Return the pings of the failure detector, without those of the routing."""
        return [packet for packet in self.packets(Ping) if not packet.messages[0].is_link_test]

    def copies_of_events(self) -> int:
        return sum(isinstance(each, User) for packet in self._sent for each in packet.messages)

    def isolate(self) -> None:
        self.world.cut([self.host], self.others)

    def send_event(self) -> None:
        self.host.member.send_event("deploy")
        self.world.settle(self.host)

    def changes(self, state: MemberState) -> dict[str, float]:
        """Return when each member first entered a state, in that order."""
        times: dict[str, float] = {}
        for at, event in self.host.events:
            if isinstance(event, MemberChanged) and event.member.state is state:
                times.setdefault(event.member.name, at)
        return times

    def unconfirmed_suspicion_s(self) -> float:
        """Isolate the member, and return how long its first suspicion lasts."""
        self.isolate()
        self.world.until(lambda: bool(self.changes(MemberState.DEAD)), 60)
        name, failed_at = self.changes(MemberState.DEAD).popitem()
        return failed_at - self.changes(MemberState.SUSPECT)[name]


@pytest.fixture(params=["podwire", "memberlist"])
def start(request: pytest.FixtureRequest) -> Start:
    return lambda fields: Observed(f"behavior: {request.param}, {fields}")


@pytest.mark.parametrize("seconds", [0.6, 3.0])
def test_probe_interval(start: Start, seconds: float) -> None:
    cluster = start(f"probeInterval: {seconds}s")
    cluster.world.run(20 * seconds)
    # A probe may be a quarter of an interval early.
    assert 19 <= len(cluster.probes()) <= 27


@pytest.mark.parametrize("seconds", [0.1, 0.8])
def test_probe_timeout(start: Start, seconds: float) -> None:
    cluster = start(f"probeTimeout: {seconds}s")
    cluster.isolate()
    cluster.world.run(2)
    waited_s = cluster.packets(IndirectPing)[0].at - cluster.probes()[0].at
    assert waited_s == pytest.approx(seconds)


@pytest.mark.parametrize("count", [0, 1, 5])
def test_indirect_probes(start: Start, count: int) -> None:
    cluster = start(f"indirectProbes: {count}")
    cluster.isolate()
    cluster.world.run(3)
    probe = cluster.probes()[0].messages[0]
    requests = [each for each in cluster.packets(IndirectPing) if each.messages[0].seq == probe.seq]
    assert len({request.ip for request in requests}) == count


@pytest.mark.parametrize("multiplier", [1, 7])
def test_suspicion_multiplier(start: Start, multiplier: int) -> None:
    cluster = start(f"suspicionMultiplier: {multiplier}, lifeguard: {{dynamicSuspicion: false}}")
    assert cluster.unconfirmed_suspicion_s() == pytest.approx(multiplier)


@pytest.mark.parametrize("seconds", [0.05, 0.7])
def test_gossip_interval(start: Start, seconds: float) -> None:
    cluster = start(f"gossipInterval: {seconds}s, retransmitMultiplier: 20")
    cluster.send_event()
    cluster.world.run(4 * seconds)
    rounds = sorted({packet.at for packet in cluster.packets(User)})
    gaps = [later - earlier for earlier, later in itertools.pairwise(rounds)]
    assert gaps[:2] == pytest.approx([seconds, seconds])


@pytest.mark.parametrize("fanout", [1, 6])
def test_gossip_fanout(start: Start, fanout: int) -> None:
    cluster = start(f"gossipFanout: {fanout}, retransmitMultiplier: 20")
    cluster.send_event()
    cluster.world.until(lambda: bool(cluster.packets(User)), 1)
    assert len({packet.ip for packet in cluster.packets(User)}) == fanout


@pytest.mark.parametrize("multiplier", [1, 9])
def test_retransmit_multiplier(start: Start, multiplier: int) -> None:
    cluster = start(f"retransmitMultiplier: {multiplier}")
    cluster.send_event()
    cluster.world.run(5)
    assert cluster.copies_of_events() == multiplier


@pytest.mark.parametrize("seconds", [2, 10])
def test_push_pull_interval(start: Start, seconds: int) -> None:
    cluster = start(f"pushPullInterval: {seconds}s")
    cluster.world.run(20)
    connections = sum(isinstance(event, StreamWanted) for _, event in cluster.host.events)
    assert connections == 20 // seconds


@pytest.mark.parametrize(("duration", "is_notified"), [("2s", False), ("1m", True)])
def test_gossip_to_dead_time(start: Start, duration: str, is_notified: bool) -> None:
    cluster = start(f"gossipToDeadTime: {duration}, gossipFanout: 7, retransmitMultiplier: 20")
    victim = cluster.others[0]
    cluster.world.power_off(victim)
    cluster.world.until(lambda: cluster.world.agree(MemberState.DEAD, victim), 60)
    cluster.world.run(35)
    cluster.send_event()
    cluster.world.run(1)
    assert (victim.ip in {packet.ip for packet in cluster.packets(User)}) is is_notified


@pytest.mark.parametrize("is_enabled", [False, True])
def test_local_health_slows_down_an_isolated_member(start: Start, is_enabled: bool) -> None:
    cluster = start(f"lifeguard: {{localHealth: {is_enabled}}}")
    cluster.isolate()
    cluster.world.run(10)
    probes = {packet.messages[0].seq for packet in cluster.probes()}
    assert len(probes) in (range(2, 5) if is_enabled else range(9, 12))


@pytest.mark.parametrize(("is_enabled", "seconds"), [(False, 4), (True, 24)])
def test_dynamic_suspicion_waits_for_confirmations(
    start: Start, is_enabled: bool, seconds: int
) -> None:
    cluster = start(f"lifeguard: {{dynamicSuspicion: {is_enabled}}}")
    assert cluster.unconfirmed_suspicion_s() == pytest.approx(seconds)


@pytest.mark.parametrize("is_enabled", [False, True])
def test_buddy_system_notifies_a_suspected_member(start: Start, is_enabled: bool) -> None:
    cluster = start(f"suspicionMultiplier: 30, lifeguard: {{buddySystem: {is_enabled}}}")
    victim = cluster.others[0]
    cluster.world.power_off(victim)
    # The suspicion outlasts the gossip about it, which any ping could carry.
    gossip_ends_at = cluster.world.now + 15
    cluster.world.run(30)
    pings = [each for each in cluster.probes() if each.ip == victim.ip and each.at > gossip_ends_at]
    assert pings
    assert any(isinstance(each, Suspect) for ping in pings for each in ping.messages) is is_enabled


def seconds_until_half_have_an_event(behavior: str) -> float:
    cluster = Observed(f"behavior: {behavior}")
    cluster.send_event()

    def have_it() -> bool:
        hosts = cluster.world.hosts
        informed = sum(any(isinstance(e, UserEventReceived) for _, e in h.events) for h in hosts)
        return informed > MEMBERS // 2

    return cluster.world.until(have_it, 5)


def test_only_memberlist_waits_for_a_gossip_round() -> None:
    assert seconds_until_half_have_an_event("podwire") < 0.005
    assert seconds_until_half_have_an_event("memberlist") > 0.02


@pytest.mark.parametrize(("behavior", "has_detour"), [("podwire", True), ("memberlist", False)])
def test_only_podwire_routes_around_a_cut(behavior: str, has_detour: bool, tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        nodes = await start_nodes(world, network_with(f"behavior: {behavior}"), tmp_path, count=3)
        await asyncio.sleep(5)
        here, there = [await node.add_pod() for node in nodes[:2]]

        async def is_answered() -> bool:
            reply = await here.network.ping(there.ip, timeout=1)
            return reply is not None and reply.ok

        assert await is_answered()
        world.fabric.partition([nodes[0].host], [nodes[1].host])
        await asyncio.sleep(20)
        assert await is_answered() is has_detour
        # In both cases, indirect probes show that the other node is alive.
        assert "failed" not in await nodes[0].run("serf", "members")

    simulate(scenario)
