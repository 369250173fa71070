"""serf's queries: who answers, how responses travel, and the internal queries."""

from __future__ import annotations

import base64
import random
from collections import deque

import pytest

from podwire.agents.gossip.core.events import KeysChanged, QueryReceived, QueryResponded, Refuted
from podwire.agents.gossip.core.keyring import KeyRing
from podwire.agents.gossip.core.membership import PORT
from podwire.agents.gossip.core.serf.messages import (
    ACK,
    NO_BROADCAST,
    WANTS_ACK,
    Join,
    KeyRequest,
    KeyResponse,
    Known,
    Query,
    QueryResponse,
    Relay,
    emit_serf,
    parse_serf,
)
from podwire.agents.gossip.core.serf.queries import (
    NameVote,
    Queries,
    live_members,
    node_filter,
    tag_filter,
)
from podwire.agents.gossip.core.streams import MemberState
from podwire.agents.gossip.core.tags import emit_tags
from podwire.emulator.base.errors import UsageError
from tests.support.networks.gossip_values import drain, record

OLD_KEY, NEW_KEY = b"o" * 16, b"n" * 16
# From n2, with a timeout of 2 s.
QUERY = Query(5, 77, 2, PORT, "n2", (), 0, 0, 2 * 10**9, "load", b"?")


class Member:
    """The member n1, as far as its queries need it."""

    def __init__(self, size: int = 4, keys=None) -> None:
        self.own = record(1, meta=emit_tags({"role": "web"}))
        self.records = [self.own, *map(record, range(2, size + 1))]
        self.sent, self.broadcasts, self.events = [], [], deque()
        self.queries = Queries(
            self, rng=random.Random(0), events=self.events, keys=keys, gossip_interval_s=0.25
        )

    def member(self, name):
        return {other.name: other for other in self.records}.get(name)

    def members(self):
        return self.records

    def choose(self, count, *, besides=""):
        return [other for other in self.records[1:] if other.name != besides][:count]

    def unicast(self, ip, port, payload) -> None:
        self.sent.append((ip, parse_serf(payload)))

    def send_to_all_nodes(self, payload) -> None:
        """The members form a full mesh."""

    def broadcast(self, payload) -> None:
        self.broadcasts.append(parse_serf(payload))

    def receive(self, **fields) -> None:
        query = QUERY._replace(**fields)
        self.queries.received(query, emit_serf(query), 10.0)

    def ask(self, payload=b"", *, wants_ack=False, timeout_s=0.0):
        return self.queries.send(
            "load",
            payload,
            0.0,
            filters=(),
            wants_ack=wants_ack,
            relay_factor=0,
            timeout_s=timeout_s,
        )

    def internal(self, name: str, payload: bytes = b"") -> list:
        """Return the responses to an internal query."""
        self.receive(name=f"_serf_{name}", payload=payload, time=self.queries.clock.time)
        return [parse_serf(response.payload) for _, response in drain(self.sent)]


def test_a_query_is_delivered_and_passed_on_once() -> None:
    member = Member()
    member.receive()
    member.receive()
    member.receive(ident=78, flags=NO_BROADCAST)
    assert list(member.events) == [QueryReceived((5, ident), "load", b"?") for ident in (77, 78)]
    assert (member.broadcasts, member.sent, member.queries.clock.time) == ([QUERY], [], 6)


def test_a_query_from_more_than_512_ticks_ago_is_ignored() -> None:
    member = Member()
    for time in (1000, 488, 489):
        member.receive(time=time)
    assert [query.time for query in member.broadcasts] == [1000, 489]


def test_only_the_last_512_queries_are_remembered() -> None:
    member = Member()
    keys = [member.ask()[0] for _ in range(513)]
    member.events.clear()
    with pytest.raises(UsageError, match="No pending queries matching ID"):
        member.queries.answer(keys[0][1], b"", 0.0)
    member.queries.answered(QueryResponse(*keys[0], "n2"))
    member.queries.answer(keys[1][1], b"", 0.0)
    assert list(member.events) == [QueryResponded(keys[1], "n1", b"", is_ack=False)]


@pytest.mark.parametrize(
    ("filters", "is_addressed"),
    [
        ((node_filter(["n1", "n3"]), tag_filter("role", "^w")), True),
        ((tag_filter("zone", "^$"),), True),
        ((node_filter(["n3"]),), False),
        ((node_filter(["n1"]), tag_filter("role", "db")), False),
        ((tag_filter("role", "("),), False),
        ((b"\2" + tag_filter("role", "web")[1:],), False),
        ((b"\1\x80",), False),
    ],
)
def test_a_query_is_passed_on_by_all_but_answered_only_if_every_filter_matches(
    filters, is_addressed
) -> None:
    member = Member()
    member.receive(filters=filters, flags=WANTS_ACK)
    assert member.sent == ([(2, QueryResponse(5, 77, "n1", ACK))] if is_addressed else [])
    assert (len(member.events), len(member.broadcasts)) == (int(is_addressed), 1)


def test_a_query_gets_one_response_up_to_its_deadline() -> None:
    member = Member()
    member.receive()
    with pytest.raises(UsageError, match="response is past the deadline"):
        member.queries.answer(77, b"0.5", 12.01)
    member.queries.answer(77, b"0.5", 12.0)
    with pytest.raises(UsageError, match="response already sent"):
        member.queries.answer(77, b"0.5", 12.0)
    assert member.sent == [(2, QueryResponse(5, 77, "n1", 0, b"0.5"))]


