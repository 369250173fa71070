"""serf's RPC: requests of its command line to an agent, msgpack maps over TCP.

A request is {Command, Seq} and, for most commands, a map of its arguments.  The response is {Seq,
Error} and for some a map.  ``stream`` and ``query`` keep sending with the Seq of their request.
Source: hashicorp/serf, cmd/serf/command/agent/ipc.go.
"""

from __future__ import annotations

import base64
import re
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, NamedTuple, cast

import msgpack

from podwire.agents.gossip.core.errors import GossipMessageError
from podwire.agents.gossip.core.events import (
    MemberChanged,
    MemberForgotten,
    QueryReceived,
    QueryResponded,
    UserEventReceived,
)
from podwire.agents.gossip.core.member import GONE
from podwire.agents.gossip.core.membership import PORT as GOSSIP_PORT
from podwire.agents.gossip.core.messages import MAX_META
from podwire.agents.gossip.core.msgpack_fields import describe_error
from podwire.agents.gossip.core.serf.messages import (
    KeyRequest,
    KeyResponse,
    emit_serf,
    parse_serf,
)
from podwire.agents.gossip.core.serf.queries import (
    INTERNAL,
    live_members,
    node_filter,
    tag_filter,
)
from podwire.agents.gossip.core.streams import MemberState
from podwire.agents.gossip.core.tags import (
    LINKS,
    NODE_TAGS,
    emit_tags,
    parse_tags,
    shown_tags,
    stored_name,
)
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.go.regexp import compile_regexp
from podwire.emulator.net.addr import parse_ip

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Mapping

    from podwire.agents.gossip.core.events import Event
    from podwire.agents.gossip.core.exchange import Exchange
    from podwire.agents.gossip.core.serf.member import SerfMember
    from podwire.agents.gossip.core.streams import MemberRecord

PORT: Final = 7373
VERSION: Final = 1
# Of one request: the longest has a query's payload.
MAX_REQUEST: Final = 1 << 16
# Streams and queries of one connection at a time.
MAX_STREAMS: Final = 64
JOIN_TIMEOUT_S: Final = 10.0
MEMBER_EVENTS: Final = {
    MemberState.ALIVE: "member-join",
    MemberState.DEAD: "member-failed",
    MemberState.LEFT: "member-leave",
}
_KINDS: Final = re.compile(r"\*|member-(join|leave|failed|update|reap)|user(:.+)?|query(:.+)?")
_VERSIONS: Final = (
    "ProtocolMin", "ProtocolMax", "ProtocolCur", "DelegateMin", "DelegateMax", "DelegateCur",
)  # fmt: skip
_WITHOUT_ARGUMENTS: Final = ("members", "leave", "stats", "list-keys")
_KEYS: Final = ("list-keys", "install-key", "use-key", "remove-key")
# Their answers have a map, and clients wait for it also after an error.
_WITH_BODY: Final = ("members", "members-filtered", "join", "stats", "get-coordinate", *_KEYS)
# From the least important on.
LEVELS: Final = ("TRACE", "DEBUG", "INFO", "WARN", "ERR")


class RpcError(PodwireError):
    """An error for a client; the messages are serf's."""


class _Join(NamedTuple):
    seq: int
    exchanges: tuple[Exchange, ...]
    until: float


@dataclass(slots=True)
class _KeyResponses:
    """The responses to a query about keys, which was sent to ``expected`` members."""

    seq: int
    until: float
    expected: int
    messages: dict[str, str] = field(default_factory=dict)
    keys: dict[str, int] = field(default_factory=dict)
    answers: int = 0

    def take(self, sender: str, payload: bytes) -> None:
        self.answers += 1
        try:
            response = parse_serf(payload)
        except GossipMessageError as error:
            response = KeyResponse(False, str(error))
        if not isinstance(response, KeyResponse) or not response.result:
            self.messages[sender] = getattr(response, "message", "Invalid key query response type")
        else:
            for key in response.keys:
                self.keys[key] = self.keys.get(key, 0) + 1

    @property
    def error(self) -> str:
        if self.messages:
            return f"{len(self.messages)}/{self.expected} nodes reported failure"
        if self.answers != self.expected:
            return f"{self.answers}/{self.expected} nodes reported success"
        return ""

    def body(self) -> dict[str, Any]:
        return {
            "Messages": self.messages,
            "Keys": self.keys,
            "NumNodes": self.expected,
            "NumErr": len(self.messages),
            "NumResp": self.answers,
        }


