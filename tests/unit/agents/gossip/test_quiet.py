"""A quiet member: its timetable, its traffic, and how soon it detects a failure."""

from __future__ import annotations

import random
import statistics
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.gossip.core.membership import PORT, Membership
from podwire.agents.gossip.core.messages import (
    PLAIN_VERSIONS,
    Ack,
    IndirectPing,
    Ping,
    emit_message,
)
from podwire.agents.gossip.core.packets import parse_packet
from podwire.agents.gossip.core.quiet import QuietMembership, Timetable
from podwire.agents.gossip.core.settings import GossipSettings
from podwire.agents.gossip.core.streams import MemberState
from tests.support.networks.gossip_members import FIRST_IP, GossipWorld

if TYPE_CHECKING:
    from collections.abc import Container

    from podwire.agents.gossip.core.messages import Message
    from tests.support.networks.gossip_members import Host

# Longer than the 30 s after which members become quiet.
SETTLE_S = 40
# For three members, a slot then has one second.
INTERVAL_S = 1.25


class Speakers(GossipWorld):
    """Members as MetalLB's speakers run them; those in ``talkative`` never become quiet."""

    def __init__(self, count: int, seed: int = 0, talkative: Container[int] = ()) -> None:
        self._talkative = talkative
        # The hosts that send, but receive nothing.
        self.send_only: list[Host] = []
        self.meetings: list[tuple[int, int]] = []
        super().__init__(count, seed=seed)
        for host in self.hosts[1:]:
            host.member.join(FIRST_IP, PORT, now=self.now)
            self.settle(host)
        self.until(self.agree, 60)
        self.run(SETTLE_S + 10 * self._rng.random())

    def _boot(self, number: int, meta: bytes = b"") -> Any:
        address = f"node-{number}", FIRST_IP + number, PORT
        options: dict[str, Any] = {"settings": GossipSettings(), "versions": PLAIN_VERSIONS}
        options |= {"rng": random.Random(self._rng.random()), "now": self.now}
        if number in self._talkative:
            return Membership(*address, **options)

        def on_meeting(ip: int) -> None:
            self.meetings.append((number, ip - FIRST_IP))

        return QuietMembership(*address, **options, on_meeting=on_meeting)

    def _reaches(self, one: Host, other: Host) -> bool:
        return super()._reaches(one, other) and all(other is not each for each in self.send_only)

    def traffic_in(self, seconds: float) -> tuple[int, int]:
        """Return the datagrams and the bytes over TCP that all send in some time."""
        for host in self.hosts:
            host.packets = host.stream_octets = 0
        self.run(seconds)
        hosts = self.hosts
        return sum(each.packets for each in hosts), sum(each.stream_octets for each in hosts)

    def detection_s(self, fault: str, victim: int) -> float:
        """Return the time from a fault until another member declares its victim dead."""
        host = self.hosts[victim]
        others = [each for each in self.hosts if each is not host]
        if fault == "power loss":
            self.power_off(host)
        elif fault == "hang":
            self.stop(host)
        elif fault == "partition":
            self.cut([host], others)
        else:
            self.send_only.append(host)

        def is_detected() -> bool:
            return any(each.member.member(host.name).state is MemberState.DEAD for each in others)

        return self.until(is_detected, 60)


def test_the_lesser_name_of_each_pair_probes_in_the_pairs_slot() -> None:
    timetable = Timetable("a", "cba", INTERVAL_S, now=30.5)
    assert timetable.get_timer() == 31
    due = [timetable.take_due(now) for now in (30.9, 31, 32, 33, 34)]
    assert due == [[], ["b"], ["c"], [], ["b"]]


def test_the_greater_name_probes_only_if_a_ping_is_overdue() -> None:
    timetable = Timetable("b", "abc", INTERVAL_S, now=30.5)
    assert timetable.get_timer() == pytest.approx(31.0625)
    for name in ("a", "c", "unknown"):
        timetable.pinged_by(name, 31.5)
    assert timetable.take_due(33) == ["c"]
    assert timetable.get_timer() == pytest.approx(34.5625)
    assert timetable.take_due(34.6) == ["a"]


