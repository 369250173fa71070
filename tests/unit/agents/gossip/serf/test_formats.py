"""serf's messages, its part of the state, and its log lines."""

from __future__ import annotations

import pytest

from podwire.agents.gossip.core import events
from podwire.agents.gossip.core.errors import GossipMessageError
from podwire.agents.gossip.core.msgpack_fields import pack
from podwire.agents.gossip.core.serf.log import log_line
from podwire.agents.gossip.core.serf.messages import (
    KeyResponse,
    Relay,
    SerfState,
    UserEvent,
    emit_serf,
    emit_state,
    parse_serf,
    parse_state,
)
from tests.support.networks.gossip_values import ALIVE, DEAD, LEFT, SUSPECT, record

STATE, KEY_RESPONSE, RELAY = b"\2", b"\10", b"\11"


def test_a_state_round_trips() -> None:
    recent = (UserEvent(3, "a", b"1"), UserEvent(3, "b"), UserEvent(4, "c"))
    state = SerfState(5, {"n1": 2}, ("n2",), 6, recent, 7)
    assert parse_state(emit_state(state)) == state


def test_absent_fields_and_the_free_places_of_serf_s_ring_are_empty() -> None:
    assert parse_state(STATE + pack({})) == SerfState(0, {}, (), 0, (), 0)
    ring = [None, {"LTime": 2, "Events": None}, {"Events": [{"Name": "a"}]}]
    assert parse_state(STATE + pack({"Events": ring})).events == (UserEvent(0, "a"),)
    assert parse_serf(KEY_RESPONSE + pack({"Keys": None})) == KeyResponse(False)


@pytest.mark.parametrize(
    ("value", "reason"),
    [
        ([], "the state is not a map"),
        ({"StatusLTimes": [1]}, "StatusLTimes is not a map"),
        ({"LeftMembers": "n2"}, "is not a list of strings"),
        ({"LeftMembers": {"n2": 1}}, "is not a list of strings"),
        ({"LeftMembers": ["n2", 3]}, "is not a list of strings"),
        ({"Events": [1]}, "Events has an item that is not a map"),
        ({"Events": [{"Events": 5}]}, "the events of one time are not a list"),
    ],
)
def test_an_invalid_state_is_rejected_with_the_reason(value, reason) -> None:
    with pytest.raises(GossipMessageError, match=reason):
        parse_state(STATE + pack(value))


def test_a_relayed_message_follows_the_map_of_its_destination() -> None:
    where = {"IP": b"\x0a\0\0\2", "Port": 7946, "Zone": ""}
    data = RELAY + pack({"DestAddr": where, "DestName": "n2"}) + b"response"
    relay = Relay(0x0A000002, 7946, "n2", b"response")
    assert (emit_serf(relay), parse_serf(data)) == (data, relay)


@pytest.mark.parametrize("data", [b"", b"\xc1", pack([]), pack({})])
def test_an_invalid_relay_header_is_rejected(data) -> None:
    with pytest.raises(GossipMessageError, match=r"Relay: \w"):
        parse_serf(RELAY + data)


def changed(before, state) -> events.MemberChanged:
    return events.MemberChanged(record(2, state), before)


LINES = [
    (changed(None, ALIVE), "INFO serf: EventMemberJoin: n2 0.0.0.102"),
    (changed(DEAD, ALIVE), "INFO serf: EventMemberJoin: n2 0.0.0.102"),
    (changed(ALIVE, ALIVE), "INFO serf: EventMemberUpdate: n2"),
    (changed(ALIVE, SUSPECT), "INFO memberlist: Suspect n2 has failed, no acks received"),
    (changed(SUSPECT, DEAD), "INFO serf: EventMemberFailed: n2 0.0.0.102"),
    (changed(ALIVE, LEFT), "INFO serf: EventMemberLeave: n2 0.0.0.102"),
    (changed(SUSPECT, ALIVE), ""),
    (events.MemberForgotten(record(2)), "INFO serf: EventMemberReap: n2"),
    (
        events.NameTaken("n2", 2, 7, (3, 8)),
        "WARN serf: Name conflict for 'n2' both 0.0.0.2:7 and 0.0.0.3:8 are claiming",
    ),
    (events.MessageRejected(2, 7, "bad"), "ERR memberlist: bad from=0.0.0.2:7"),
    (events.UserEventReceived("go", b""), "INFO agent: Received event: user-event: go"),
    (events.QueryReceived((1, 2), "load", b""), "INFO agent: Received event: query: load"),
    (events.KeysChanged((b"a", b"b")), "INFO serf: the keyring now has 2 keys"),
    (events.Refuted("n2"), "WARN memberlist: Refuting a suspect message (from: n2)"),
    (
        events.PathChanged("n2", "n3"),
        "WARN memberlist: Was able to reach n2 through n3 but not directly, "
        "network may be misconfigured",
    ),
    (events.PathChanged("n2", ""), ""),
]


def test_events_are_logged_as_a_serf_agent_does() -> None:
    for event, expected in LINES:
        line = log_line(event, lambda member: member.ip + 100)
        assert " ".join(line or ()) == expected
