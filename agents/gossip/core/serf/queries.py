"""serf's queries: requests to all members, with responses sent only to the origin.

A member handles serf's internal queries, whose names begin with ``_serf_``: ping, name conflict
resolution and key management.  With a relay factor a response is also sent through other members,
in case the direct path loses it; the origin counts each once.  Source: hashicorp/serf,
serf/query.go and internal_query.go.
"""

from __future__ import annotations

import base64
import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, Protocol

from podwire.agents.gossip.core.errors import GossipMessageError
from podwire.agents.gossip.core.events import KeysChanged, QueryReceived, QueryResponded
from podwire.agents.gossip.core.msgpack_fields import pack, unpack
from podwire.agents.gossip.core.serf.clock import LamportClock
from podwire.agents.gossip.core.serf.messages import (
    ACK,
    MAX_QUERY,
    NO_BROADCAST,
    WANTS_ACK,
    KeyRequest,
    KeyResponse,
    Known,
    Query,
    QueryResponse,
    Relay,
    emit_serf,
    parse_serf,
)
from podwire.agents.gossip.core.streams import MemberState
from podwire.agents.gossip.core.tags import shown_tags
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.regexp import compile_regexp

if TYPE_CHECKING:
    import random
    from collections import deque
    from collections.abc import Iterable

    from podwire.agents.gossip.core.events import Event
    from podwire.agents.gossip.core.keyring import KeyRing
    from podwire.agents.gossip.core.streams import MemberRecord

# Queries that are remembered, so that each is handled once; serf's buffer has as many.
REMEMBERED: Final = 512
# serf's QueryTimeoutMult: gossip intervals that answers may take, for each digit of the members.
TIMEOUT_ROUNDS: Final = 16
# The first octets of a query's filters.
_NODES, _TAG = 0, 1
# Names of queries between serf's agents begin so.
INTERNAL: Final = "_serf_"
PING: Final = "_serf_ping"
CONFLICT: Final = "_serf_conflict"
LIST_KEYS: Final = "_serf_list-keys"
# Queries that change keys.
KEY_CHANGES: Final = ("_serf_install-key", "_serf_use-key", "_serf_remove-key")
_NO_KEYS: Final = "No keyring to modify (encryption not enabled)"
_EMPTY: Final = "Keyring is empty (encryption not enabled)"


class QueryMember(Protocol):
    """What a member must do for its queries."""

    @property
    def own(self) -> MemberRecord: ...

    def member(self, name: str) -> MemberRecord | None: ...

    def members(self) -> list[MemberRecord]: ...

    def choose(self, count: int, *, besides: str = "") -> list[MemberRecord]: ...

    def unicast(self, ip: int, port: int, payload: bytes) -> None: ...

    def send_to_all_nodes(self, payload: bytes) -> None: ...

    def broadcast(self, payload: bytes) -> None: ...


@dataclass(slots=True)
class _Received:
    """A received query, and whether this member has responded."""

    query: Query
    until: float
    is_answered: bool = False


@dataclass(slots=True)
class _Own:
    """The members that have acknowledged, and responded to, a query of this member."""

    acks: set[str] = field(default_factory=set)
    answers: set[str] = field(default_factory=set)