@pytest.mark.parametrize(("count", "probes_per_s"), [(1, 0), (2, 1), (3, 1.25), (7, 2.25)])
def test_quiet_members_send_one_probe_for_each_meeting(count: int, probes_per_s: float) -> None:
    world = Speakers(count)
    datagrams, stream_bytes = world.traffic_in(84)
    assert datagrams == pytest.approx(2 * 84 * probes_per_s, abs=2)
    assert stream_bytes == 0
    assert len(set(world.meetings)) == count * (count - 1)


def test_members_probe_in_every_interval_after_trouble_and_then_become_quiet_again() -> None:
    world = Speakers(3)
    world.cut(world.hosts[:1], world.hosts[1:2])
    world.run(4)
    world.heal()
    world.meetings.clear()
    datagrams, stream_bytes = world.traffic_in(25)
    assert datagrams >= 2 * 3 * 24
    assert stream_bytes
    assert not world.meetings
    world.run(SETTLE_S)
    assert world.traffic_in(24) == (60, 0)
    assert not world.changes(MemberState.SUSPECT)


def test_a_member_that_joins_quiet_ones_is_watched() -> None:
    world = Speakers(3)
    world.power_off(world.hosts[2])
    world.run(2 * SETTLE_S)
    world.restart(world.hosts[2])
    world.hosts[2].member.join(FIRST_IP, PORT, now=world.now)
    world.until(world.agree, 10)
    world.run(SETTLE_S)
    assert world.detection_s("power loss", 2) < 7.2


PING = Ping(7, "node-6", FIRST_IP, PORT, "node-0")
INDIRECT_PING = IndirectPing(7, FIRST_IP + 1, PORT, "node-1", True, FIRST_IP, PORT, "node-0")


@pytest.mark.parametrize(
    ("messages", "is_probed"), [([PING], False), ([PING, PING], True), ([INDIRECT_PING], True)]
)
def test_a_member_that_has_missed_an_ack_is_probed_immediately(
    messages: list[Message], is_probed: bool
) -> None:
    world = Speakers(7)
    member = world.hosts[-1].member
    for message in messages:
        member.receive_datagram(emit_message(message), FIRST_IP, PORT, now=world.now)
    sent = [parse_packet(each.data)[0] for each in member.datagrams_to_send()]
    assert any(isinstance(each, Ping) and each.node == "node-0" for each in sent) is is_probed


def test_a_change_of_members_without_a_datagram_also_ends_the_quiet_state() -> None:
    world = Speakers(3)
    world.hosts[0].member.mark_left("node-2", now=world.now)
    world.settle(world.hosts[0])
    world.meetings.clear()
    world.hosts[0].member.receive_datagram(emit_message(Ack(0)), FIRST_IP + 1, PORT, now=world.now)
    assert not world.meetings


@pytest.mark.parametrize("fault", ["power loss", "hang", "partition", "one-way cut"])
@pytest.mark.parametrize("talkative", [(), (1,)])
def test_each_of_three_members_is_declared_dead_after_5_to_8_s(
    fault: str, talkative: tuple[int, ...]
) -> None:
    for victim in range(3):
        assert 4.99 < Speakers(3, victim, talkative).detection_s(fault, victim) < 8.2


@pytest.mark.thorough("*-30-*")
@pytest.mark.parametrize("fault", ["power loss", "hang", "partition", "one-way cut"])
@pytest.mark.parametrize(("count", "seeds"), [(2, 2), (2, 30), (3, 30), (10, 30)])
def test_detection_takes_as_long_as_with_a_probe_in_every_interval(
    fault: str, count: int, seeds: int
) -> None:
    quiet, talkative = (
        statistics.mean(
            Speakers(count, seed, numbers).detection_s(fault, seed % count) for seed in range(seeds)
        )
        for numbers in ((), range(count))
    )
    assert quiet < 1.08 * talkative
