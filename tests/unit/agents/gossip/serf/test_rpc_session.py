"""The effect of each RPC command on the member, and the responses that complete later."""

from __future__ import annotations

import random

import msgpack
import pytest

from podwire.agents.gossip.core import events
from podwire.agents.gossip.core.keyring import KeyRing
from podwire.agents.gossip.core.messages import Ack, Dead
from podwire.agents.gossip.core.serf.coordinates import Coordinate
from podwire.agents.gossip.core.serf.member import SerfMember
from podwire.agents.gossip.core.serf.messages import (
    WANTS_ACK,
    Join,
    KeyResponse,
    emit_serf,
    parse_serf,
)
from podwire.agents.gossip.core.serf.queries import node_filter, tag_filter
from podwire.agents.gossip.core.serf.rpc import MAX_STREAMS, RpcSession
from podwire.agents.gossip.core.streams import PushPull, emit_stream
from podwire.agents.gossip.core.tags import emit_tags, parse_tags
from tests.support.networks.gossip_values import (
    ALIVE,
    DEAD,
    LEFT,
    SUSPECT,
    deliver,
    events_of,
    packets_of,
    record,
)

OK = [""]


class Client:
    """A client of n1, whose peers are n2 and n3.  Members are shown 100 addresses higher."""

    def __init__(self, keys=None) -> None:
        self.member = SerfMember(
            "n1",
            1,
            rng=random.Random(0),
            now=0.0,
            meta=emit_tags({"role": "web"}),
            expected=[record(2), record(3, meta=b"\xff\x01")],
            keys=keys,
        )
        self.session = RpcSession(
            self.member, lambda member: member.ip + 100, lambda ip: ip - 100, {"os": "linux"}
        )
        assert self.call("handshake", Version=1) == OK

    def call(self, command: str, seq: int = 1, **arguments) -> list:
        data = msgpack.packb({"Command": command, "Seq": seq})
        if command not in ("members", "leave", "stats", "list-keys"):
            data += msgpack.packb(arguments)
        self.session.receive_data(data, now=1.0)
        return self.read()

    def read(self) -> list:
        """Return what was sent, with each header reduced to its error."""
        unpacker = msgpack.Unpacker()
        unpacker.feed(self.session.data_to_send())
        return [value["Error"] if "Seq" in value else value for value in unpacker]

    def at(self, now: float) -> list:
        self.session.handle_timer(now=now)
        return self.read()

    def notify(self, *happened) -> list:
        for event in happened:
            self.session.event(event)
        return self.read()


def test_a_member_s_row_has_its_shown_address_and_its_versions() -> None:
    _, body = Client().call("members")
    assert body["Members"][0] == {
        "Name": "n1",
        "Addr": bytes((0, 0, 0, 101)),
        "Port": 7946,
        "Tags": {"role": "web"},
        "Status": "alive",
        "ProtocolMin": 1,
        "ProtocolMax": 5,
        "ProtocolCur": 2,
        "DelegateMin": 2,
        "DelegateMax": 5,
        "DelegateCur": 5,
    }
    assert body["Members"][2]["Tags"] == {}


def test_stats_count_the_members_by_state() -> None:
    client = Client()
    deliver(client.member, Dead(1, "n2", "n3"))
    _, stats = client.call("stats")
    counts = [stats["serf"][name] for name in ("members", "failed", "left", "encrypted")]
    assert counts == ["3", "1", "0", "false"]
    assert (stats["runtime"], stats["tags"]) == ({"os": "linux"}, {"role": "web"})


def test_only_a_known_coordinate_is_ok() -> None:
    client = Client()
    own = {"Coord": Coordinate().fields(), "Ok": True}
    assert client.call("get-coordinate", Node="n1") == ["", own]
    assert client.call("get-coordinate", Node="n2") == ["", {"Coord": None, "Ok": False}]


def test_an_error_is_followed_by_an_empty_body_only_if_the_command_has_one() -> None:
    client = Client()
    assert client.call("join") == ["join: invalid request: 'Existing'", {}]
    assert client.call("event") == ["event: invalid request: 'Name'"]
    assert client.call("use-key", Key="*") == ["illegal base64 data", {}]
    assert client.call("handshake", Version=1) == ["Handshake already performed"]
    assert client.call("auth", AuthKey="any") == OK


def test_events_and_departures_reach_the_member() -> None:
    client = Client()
    assert client.call("event", Name="a", Payload="text") == OK
    assert client.call("event", Name="b", Payload=None, Coalesce=False) == OK
    assert events_of(client.member) == [
        events.UserEventReceived("a", b"text", 1, coalesce=True),
        events.UserEventReceived("b", b"", 2, coalesce=False),
    ]
    deliver(client.member, Dead(1, "n2", "n1"), Dead(1, "n3", "n1"))
    assert client.call("force-leave", Node="n2") == OK
    assert client.call("force-leave", Node="n3", Prune=True) == client.call("leave") == OK
    assert [member.state for member in client.member.members()] == [LEFT, LEFT]


def test_tags_are_added_and_deleted_up_to_512_bytes() -> None:
    client = Client()
    assert client.call("tags", Tags={"a": "1"}) == client.call("tags", DeleteTags=["role"]) == OK
    assert parse_tags(client.member.own.meta) == {"a": "1"}
    room = 512 - len(emit_tags({"a": "x" * 300})) + 300
    assert client.call("tags", Tags={"a": "x" * room}) == OK
    error = "Encoded length of tags exceeds limit of 512 bytes"
    assert client.call("tags", Tags={"a": "x" * (room + 1)}) == [error]