def test_queries_and_responses_have_at_most_1024_bytes() -> None:
    member = Member()
    member.receive()
    room = 1024 - len(emit_serf(QueryResponse(5, 77, "n1", 0, bytes(300)))) + 300
    with pytest.raises(UsageError, match="response exceeds limit of 1024 bytes"):
        member.queries.answer(77, bytes(room + 1), 10.0)
    member.queries.answer(77, bytes(room), 10.0)

    member.ask(bytes(300))
    room = 1024 - len(emit_serf(member.broadcasts[-1])) + 300
    member.ask(bytes(room))
    with pytest.raises(UsageError, match=r"query exceeds limit of 1024 bytes \(1025\)"):
        member.ask(bytes(room + 1))


@pytest.mark.parametrize(("factor", "helpers"), [(0, []), (1, [3]), (3, [3, 4]), (4, [])])
def test_a_response_is_also_relayed_if_there_are_enough_members(factor, helpers) -> None:
    member = Member()
    member.receive(relay_factor=factor, flags=WANTS_ACK)
    ack = QueryResponse(5, 77, "n1", ACK)
    relay = Relay(2, PORT, "n2", emit_serf(ack))
    assert member.sent == [(2, ack)] + [(helper, relay) for helper in helpers]


@pytest.mark.parametrize(("size", "given_s", "timeout_s"), [(9, 0, 4), (10, 0, 8), (10, 1.5, 1.5)])
def test_the_default_timeout_is_16_gossip_rounds_for_each_digit(size, given_s, timeout_s) -> None:
    member = Member(size)
    key, seconds = member.ask(timeout_s=given_s)
    sent = Query(*key, 1, PORT, "n1", (), 0, 0, timeout_s * 10**9, "load")
    assert (seconds, member.broadcasts) == (timeout_s, [sent])


def test_the_origin_counts_one_ack_and_one_response_from_each_member() -> None:
    member = Member()
    key, _ = member.ask(wants_ack=True)
    for response in [QueryResponse(*key, "n2", ACK), QueryResponse(*key, "n2", 0, b"0.5")] * 2:
        member.queries.answered(response)
    assert list(member.events) == [
        QueryResponded(key, "n1", b"", is_ack=True),
        QueryReceived(key, "load", b""),
        QueryResponded(key, "n2", b"", is_ack=True),
        QueryResponded(key, "n2", b"0.5", is_ack=False),
    ]
    assert member.sent == []


def test_a_name_conflict_is_answered_by_all_but_the_members_with_that_name() -> None:
    member = Member()
    assert member.internal("conflict", b"n3") == [Known("n3", 3, PORT)]
    assert member.internal("conflict", b"stranger") == [Known()]
    assert member.internal("conflict", b"n1") == member.internal("ping") == []
    assert not member.events


def test_keys_are_installed_used_listed_and_removed() -> None:
    member, seen = Member(keys=KeyRing([OLD_KEY], bytes)), []
    old, new = (base64.b64encode(key).decode() for key in (OLD_KEY, NEW_KEY))
    for name, key in (("install-key", NEW_KEY), ("use-key", NEW_KEY), ("remove-key", OLD_KEY)):
        assert member.internal(name, emit_serf(KeyRequest(key))) == [KeyResponse(True)]
        seen += member.internal("list-keys")
    assert [response[2:] for response in seen] == [
        ((old, new), old),
        ((new, old), new),
        ((new,), new),
    ]
    assert list(member.events) == [
        KeysChanged((OLD_KEY, NEW_KEY)),
        KeysChanged((NEW_KEY, OLD_KEY)),
        KeysChanged((NEW_KEY,)),
    ]


@pytest.mark.parametrize(
    ("keys", "name", "request_", "message"),
    [
        ([], "list-keys", Join(1, ""), "Keyring is empty (encryption not enabled)"),
        ([], "use-key", KeyRequest(NEW_KEY), "No keyring to modify (encryption not enabled)"),
        ([OLD_KEY], "use-key", KeyRequest(NEW_KEY), "requested key is not in the keyring"),
        ([OLD_KEY], "use-key", Join(1, ""), "not a key request"),
    ],
)
def test_a_key_query_that_fails_gives_the_reason(keys, name, request_, message) -> None:
    member = Member(keys=KeyRing(keys, bytes) if keys else None)
    assert member.internal(name, emit_serf(request_)) == [KeyResponse(False, message)]
    assert not member.events


@pytest.mark.parametrize(
    ("votes_for", "is_lost"),
    [([], False), ([1], False), ([8], True), ([1, 8], True), ([1, 1, 8], False), ([1, 0], True)],
)
def test_a_member_keeps_its_name_only_with_a_majority_of_the_responses(votes_for, is_lost) -> None:
    vote, against = NameVote((5, 77), record(1)), emit_serf(Known())
    vote.receive(Refuted("n2"))
    vote.receive(QueryResponded((5, 78), "n2", against, is_ack=False))
    vote.receive(QueryResponded((5, 77), "n2", against, is_ack=True))
    vote.receive(QueryResponded((5, 77), "n2", b"", is_ack=False))
    for ip in votes_for:
        response = Known("n1", ip, PORT) if ip else Join(1, "n1")
        vote.receive(QueryResponded((5, 77), "n2", emit_serf(response), is_ack=False))
    assert (vote.answers, vote.is_lost) == (len(votes_for), is_lost)


def test_suspects_count_as_live() -> None:
    members = [record(2, state) for state in MemberState]
    assert live_members(members) == members[:2]
