"""serf's part of membership in virtual time: events, queries, leaves, coordinates."""

from __future__ import annotations

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.agents.gossip.core.errors import GossipMessageError
from podwire.agents.gossip.core.events import MemberForgotten, QueryResponded, UserEventReceived
from podwire.agents.gossip.core.messages import User, emit_message
from podwire.agents.gossip.core.msgpack_fields import pack
from podwire.agents.gossip.core.packets import parse_packet
from podwire.agents.gossip.core.serf.coordinates import Coordinate, CoordinateClient
from podwire.agents.gossip.core.serf.messages import (
    ACK,
    WANTS_ACK,
    Leave,
    Query,
    QueryResponse,
    SerfState,
    UserEvent,
    emit_serf,
    emit_state,
    parse_serf,
    parse_state,
)
from podwire.agents.gossip.core.serf.queries import CONFLICT, NameVote
from podwire.agents.gossip.core.streams import MemberRecord, MemberState
from podwire.emulator.base.errors import UsageError
from tests.support.networks.gossip_members import GossipWorld, Host

OUTSIDE = 0x0A0000FE


def joined(count: int, *, loss: float = 0.0) -> GossipWorld:
    world = GossipWorld(count, loss=loss)
    world.until(world.agree, 60)
    return world


def heard(host: Host) -> list[str]:
    return [event.name for _, event in host.events if isinstance(event, UserEventReceived)]


@pytest.mark.slow
def test_every_member_receives_an_event_once() -> None:
    world = joined(20)
    world.run(3)
    world.hosts[4].member.send_event("deploy", b"v2")
    world.settle(world.hosts[4])
    world.until(lambda: all(heard(host) == ["deploy"] for host in world.hosts), 0.5)
    world.run(60)
    assert all(heard(host) == ["deploy"] for host in world.hosts)
    with pytest.raises(UsageError, match="exceeds configured limit of 512 bytes"):
        world.hosts[0].member.send_event("x", bytes(512))


@pytest.mark.slow
def test_a_partitioned_member_gets_missed_events_and_a_new_member_does_not() -> None:
    world = joined(4)
    first, *others = world.hosts
    world.cut([first], others)
    others[0].member.send_event("missed")
    world.run(20)
    assert heard(first) == []
    world.heal()
    world.until(lambda: heard(first) == ["missed"], 90)
    world.run(5)
    last = world.hosts[3]
    world.power_off(last)
    last.events.clear()
    world.restart(last)
    world.run(90)
    assert heard(last) == []


def test_force_leave_marks_a_failed_member_as_left() -> None:
    world = joined(4)
    host = world.hosts[3]
    world.power_off(host)
    world.until(lambda: world.agree(MemberState.DEAD, host), 15)
    # What ``serf force-leave`` sends.
    message = emit_message(User(emit_serf(Leave(99, host.name))))
    world.hosts[0].member.receive_datagram(message, OUTSIDE, 7946, now=world.now)
    world.hosts[0].member.handle_timer(now=world.now)
    world.until(lambda: world.agree(MemberState.LEFT, host), 3)
    # A live member that is reported as leaving refutes it.
    message = emit_message(User(emit_serf(Leave(200, "node-1"))))
    world.hosts[1].member.receive_datagram(message, OUTSIDE, 7946, now=world.now)
    world.run(60)
    assert world.agree(MemberState.ALIVE, world.hosts[1])


@pytest.mark.parametrize(
    ("filters", "is_answered"),
    [
        ((), True),
        ((b"\x00" + pack(["node-0", "node-7"]),), True),
        ((b"\x00" + pack(["node-7"]),), False),
        ((b"\x01" + pack({"Tag": "role", "Expr": "^w.*b$"}),), True),
        ((b"\x01" + pack({"Tag": "role", "Expr": "db"}),), False),
        ((b"\x01" + pack({"Tag": "role", "Expr": "(w+)+b"}),), False),
        ((b"\x01" + pack({"Tag": "role", "Expr": "["}),), False),
        ((b"\x01\x05",), False),
        ((b"",), False),
    ],
)
def test_a_query_is_acknowledged_by_the_members_it_selects(
    filters: tuple[bytes, ...], is_answered: bool
) -> None:
    member = GossipWorld(1).hosts[0].member
    member.set_meta(b"\xff" + pack({"role": "web"}))
    query = Query(5, 7, OUTSIDE, 7946, "real", filters, WANTS_ACK, 0, 10**9, "_serf_ping")
    for _ in range(2):
        member.receive_datagram(emit_message(User(emit_serf(query))), OUTSIDE, 7946, now=0.0)
    packets = [parse_packet(data) for data, ip, *_ in member.datagrams_to_send() if ip == OUTSIDE]
    # Broadcasts are piggybacked on the response.
    answer = User(emit_serf(QueryResponse(5, 7, "node-0", ACK)))
    assert [packet[0] for packet in packets] == [answer] * is_answered