class RpcSession:
    """One client.

    ``address_of`` gives the address that a member is shown with, ``real`` that at which a member
    is to be joined.  ``runtime`` is what ``serf info`` reports about the process.
    """

    def __init__(
        self,
        member: SerfMember,
        address_of: Callable[[MemberRecord], int],
        real: Callable[[int], int],
        runtime: Mapping[str, str] | None = None,
    ) -> None:
        self._member = member
        self._real = real
        self._address_of = address_of
        self._unpacker = msgpack.Unpacker(raw=False, max_buffer_size=MAX_REQUEST)
        self._packer = msgpack.Packer()
        self._request: dict[str, Any] | None = None
        self._out = bytearray()
        self._handshake_done = False
        self._streams: dict[int, tuple[str, ...]] = {}
        self._runtime = {**(runtime or {})}
        # What happened before, for a monitor: levels and lines of the log.
        self.recent_lines: Iterable[tuple[str, str]] = ()
        # The Seq of a monitor, and the levels it wants.
        self._monitor: tuple[int, tuple[str, ...]] | None = None
        # By the key of their answers: the Seq and until when they may come.
        self._queries: dict[tuple[int, int], tuple[int, float]] = {}
        self._joins: list[_Join] = []
        self._keys: dict[tuple[int, int], _KeyResponses] = {}

    # -- the connection ----------------------------------------------------------------------------

    def receive_data(self, data: bytes, *, now: float) -> None:
        """Handle requests; raises GossipMessageError for data that is not a request."""
        try:
            self._unpacker.feed(data)
            for value in self._unpacker:
                if not isinstance(value, dict):
                    raise GossipMessageError(f"serf RPC: {value!r:.40} is not a map")
                self._take(value, now)
        except (ValueError, msgpack.UnpackException) as error:
            raise GossipMessageError(f"serf RPC: not msgpack: {describe_error(error)}") from None

    def data_to_send(self) -> bytes:
        """What to send now."""
        data, self._out = bytes(self._out), bytearray()
        return data

    def handle_timer(self, *, now: float) -> None:
        """End queries and joins whose time is up; call it also when an exchange has ended."""
        for key, (seq, until) in list(self._queries.items()):
            if until <= now:
                del self._queries[key]
                self._send(seq, {"Type": "done", "From": "", "Payload": b""})
        for key, pending in list(self._keys.items()):
            if pending.until <= now or pending.answers >= pending.expected:
                del self._keys[key]
                self._send(pending.seq, pending.body(), error=pending.error)
        for join in list(self._joins):
            if now >= join.until or all(exchange.is_done for exchange in join.exchanges):
                self._joins.remove(join)
                count = sum(exchange.is_answered for exchange in join.exchanges)
                error = "" if count else "Failed to join: no response"
                self._send(join.seq, {"Num": count}, error=error)

    # -- requests ----------------------------------------------------------------------------------

    def _take(self, value: dict[str, Any], now: float) -> None:
        if self._request is None:
            self._request = value
            if value.get("Command") not in _WITHOUT_ARGUMENTS:
                return
            value = {}
        request, self._request = self._request, None
        command, seq = request.get("Command"), request.get("Seq")
        if not isinstance(command, str) or not isinstance(seq, int):
            raise GossipMessageError(f"serf RPC: {request!r:.80} is not a request")
        try:
            answer = self._handle(command, seq, value, now)
        except (RpcError, UsageError) as error:
            self._send(seq, *({},) * (command in _WITH_BODY), error=str(error))
        except (AttributeError, KeyError, TypeError, ValueError) as error:
            reason = f"{command}: invalid request: {error}"
            self._send(seq, *({},) * (command in _WITH_BODY), error=reason)
        else:
            if answer is not None:
                self._send(seq, *answer)

    def _send(self, seq: int, *bodies: Mapping[str, Any], error: str = "") -> None:
        for value in ({"Seq": seq, "Error": error}, *bodies):
            self._out += cast("bytes", self._packer.pack(value))

    def _handle(
        self, command: str, seq: int, args: dict[str, Any], now: float
    ) -> tuple[Mapping[str, Any], ...] | None:
        """Return the maps that follow an answer; None if it is sent later or already was."""
        if command == "handshake":
            if self._handshake_done:
                raise RpcError("Handshake already performed")
            if args.get("Version") != VERSION:
                raise RpcError("Unsupported IPC version")
            self._handshake_done = True
            return ()
        if not self._handshake_done:
            raise RpcError("Handshake required")
        member = self._member
        match command:
            case "auth":
                return ()
            case "members" | "members-filtered":
                return ({"Members": self._members(args)},)
            case "event":
                coalesce = bool(args.get("Coalesce", True))
                member.send_event(args["Name"], _octets(args.get("Payload")), coalesce=coalesce)
                return ()
            case "tags":
                self._set_tags(args.get("Tags") or {}, args.get("DeleteTags") or ())
                return ()
            case "force-leave":
                member.force_leave(args["Node"], prune=bool(args.get("Prune")))
                return ()
            case "leave":
                member.leave(now=now)
                return ()
            case "join":
                self._join(seq, args, now)
                return None
            case "query":
                self._query(seq, args, now)
                return None
            case "respond":
                member.respond_to_query(args["ID"], _octets(args.get("Payload")), now=now)
                return ()
            case "stream":
                self._stream(seq, args["Type"])
                return ()
            case "monitor":
                level = str(args.get("LogLevel") or "INFO").upper()
                if level not in LEVELS:
                    raise RpcError(f"Unknown log level: {level}")
                if self._monitor is not None:
                    raise RpcError("Monitor already exists")
                self._monitor = (seq, LEVELS[LEVELS.index(level) :])
                self._send(seq)
                for line in self.recent_lines:
                    self.log(*line)
                return None
            case "stop":
                self._streams.pop(args["Stop"], None)
                if self._monitor is not None and self._monitor[0] == args["Stop"]:
                    self._monitor = None
                return ()
            case "stats":
                return (self._stats(),)
            case "get-coordinate":
                return (self._coordinate(args["Node"]),)
            case _ if command in _KEYS:
                self._query_keys(command, seq, args, now)
                return None
            case _:
                raise RpcError("Unsupported command")

    def _query_keys(self, command: str, seq: int, args: Mapping[str, Any], now: float) -> None:
        """Ask all members for their keys, or to change them."""
        try:
            key = base64.b64decode(args.get("Key") or "", validate=True)
        except ValueError:
            raise RpcError("illegal base64 data") from None
        if len(self._keys) >= MAX_STREAMS:
            raise RpcError(f"more than {MAX_STREAMS} concurrent queries")
        expected = len(live_members(self._member.members()))
        payload = emit_serf(KeyRequest(key))
        query_key, timeout_s = self._member.send_query(f"{INTERNAL}{command}", payload, now=now)
        self._keys[query_key] = _KeyResponses(seq, now + timeout_s, expected)

    def _set_tags(self, tags: Mapping[str, str], deleted: Collection[str]) -> None:
        tags = {stored_name(name): value for name, value in tags.items()}
        deleted = [stored_name(name) for name in deleted]
        for name in (*tags, *deleted):
            if name in NODE_TAGS:
                raise RpcError(f"tag {name} identifies this node's location and cannot be changed")
        old = parse_tags(self._member.own.meta)
        # The member adds as much of its link report as fits.
        kept = {name: value for name, value in old.items() if name not in (*deleted, LINKS)}
        meta = emit_tags({**kept, **tags})
        if len(meta) > MAX_META:
            raise RpcError(f"Encoded length of tags exceeds limit of {MAX_META} bytes")
        self._member.set_meta(meta)

    def _members(self, args: Mapping[str, Any]) -> list[dict[str, Any]]:
        rows = [self._row(record) for record in self._member.members()]
        wanted = {"Name": args.get("Name"), "Status": args.get("Status")}
        for key, expression in wanted.items():
            rows = [row for row in rows if not expression or _fits(expression, row[key])]
        for tag, expression in (args.get("Tags") or {}).items():
            rows = [row for row in rows if _fits(expression, row["Tags"].get(tag, ""))]
        return rows

    def _row(self, record: MemberRecord) -> dict[str, Any]:
        try:
            tags = shown_tags(record.meta)
        except GossipMessageError:
            tags = {}
        return {
            "Name": record.name,
            "Addr": self._address_of(record).to_bytes(4, "big"),
            "Port": record.port,
            "Tags": tags,
            "Status": self._member.status(record),
            **dict(zip(_VERSIONS, record.versions, strict=False)),
        }

    def _join(self, seq: int, args: Mapping[str, Any], now: float) -> None:
        exchanges = []
        for text in args["Existing"]:
            host, _, port = text.partition(":")
            exchanges.append(
                self._member.join(self._real(parse_ip(host)), int(port or GOSSIP_PORT), now=now)
            )
        self._joins.append(_Join(seq, tuple(exchanges), now + JOIN_TIMEOUT_S))

    def _query(self, seq: int, args: Mapping[str, Any], now: float) -> None:
        if len(self._queries) >= MAX_STREAMS:
            raise RpcError(f"more than {MAX_STREAMS} concurrent queries")
        tags = (args.get("FilterTags") or {}).items()
        filters = [tag_filter(tag, expression) for tag, expression in tags]
        if args.get("FilterNodes"):
            filters.append(node_filter(args["FilterNodes"]))
        key, timeout_s = self._member.send_query(
            args["Name"],
            _octets(args.get("Payload")),
            filters=tuple(filters),
            wants_ack=bool(args.get("RequestAck")),
            relay_factor=args.get("RelayFactor") or 0,
            timeout_s=(args.get("Timeout") or 0) / 1e9,
            now=now,
        )
        self._queries[key] = (seq, now + timeout_s)
        # Answers follow this one.
        self._send(seq)

    def _stream(self, seq: int, kinds: str) -> None:
        if seq in self._streams:
            raise RpcError("Stream with given sequence exists")
        if len(self._streams) >= MAX_STREAMS:
            raise RpcError(f"more than {MAX_STREAMS} concurrent streams")
        wanted = tuple(kind.strip() for kind in kinds.split(","))
        if not all(_KINDS.fullmatch(kind) for kind in wanted):
            raise RpcError("Invalid event filter")
        self._streams[seq] = wanted

    def _stats(self) -> dict[str, dict[str, str]]:
        member = self._member
        states = [record.state for record in member.members()]
        return {
            "agent": {"name": member.own.name},
            "runtime": self._runtime,
            "serf": {
                "members": str(len(states)),
                "failed": str(states.count(MemberState.DEAD)),
                "left": str(states.count(MemberState.LEFT)),
                "health_score": str(member.health),
                "encrypted": str(member.is_encrypted).lower(),
                **{name: str(value) for name, value in member.counters().items()},
            },
            "tags": shown_tags(member.own.meta),
            "event_handlers": {},
        }

    def _coordinate(self, name: str) -> dict[str, Any]:
        found = self._member.coordinate(name)
        return {"Coord": None if found is None else found.fields(), "Ok": found is not None}

    # -- what happens ------------------------------------------------------------------------------

    def event(self, event: Event) -> None:
        """Send the client an event that it subscribed to."""
        match event:
            case MemberChanged(record, before):
                kind = MEMBER_EVENTS.get(record.state, "")
                if record.state is before:
                    kind = "member-update"
                if kind and (before is not MemberState.SUSPECT or record.state in GONE):
                    self._push(kind, {"Event": kind, "Members": [self._row(record)]})
            case UserEventReceived(name, payload, time, coalesce):
                value = {"Event": "user", "LTime": time, "Name": name, "Payload": payload}
                self._push(f"user:{name}", {**value, "Coalesce": coalesce})
            case QueryReceived((time, ident), name, payload):
                value = {"Event": "query", "ID": ident, "LTime": time, "Name": name}
                self._push(f"query:{name}", {**value, "Payload": payload})
            case MemberForgotten(record):
                self._push("member-reap", {"Event": "member-reap", "Members": [self._row(record)]})
            case QueryResponded(key, sender, payload) if key in self._keys:
                self._keys[key].take(sender, payload)
            case QueryResponded(key, sender, payload, is_ack) if key in self._queries:
                kind = "ack" if is_ack else "response"
                body = {"Type": kind, "From": sender, "Payload": payload}
                self._send(self._queries[key][0], body)
            case _:
                pass

    def log(self, level: str, line: str) -> None:
        """Send a log line to a client that monitors the agent."""
        if self._monitor is not None and level in self._monitor[1]:
            self._send(self._monitor[0], {"Log": line})

    def _push(self, kind: str, value: Mapping[str, Any]) -> None:
        for seq, wanted in self._streams.items():
            if {"*", kind, kind.partition(":")[0]} & {*wanted}:
                self._send(seq, value)


def _octets(value: Any) -> bytes:
    return value.encode() if isinstance(value, str) else bytes(value or b"")


def _fits(expression: str, text: str) -> bool:
    try:
        return compile_regexp(f"^{expression}$").matches(text)
    except UsageError as error:
        raise RpcError(f"Failed to compile regex: {error}") from None