def test_a_join_is_answered_when_all_exchanges_have_ended_or_after_ten_seconds() -> None:
    client = Client()
    assert client.call("join", Existing=["0.0.0.105", "0.0.0.106:9"]) == []
    first, second = events_of(client.member)
    assert (first[1:], second[1:]) == ((5, 7946), (6, 9))
    first.exchange.receive_data(emit_stream(PushPull(())), now=1.0)
    assert (client.at(10.9), client.at(11.0), client.at(12.0)) == ([], ["", {"Num": 1}], [])

    client.call("join", Existing=["0.0.0.105"])
    events_of(client.member)[0].exchange.receive_data(b"", now=1.0)
    assert client.at(1.0) == ["Failed to join: no response", {"Num": 0}]


def test_a_query_carries_its_options_and_streams_responses_until_its_timeout() -> None:
    client = Client()
    options = {"FilterNodes": ["n2"], "FilterTags": {"role": "db"}, "RequestAck": True}
    assert client.call("query", Name="load", RelayFactor=2, Timeout=2 * 10**9, **options) == OK
    client.member.send(2, 7946, Ack(0))
    [(_, [_, broadcast])] = packets_of(client.member)
    query = parse_serf(broadcast.payload)
    assert query.filters == (tag_filter("role", "db"), node_filter(["n2"]))
    assert (query.flags, query.relay_factor, query.timeout_ns) == (WANTS_ACK, 2, 2 * 10**9)

    key = (query.time, query.ident)
    response = events.QueryResponded(key, "n2", b"0.5", is_ack=False)
    assert client.notify(response._replace(payload=b"", is_ack=True), response)[1::2] == [
        {"Type": "ack", "From": "n2", "Payload": b""},
        {"Type": "response", "From": "n2", "Payload": b"0.5"},
    ]
    done = ["", {"Type": "done", "From": "", "Payload": b""}]
    assert (client.at(2.9), client.at(3.0), client.notify(response)) == ([], done, [])


def test_a_query_without_options_has_no_relays_and_the_default_timeout() -> None:
    client = Client()
    client.call("query", Name="load")
    client.member.send(2, 7946, Ack(0))
    [(_, [_, broadcast])] = packets_of(client.member)
    query = parse_serf(broadcast.payload)
    assert (query.filters, query.flags, query.relay_factor) == ((), 0, 0)
    assert query.timeout_ns == 3_200_000_000


@pytest.mark.parametrize(
    ("payloads", "due_at", "error", "messages"),
    [
        ([emit_serf(KeyResponse(True, keys=("a",)))] * 2, 1.0, "", {}),
        ([emit_serf(KeyResponse(True, keys=("a",)))], 4.2, "2/3 nodes reported success", {}),
        (
            [emit_serf(Join(1, "n2")), b""],
            1.0,
            "2/3 nodes reported failure",
            {"n2": "Invalid key query response type", "n3": "empty message"},
        ),
    ],
    ids=["all", "one is silent", "invalid responses"],
)
def test_a_key_query_ends_with_the_last_response_or_its_timeout(
    payloads, due_at, error, messages
) -> None:
    client = Client(KeyRing([bytes(16)], bytes))
    assert client.call("list-keys") == []
    [own_response] = events_of(client.member)
    for sender, payload in zip(("n2", "n3"), payloads, strict=False):
        client.notify(own_response._replace(sender=sender, payload=payload))
    assert client.at(due_at - 0.01) == []
    client.notify(own_response)
    keys = {"A" * 22 + "==": 1} | ({} if messages else {"a": len(payloads)})
    counts = {"NumNodes": 3, "NumErr": len(messages), "NumResp": 1 + len(payloads)}
    assert client.at(due_at) == [error, {"Messages": messages, "Keys": keys, **counts}]
    assert client.at(9.0) == []


@pytest.mark.parametrize(
    ("command", "what"), [("stream", "streams"), ("query", "queries"), ("use-key", "queries")]
)
def test_a_connection_has_a_limit_of_streams_and_queries(command, what) -> None:
    client = Client()
    replies = [client.call(command, seq, Type="*", Name="load") for seq in range(MAX_STREAMS + 1)]
    assert replies[-2] in (OK, [])
    assert replies[-1][0] == f"more than 64 concurrent {what}"


def test_a_stream_shows_no_suspicions_and_no_refutations() -> None:
    client = Client()
    client.call("stream", Type="*")
    changes = [
        (None, ALIVE, "member-join"),
        (ALIVE, ALIVE, "member-update"),
        (ALIVE, SUSPECT, None),
        (SUSPECT, ALIVE, None),
        (SUSPECT, DEAD, "member-failed"),
        (DEAD, LEFT, "member-leave"),
    ]
    for before, state, kind in changes:
        bodies = client.notify(events.MemberChanged(record(2, state), before))[1::2]
        assert [body["Event"] for body in bodies] == ([kind] if kind else [])
    assert client.notify(events.MemberForgotten(record(2, LEFT)))[1]["Event"] == "member-reap"


def test_stop_ends_only_the_stream_or_the_monitor_with_that_number() -> None:
    client = Client()
    assert client.call("monitor", 5, LogLevel="loud") == ["Unknown log level: LOUD"]
    assert client.call("monitor", 5) == client.call("stream", 6, Type="user") == OK
    assert client.call("monitor", 7) == ["Monitor already exists"]
    assert client.call("stream", 6, Type="user") == ["Stream with given sequence exists"]
    assert client.call("stream", 7, Type="user,other") == ["Invalid event filter"]
    for stopped, lines in ((6, [{"Log": "INFO"}]), (5, [])):
        assert client.call("stop", Stop=stopped) == OK
        for level in ("DEBUG", "INFO"):
            client.session.log(level, level)
        assert client.notify(events.UserEventReceived("a", b""))[1::2] == lines