class Queries:
    """The queries of one member, and those it has heard of."""

    def __init__(
        self,
        member: QueryMember,
        *,
        rng: random.Random,
        events: deque[Event],
        keys: KeyRing | None,
        gossip_interval_s: float,
    ) -> None:
        self.clock = LamportClock()
        self._member = member
        self._rng = rng
        self._events = events
        self._keys = keys
        self._gossip_interval_s = gossip_interval_s
        self._received: dict[tuple[int, int], _Received] = {}
        self._own: dict[tuple[int, int], _Own] = {}

    # -- asking ------------------------------------------------------------------------------------

    def send(
        self,
        name: str,
        payload: bytes,
        now: float,
        *,
        filters: tuple[bytes, ...],
        wants_ack: bool,
        relay_factor: int,
        timeout_s: float,
    ) -> tuple[tuple[int, int], float]:
        """See ``SerfMember.send_query``."""
        if not timeout_s:
            rounds = TIMEOUT_ROUNDS * math.ceil(math.log10(len(self._member.members()) + 1))
            timeout_s = self._gossip_interval_s * rounds
        own, key = self._member.own, (self.clock.next(), self._rng.getrandbits(32))
        flags, timeout_ns = WANTS_ACK if wants_ack else 0, int(timeout_s * 1e9)
        query = Query(
            *key,
            own.ip,
            own.port,
            own.name,
            filters,
            flags,
            relay_factor,
            timeout_ns,
            name,
            payload,
        )
        data = emit_serf(query)
        if len(data) > MAX_QUERY:
            raise UsageError(f"query exceeds limit of {MAX_QUERY} bytes ({len(data)})")
        self._own[key] = _Own()
        while len(self._own) > REMEMBERED:
            del self._own[next(iter(self._own))]
        self.received(query, data, now)
        self._member.send_to_all_nodes(data)
        return key, timeout_s

    def answered(self, response: QueryResponse) -> None:
        """Report an ack or a response to a query of this member, unless it is a duplicate."""
        key = (response.time, response.ident)
        own, is_ack = self._own.get(key), bool(response.flags & ACK)
        if own is None:
            return
        heard = own.acks if is_ack else own.answers
        if response.sender not in heard:
            heard.add(response.sender)
            self._events.append(QueryResponded(key, response.sender, response.payload, is_ack))

    # -- answering ---------------------------------------------------------------------------------

    def received(self, query: Query, payload: bytes, now: float) -> None:
        """Rebroadcast a new query, and handle it if its filters select this member."""
        self.clock.witness(query.time)
        key = (query.time, query.ident)
        if key in self._received or query.time + REMEMBERED < self.clock.time:
            return
        self._received[key] = _Received(query, now + query.timeout_ns / 1e9)
        if len(self._received) > REMEMBERED:
            del self._received[next(iter(self._received))]
        if not query.flags & NO_BROADCAST:
            self._member.broadcast(payload)
        if not self._is_addressed(query.filters):
            return
        if query.flags & WANTS_ACK:
            self._respond(query, QueryResponse(*key, self._member.own.name, ACK))
        if not query.name.startswith(INTERNAL):
            self._events.append(QueryReceived(key, query.name, query.payload))
            return
        answer = self._answer_serf(query)
        if answer is not None:
            self._respond(query, QueryResponse(*key, self._member.own.name, 0, answer))

    def answer(self, ident: int, payload: bytes, now: float) -> None:
        """See ``SerfMember.respond_to_query``."""
        received = next((r for key, r in self._received.items() if key[1] == ident), None)
        if received is None:
            raise UsageError("No pending queries matching ID")
        if received.is_answered:
            raise UsageError("response already sent")
        if now > received.until:
            raise UsageError("response is past the deadline")
        query, own = received.query, self._member.own
        response = QueryResponse(query.time, query.ident, own.name, 0, payload)
        if len(emit_serf(response)) > MAX_QUERY:
            raise UsageError(f"response exceeds limit of {MAX_QUERY} bytes")
        received.is_answered = True
        self._respond(query, response)

    def _respond(self, query: Query, response: QueryResponse) -> None:
        if (query.time, query.ident) in self._own:
            self.answered(response)
            return
        data = emit_serf(response)
        self._member.unicast(query.ip, query.port, data)
        if not 0 < query.relay_factor < len(self._member.members()):
            return
        relay = emit_serf(Relay(query.ip, query.port, query.source, data))
        for helper in self._member.choose(query.relay_factor, besides=query.source):
            self._member.unicast(helper.ip, helper.port, relay)

    def _answer_serf(self, query: Query) -> bytes | None:
        if query.name == CONFLICT:
            name = query.payload.decode("utf-8", "replace")
            if name == self._member.own.name:
                return None
            known = self._member.member(name)
            return emit_serf(Known() if known is None else Known(name, known.ip, known.port))
        if query.name == LIST_KEYS:
            if self._keys is None:
                return emit_serf(KeyResponse(False, _EMPTY))
            keys = tuple(base64.b64encode(key).decode() for key in self._keys.keys)
            return emit_serf(KeyResponse(True, "", keys, keys[0]))
        if query.name in KEY_CHANGES:
            return emit_serf(self._change_keys(query))
        return None

    def _change_keys(self, query: Query) -> KeyResponse:
        if self._keys is None:
            return KeyResponse(False, _NO_KEYS)
        try:
            request = parse_serf(query.payload)
            if not isinstance(request, KeyRequest):
                return KeyResponse(False, "not a key request")
            changes = (self._keys.install, self._keys.use, self._keys.remove)
            changes[KEY_CHANGES.index(query.name)](request.key)
        except (GossipMessageError, UsageError) as error:
            return KeyResponse(False, str(error))
        self._events.append(KeysChanged(self._keys.keys))
        return KeyResponse(True)

    def _is_addressed(self, filters: Iterable[bytes]) -> bool:
        """True if all filters let this member answer."""
        own = self._member.own
        tags = shown_tags(own.meta)
        for each in filters:
            try:
                value = unpack(each[1:])
                if each[:1] == bytes((_NODES,)):
                    passes = own.name.encode() in value
                else:
                    tag, expression = (str(value[key], "utf-8") for key in (b"Tag", b"Expr"))
                    passes = each[:1] == bytes((_TAG,)) and _matches(expression, tags.get(tag, ""))
            except GossipMessageError, KeyError, TypeError, ValueError:
                return False
            if not passes:
                return False
        return True


class NameVote:
    """Which of two members with one name keeps it: the one that most others know."""

    def __init__(self, key: tuple[int, int], own: MemberRecord) -> None:
        self._key = key
        self._address = (own.ip, own.port)
        self.answers = 0
        self.matching = 0

    def receive(self, event: Event) -> None:
        """Count a response to the conflict query."""
        if not isinstance(event, QueryResponded) or event.key != self._key or event.is_ack:
            return
        try:
            known = parse_serf(event.payload)
        except GossipMessageError:
            return
        self.answers += 1
        if isinstance(known, Known):
            self.matching += (known.ip, known.port) == self._address

    @property
    def is_lost(self) -> bool:
        """True if this member has lost its name to the other; without any response it keeps it."""
        return self.answers > 0 and self.matching <= self.answers // 2


def node_filter(names: list[str]) -> bytes:
    """A query's filter for members by name."""
    return bytes((_NODES,)) + pack(names)


def tag_filter(tag: str, expression: str) -> bytes:
    """A query's filter for members whose tag matches a regular expression."""
    return bytes((_TAG,)) + pack({"Tag": tag, "Expr": expression})


def live_members(members: Iterable[MemberRecord]) -> list[MemberRecord]:
    """Return the members that have neither failed nor left."""
    return [m for m in members if m.state in (MemberState.ALIVE, MemberState.SUSPECT)]


def _matches(expression: str, value: str) -> bool:
    try:
        return compile_regexp(expression).matches(value)
    except UsageError:
        return False
