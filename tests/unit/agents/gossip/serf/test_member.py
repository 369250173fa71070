"""serf's rules for user events, intents to join and leave, and its part of the state."""

from __future__ import annotations

import random

import pytest

from podwire.agents.gossip.core.events import MessageRejected, UserEventReceived
from podwire.agents.gossip.core.membership import PORT
from podwire.agents.gossip.core.messages import Ack, Dead, Ping, Suspect, User
from podwire.agents.gossip.core.serf.coordinates import Coordinate
from podwire.agents.gossip.core.serf.member import SerfMember
from podwire.agents.gossip.core.serf.messages import (
    Join,
    Leave,
    Relay,
    SerfState,
    UserEvent,
    emit_serf,
    emit_state,
    parse_serf,
    parse_state,
)
from podwire.agents.gossip.core.streams import PushPull, emit_stream
from podwire.emulator.base.errors import UsageError
from tests.support.networks.gossip_values import (
    deliver,
    events_of,
    packets_of,
    record,
    stream_message,
)

EMPTY = SerfState(time=1, status_times={}, left=(), event_time=1, events=(), query_time=1)


def serf(peers=(2, 3)) -> SerfMember:
    expected = [record(number) for number in peers]
    return SerfMember("n1", 1, rng=random.Random(0), now=0.0, expected=expected)


def receive(member: SerfMember, *messages) -> None:
    for message in messages:
        deliver(member, User(emit_serf(message)))


def broadcasts(member: SerfMember) -> set:
    """Empty the broadcast queue, and return serf's messages in it."""
    for _ in range(4):
        member.send(2, PORT, Ack(0))
    messages = [message for _, packet in packets_of(member) for message in packet]
    return {parse_serf(message.payload) for message in messages if isinstance(message, User)}


def exchange(member: SerfMember, **fields) -> SerfState:
    """Hand a member a peer's state, and return its own from before the merge."""
    stream = member.accept_stream(2, 40000)
    state = PushPull((), user_state=emit_state(EMPTY._replace(**fields)))
    stream.receive_data(emit_stream(state), now=0.0)
    return parse_state(stream_message(stream).user_state)


def statuses(member: SerfMember) -> list[str]:
    return [member.status(other) for other in member.members()[1:]]


def test_an_event_is_delivered_and_passed_on_once() -> None:
    member, event = serf(), UserEvent(5, "deploy", b"v2", coalesce=False)
    receive(member, event, event, event._replace(coalesce=True))
    member.send_event("done")
    assert events_of(member) == [
        UserEventReceived("deploy", b"v2", 5, coalesce=False),
        UserEventReceived("done", b"", 6, coalesce=True),
    ]
    assert member.counters() == {
        "member_time": 1,
        "event_time": 7,
        "query_time": 1,
        "intent_queue": 0,
        "event_queue": 2,
        "query_queue": 0,
        "coordinate_resets": 0,
    }
    assert broadcasts(member) == {event, UserEvent(6, "done")}


def test_only_the_last_512_events_are_accepted_and_remembered() -> None:
    member = serf()
    receive(member, UserEvent(1000, "new"), UserEvent(488, "too old"), UserEvent(489, "old"))
    assert [event.name for event in events_of(member)] == ["new", "old"]
    for _ in range(511):
        member.send_event("tick")
    remembered = exchange(member).events
    assert (len(remembered), remembered[0].name) == (512, "old")


def test_the_name_and_the_payload_of_an_event_share_512_bytes() -> None:
    member = serf()
    member.send_event("é", bytes(510))
    with pytest.raises(UsageError, match=r"limit of 512 bytes \(513\)"):
        member.send_event("é", bytes(511))


def test_only_the_newest_intent_of_a_known_member_counts() -> None:
    member, seen = serf(), []
    intents = [Leave(1, "n2"), Join(1, "n2"), Join(7, "n2"), Leave(6, "n2"), Leave(9, "stranger")]
    for intent in intents:
        receive(member, intent)
        seen.append((statuses(member)[0], intent in broadcasts(member)))
    assert seen == [("leaving", True), ("leaving", False), ("alive", True)] + [("alive", False)] * 2
    assert member.counters()["member_time"] == 10


def test_a_suspect_is_shown_as_alive_or_leaving_and_a_dead_member_as_failed() -> None:
    member = serf((2, 3, 4))
    receive(member, Leave(1, "n3"), Leave(1, "n4"))
    deliver(member, Suspect(1, "n2", "n9"), Suspect(1, "n3", "n9"), Dead(1, "n4", "n9"))
    assert statuses(member) == ["alive", "leaving", "failed"]


def test_a_forced_leave_turns_a_failure_into_a_departure_or_prunes_the_member() -> None:
    member = serf()
    deliver(member, Dead(1, "n2", "n9"), Dead(1, "n3", "n9"))
    member.force_leave("n2")
    member.force_leave("n3", prune=True)
    assert statuses(member) == ["left"]
    assert broadcasts(member) == {Leave(1, "n2"), Leave(2, "n3", prune=True)}