def test_responses_are_also_relayed_through_other_members() -> None:
    world = joined(5)
    one, other, *_ = world.hosts

    def answers(factor: int) -> set[str]:
        one.events.clear()
        one.member.send_query("_serf_ping", wants_ack=True, relay_factor=factor, now=world.now)
        world.settle(one)
        world.run(2)
        found = [e.sender for _, e in one.events if isinstance(e, QueryResponded)]
        assert len(found) == len({*found})
        return {*found}

    names = {host.name for host in world.hosts}
    assert answers(0) == answers(3) == names
    world.cut([one], [other])
    assert answers(0) == names - {other.name}
    assert answers(3) == names


def test_the_first_of_two_members_with_one_name_wins_the_vote() -> None:
    world = joined(5)
    first, claimed, *_ = world.hosts

    def vote(own: MemberRecord) -> NameVote:
        first.events.clear()
        name = claimed.name.encode()
        key, timeout_s = first.member.send_query(CONFLICT, name, now=world.now)
        world.settle(first)
        world.run(timeout_s)
        vote = NameVote(key, own)
        for _, event in first.events:
            vote.receive(event)
        return vote

    found = vote(claimed.member.own)
    assert (found.matching, found.answers, found.is_lost) == (4, 4, False)
    found = vote(claimed.member.own._replace(ip=OUTSIDE))
    assert (found.matching, found.answers, found.is_lost) == (0, 4, True)
    assert not NameVote((0, 0), claimed.member.own).is_lost


def test_a_member_that_is_pruned_is_forgotten_everywhere() -> None:
    world = joined(4)
    host = world.hosts[3]
    world.power_off(host)
    world.until(lambda: world.agree(MemberState.DEAD, host), 15)
    world.hosts[0].member.force_leave(host.name, prune=True)
    world.settle(world.hosts[0])
    others = world.hosts[:3]
    world.until(lambda: all(other.member.member(host.name) is None for other in others), 2)
    assert any(isinstance(event, MemberForgotten) for _, event in others[1].events)


def test_a_single_leave_message_marks_a_member_as_left_everywhere() -> None:
    world = joined(8)
    host = world.hosts[2]
    statuses = []

    def look(seen: Host) -> None:
        record = seen.member.member(host.name)
        if record is not None:
            statuses.append(seen.member.status(record))

    world.on_event = look
    host.member.leave_now([world.hosts[5].member.own], now=world.now)
    world.settle(host)
    world.power_off(host)
    world.until(lambda: world.agree(MemberState.LEFT, host), 2)
    assert world.changes(MemberState.DEAD) == []
    assert {*statuses} <= {"alive", "leaving", "left"}


def test_coordinates_estimate_round_trip_times() -> None:
    rng = random.Random(1)
    places = [rng.random() * 0.1 for _ in range(12)]
    clients = [CoordinateClient(rng) for _ in places]
    for _ in range(4000):
        one, other = rng.sample(range(12), 2)
        time_s = 0.005 + abs(places[one] - places[other])
        clients[one].update(str(other), clients[other].own, time_s)
    errors = []
    for one in range(12):
        for other in range(one):
            time_s = 0.005 + abs(places[one] - places[other])
            errors.append(abs(clients[one].own.distance(clients[other].own) - time_s))
    assert sorted(errors)[len(errors) // 2] < 0.002
    assert Coordinate.parse(clients[0].own.emit()) == clients[0].own


@pytest.mark.parametrize(
    "payload",
    [b"", b"\x02\x80", b"\x01\x80", b"\x01" + pack({"Vec": [1], "Error": 1, "Adjustment": 1})],
)
def test_invalid_coordinates_are_rejected(payload: bytes) -> None:
    with pytest.raises(GossipMessageError, match="coordinate"):
        Coordinate.parse(payload)
    with pytest.raises(GossipMessageError):
        Coordinate((float("nan"),) * 8).parse(Coordinate((float("nan"),) * 8).emit())


TIMES, NAMES = st.integers(0, 2**64 - 1), st.text(max_size=20)
EVENTS = st.builds(UserEvent, TIMES, NAMES, st.binary(max_size=50), st.just(True))


@given(
    st.builds(
        SerfState,
        TIMES,
        st.dictionaries(NAMES, TIMES, max_size=4),
        st.lists(NAMES, max_size=4).map(tuple),
        TIMES,
        st.lists(EVENTS, max_size=5).map(lambda e: tuple(sorted(e, key=lambda x: x.time))),
        TIMES,
    )
)
def test_every_state_round_trips(state: SerfState) -> None:
    assert parse_state(emit_state(state)) == state


@given(st.binary(max_size=60), st.integers(0, 5))
def test_any_bytes_parse_or_raise_a_message_error(data: bytes, kind: int) -> None:
    for parse in (parse_serf, parse_state):
        try:
            parse(bytes((kind,)) + data)
        except GossipMessageError:
            continue