def test_a_member_contradicts_its_forced_leave_unless_it_is_leaving() -> None:
    member = serf()
    receive(member, Leave(5, "n1"), Leave(6, "n1"))
    assert broadcasts(member) == {Join(6, "n1")}
    member.leave(now=0.0)
    receive(member, Leave(9, "n1"))
    assert broadcasts(member) == {Leave(7, "n1")}


def test_a_direct_notice_of_leaving_has_the_intent_before_the_death() -> None:
    member = serf()
    member.leave_now([record(2)], now=0.0)
    [(_, messages)] = packets_of(member)
    assert messages[:2] == [User(emit_serf(Leave(1, "n1"))), Dead(1, "n1", "n1")]


def test_a_relayed_message_is_forwarded_and_an_invalid_one_is_an_event() -> None:
    member = serf()
    receive(member, Relay(3, PORT, "n3", b"response"))
    deliver(member, User(b""), User(b"\x63"))
    assert packets_of(member) == [(3, [User(b"response")])]
    assert events_of(member) == [MessageRejected(0, 0, "empty message")]


def test_a_long_event_may_arrive_over_tcp() -> None:
    member = serf()
    message = User(emit_serf(UserEvent(1, "deploy")))
    member.accept_stream(2, 40000).receive_data(emit_stream(message), now=0.0)
    assert events_of(member) == [UserEventReceived("deploy", b"", 1)]


# -- the state -------------------------------------------------------------------------------------


def test_a_peer_s_state_advances_the_clocks_and_delivers_what_was_missed() -> None:
    member, event = serf((2, 3, 4)), UserEvent(3, "deploy", b"v2")
    deliver(member, Dead(1, "n2", "n9"))
    receive(member, Leave(1, "n3"), Leave(4, "n4"))
    broadcasts(member)
    times = {"n4": 4, "n2": 1, "n3": 2}
    clocks = {"time": 10, "event_time": 20, "query_time": 30}
    exchange(member, **clocks, status_times=times, left=("n2",), events=(event,))
    assert statuses(member) == ["left", "alive", "leaving"]
    assert broadcasts(member) == {Leave(1, "n2"), event}
    assert exchange(member) == SerfState(
        **clocks, status_times={"n1": 0, **times}, left=("n2",), events=(event,)
    )


def test_events_from_before_the_join_are_remembered_but_not_delivered() -> None:
    member, event = serf(), UserEvent(3, "deploy")
    state = PushPull((), user_state=emit_state(EMPTY._replace(events=(event,))))
    member.join(2, PORT, now=0.0).receive_data(emit_stream(state), now=0.0)
    receive(member, event)
    assert events_of(member, UserEventReceived) == []


@pytest.mark.parametrize(
    ("peers", "known_time", "announced"),
    [((), 0, {Join(5, "n1")}), ((2,), 0, set()), ((2,), 3, {Join(5, "n1")})],
)
def test_a_member_announces_itself_once_unless_it_is_planned_and_new(
    peers, known_time, announced
) -> None:
    member = serf(peers)
    for expected in (announced, set()):
        exchange(member, time=5, status_times={"n1": known_time})
        assert broadcasts(member) == expected


@pytest.mark.parametrize(
    ("data", "reasons"), [(b"", []), (b"\x63", ["serf: unexpected state type b'c'"])]
)
def test_an_absent_state_is_accepted_and_an_invalid_one_is_an_event(data, reasons) -> None:
    member = serf()
    member.accept_stream(2, 40000).receive_data(emit_stream(PushPull((), False, data)), now=0.0)
    assert events_of(member) == [MessageRejected(0, 0, reason) for reason in reasons]


# -- coordinates -----------------------------------------------------------------------------------


def test_acks_carry_coordinates_which_are_kept_until_their_member_is_forgotten() -> None:
    member, place = serf(), Coordinate(height=0.5)
    for name in ("n2", "n3"):
        member.ping_acked(name, 0.1, place.emit())
    own = member.coordinate("n1")
    assert own != Coordinate()
    deliver(member, Ping(5, "n1"))
    assert packets_of(member) == [(2, [Ack(5, own.emit())])]

    deliver(member, Dead(1, "n3", "n9"))
    member.force_leave("n3", prune=True)
    exchange(member)
    assert (member.coordinate("n2"), member.coordinate("n3")) == (place, None)


def test_an_ack_without_a_valid_coordinate_changes_nothing() -> None:
    member = serf()
    member.ping_acked("n2", 0.1, b"")
    member.ping_acked("n2", 0.1, b"c")
    assert events_of(member) == [MessageRejected(0, 0, "n2: coordinate: version b'c' is unknown")]
    assert (member.coordinate("n1"), member.coordinate("n2")) == (Coordinate(), None)


@pytest.mark.parametrize("far", [1e200, 1e308])
def test_a_coordinate_that_overflows_starts_again_at_the_origin(far) -> None:
    member = serf()
    member.ping_acked("n2", 0.1, Coordinate((far,) * 8).emit())
    assert (member.coordinate("n1"), member.counters()["coordinate_resets"]) == (Coordinate(), 1)
    member.ping_acked("n3", 0.1, Coordinate().emit())
    assert 0 < member.coordinate("n1").adjustment < 0.1
