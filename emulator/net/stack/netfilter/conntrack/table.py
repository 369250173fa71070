"""Connection tracking: tuples, states and timeouts of one namespace.

Theory of operation (net/netfilter/nf_conntrack_core.c): every packet is looked up by its tuple.
A known tuple gives the connection and the direction; an unknown one creates an unconfirmed
connection that enters the table only when its first packet leaves the stack.  The reply tuple is
the inverse of the original one until NAT changes it; NAT needs no state beyond these two tuples.
An ICMP error belongs to the connection of the packet it quotes.

Packets without a connection are INVALID, or UNTRACKED if a rule of the raw table marks them.
IPv6's neighbor discovery is always UNTRACKED.  One table holds the connections of both IP versions.
"""

from __future__ import annotations

import enum
from itertools import islice
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.stack.ip.family import family_of
from podwire.emulator.net.stack.netfilter.conntrack import settings, tcp_window
from podwire.emulator.net.stack.netfilter.conntrack.connection import (
    ASSURED,
    CONFIRMED,
    DYING,
    SEEN_REPLY,
    STEADY,
    UNTRACKED,
    Connection,
    Tuple,
    icmp_type,
    is_icmp,
    is_icmp_error,
    is_sound,
    quoted_tuple,
    segment_end,
    tuple_of,
)
from podwire.emulator.net.stack.netfilter.conntrack.tcp_states import (
    ACK,
    RST,
    SEGMENT_KINDS,
    TRANSITIONS,
    Segment,
    TcpState,
    segment_kind,
)
from podwire.emulator.net.stack.packet import ICMP, ICMPV6, IPIP, TCP, UDP, Drop, DropReason
from podwire.emulator.net.steps import DropOrigin
from podwire.emulator.net.wire import icmpv6, tcp

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

    from podwire.emulator.net.stack.incidents import Incidents
    from podwire.emulator.net.stack.packet import Packet

# Other modules import Connection from here.
__all__ = ["Connection", "ConntrackStatistics", "ConntrackTable", "Event"]

# A full table looks for an entry to evict in 8 hash buckets (NF_CT_EVICTION_RANGE), and each entry
# is in two buckets.
EARLY_DROP_BUCKETS: Final = 16
# The most entries it looks at, however few buckets there are.
EARLY_DROP_RANGE: Final = 64
# Lookups ignore expired entries, so a sweep only frees memory; once a second is plenty.
SWEEP_INTERVAL_S: Final = 1.0
_ICMP_TIMEOUTS: Final = {ICMP: settings.ICMP_TIMEOUT, ICMPV6: settings.ICMPV6_TIMEOUT}
# For the path of every segment: a constant is faster to read than an enum's attribute.
_INVALID: Final = TcpState.INVALID
_IGNORE: Final = TcpState.IGNORE
_SYN_SENT: Final = TcpState.SYN_SENT
_ESTABLISHED: Final = TcpState.ESTABLISHED
_FIN_WAIT: Final = TcpState.FIN_WAIT
_ASSURING: Final = (TcpState.SYN_RECV, TcpState.ESTABLISHED)
_SYNACK: Final = Segment.SYNACK
_RST: Final = Segment.RST


class Event(enum.Enum):
    """What happened to an entry of the table."""

    NEW = enum.auto()
    UPDATE = enum.auto()
    DESTROY = enum.auto()


class ConntrackStatistics:
    """The counters of ``conntrack -S``; ``found`` counts the tuples that NAT found taken."""

    __slots__ = ("drop", "early_drop", "found", "insert_failed", "invalid")

    def __init__(self) -> None:
        self.found = 0
        self.invalid = 0
        self.insert_failed = 0
        self.drop = 0
        self.early_drop = 0


def _datagram_timeout(connection: Connection) -> str:
    """Return the name of the timeout of a connection that is not TCP."""
    if connection.proto == UDP:
        return settings.UDP_TIMEOUT
    if is_icmp(connection.proto, connection.original.src):
        return _ICMP_TIMEOUTS[connection.proto]
    return settings.GENERIC_TIMEOUT


def _check_window(
    connection: Connection, packet: Packet, reply: bool, kind: Segment, state: TcpState
) -> int:
    """Return the verdict of ``tcp_window`` on a segment that is valid in the connection's state."""
    client, server = connection.client, connection.server
    if client is None:
        return tcp_window.IN_WINDOW
    data, at = packet.data, packet.header_len
    if kind <= _SYNACK:
        if state == TcpState.SYN_SENT and kind == Segment.SYN and not reply:
            connection.client = tcp_window.Side(data, at)
            return tcp_window.IN_WINDOW
        if state != TcpState.SYN_SENT or kind == Segment.SYN:
            # A simultaneous open.
            connection.client = None
            return tcp_window.IN_WINDOW
        server = connection.server = tcp_window.Side(data, at)
        tcp_window.agree_on_scale(client, server)
    elif server is None or (
        # A RST may answer a SYN that was let through, or follow a FIN, with any number.
        kind == _RST and (connection.last_segment == Segment.SYN or state > TcpState.ESTABLISHED)
    ):
        return tcp_window.IN_WINDOW
    sender, receiver = (server, client) if reply else (client, server)
    if connection.offloaded:
        return tcp_window.check_offloaded(sender, receiver, data, at, connection.octets[reply])
    return tcp_window.check(sender, receiver, data, at)


class ConntrackTable:
    """All confirmed connections of a namespace, each under both of its tuples."""

    def __init__(
        self,
        clock: Callable[[], float],
        sysctl: Mapping[str, int],
        root_sysctl: Mapping[str, int],
    ) -> None:
        """``sysctl`` and ``root_sysctl`` have the settings that differ from the defaults."""
        self._clock = clock
        self._sysctl = sysctl
        self._root_sysctl = root_sysctl
        self._by_tuple: dict[tuple[int, int, int, int, int], tuple[Connection, bool]] = {}
        self._connections: dict[int, Connection] = {}
        self._next_ident = 1
        # The entries that a full table considers next for removal: a copy, renewed when it is used
        # up.
        self._removal_candidates: Iterator[Connection] = iter(())
        self._removal_credit = 0.0  # the fraction of an entry that ``_early_drop`` has left over
        self._sweep_at: float | None = None
        # The newest unconfirmed connection: an ICMP error or RST the stack sends in reply to its
        # first packet belongs to it (the kernel attaches the connection by nf_ct_attach).
        self._newest: Connection | None = None
        self.statistics = ConntrackStatistics()
        # None unless the node has an injected kernel bug.
        self.incidents: Incidents | None = None
        # The latest connection for which NAT found no free port, and when.
        self.without_port: tuple[Connection, float] | None = None
        # Those of ``conntrack -E``.
        self.listeners: list[Callable[[Event, Connection], None]] = []

    @property
    def limit(self) -> int:
        """The maximum number of entries; 0 for no limit."""
        return self._root_sysctl.get(settings.MAX, settings.DEFAULT_MAX)

    def timeout(self, name: str) -> float:
        """Return the value of a timeout's sysctl, in seconds."""
        return float(self._sysctl.get(name, settings.TIMEOUTS[name]))

    def notify(self, event: Event, connection: Connection) -> None:
        """Report an event to the listeners, if the connection is in the table."""
        if connection.ident in self._connections:
            for listener in self.listeners:
                listener(event, connection)

    def __len__(self) -> int:
        return len(self._connections)

    def __iter__(self) -> Iterator[Connection]:
        """Iterate over live connections, oldest first."""
        now = self._clock()
        return iter([c for c in self._connections.values() if c.expire_at > now])

    @property
    def next_ident(self) -> int:
        """The ``ident`` of the next connection; they increase."""
        return self._next_ident

    def newest(self, count: int) -> Iterator[Connection]:
        """Iterate over the latest connections, newest first; some may have just expired."""
        return islice(reversed(self._connections.values()), count)

    def lookup(self, key: Tuple) -> tuple[Connection, bool] | None:
        """Return the live connection that has this tuple and whether it is its reply direction."""
        found = self._by_tuple.get(key)
        if found is None:
            return None
        if found[0].expire_at <= self._clock():
            self.delete(found[0])
            return None
        return found

    def peek(self, key: Tuple) -> Connection | None:
        """Return the live connection that has this tuple; unlike ``lookup``, change nothing."""
        found = self._by_tuple.get(key)
        return None if found is None or found[0].expire_at <= self._clock() else found[0]

    def tuple_taken(self, reply: Tuple, connection: Connection) -> bool:
        """True if packets of this tuple would already belong to another connection."""
        found = self.lookup(reply)
        if found is None or found[0] is connection:
            return False
        self.statistics.found += 1
        return True

    # -- for the sandbox -------------------------------------------------------------------------

    def scratch_copy(self) -> ConntrackTable:
        """Return a table with copies of the entries that can affect a new connection.

        Those are the tunnels', and all entries of a full table.  Otherwise the copy has no limit.
        """
        is_full = 0 < self.limit <= len(self._connections)
        root_sysctl = self._root_sysctl if is_full else {settings.MAX: 0}
        other = ConntrackTable(self._clock, self._sysctl, root_sysctl)
        other._next_ident = self._next_ident
        for each in self._connections.values():
            key = each.original
            if is_full or key.proto == IPIP or (key.proto == UDP and key.sport == key.dport):
                copy = other._connections[each.ident] = Connection(key, ident=each.ident)
                copy.reply, copy.status, copy.mark = each.reply, each.status, each.mark
                copy.expire_at = each.expire_at
                other._by_tuple[copy.reply] = (copy, True)
                other._by_tuple[key] = (copy, False)
        return other

    def exchange(self, other: ConntrackTable) -> None:
        """Swap all state with another table; compiled rules refer to this object."""
        self._root_sysctl, other._root_sysctl = other._root_sysctl, self._root_sysctl
        self._by_tuple, other._by_tuple = other._by_tuple, self._by_tuple
        self._connections, other._connections = other._connections, self._connections
        self._next_ident, other._next_ident = other._next_ident, self._next_ident
        candidates = self._removal_candidates, other._removal_candidates
        other._removal_candidates, self._removal_candidates = candidates
        self._removal_credit, other._removal_credit = other._removal_credit, self._removal_credit
        self._sweep_at, other._sweep_at = other._sweep_at, self._sweep_at
        self._newest, other._newest = other._newest, self._newest
        self.statistics, other.statistics = other.statistics, self.statistics
        self.incidents, other.incidents = other.incidents, self.incidents
        self.without_port, other.without_port = other.without_port, self.without_port
        self.listeners, other.listeners = other.listeners, self.listeners

    # -- the packet path -------------------------------------------------------------------------

    def track(self, packet: Packet, *, local: bool, looped: bool = False) -> Drop | None:
        """Find or make the connection of a packet and set ``packet.ct`` and ``packet.ct_reply``.

        ``local`` is True for a packet this namespace sends itself, ``looped`` for one that came
        back over the loopback device.  A packet that already has a connection keeps it.
        """
        if packet.ct is not None:
            return None
        if packet.proto in _ICMP_TIMEOUTS:
            if is_icmp_error(packet):
                self._track_icmp_error(packet, local=local)
                return None
            if packet.proto == ICMPV6 and icmp_type(packet) in icmpv6.UNTRACKED_TYPES:
                packet.ct = UNTRACKED
                return None
        key = tuple_of(packet)
        if key is None or not is_sound(packet):
            self.statistics.invalid += 1
            return None
        now = self._clock()
        found = self._by_tuple.get(key)
        if found is not None and found[0].expire_at <= now:
            self.delete(found[0])
            found = None
        if looped:
            # It was tracked and counted on its way out: counted again, one FIN would look like two.
            found = found or self._translated(key)
            if found is not None:
                packet.ct, packet.ct_reply = found
                return None
        if found is not None and found[0].proto == TCP and self._reopens(packet, *found):
            self.delete(found[0])
            found = None
        if found is None:
            if local and self._replies_to_newest(packet, key):
                packet.ct, packet.ct_reply = self._newest, True
                return None
            return self._create(packet, key, now)
        connection, reply = found
        if self.incidents is not None:
            if self.incidents.loses_dns_race(connection, packet, now):
                return self._lose_race(
                    DropOrigin.DNS_RACE, "a parallel query inserted the same tuple first"
                )
            self.incidents.add_stray_segment(connection, packet, reply)
        if self.listeners:
            is_valid = self._advance_and_notify(connection, packet, reply, now)
        else:
            is_valid = self._advance(connection, packet, reply, now)
        if not is_valid:
            self.statistics.invalid += 1
            return None
        packet.ct, packet.ct_reply = connection, reply
        self._account(connection, packet, reply)
        return None

    def find_known(
        self, key: tuple[int, int, int, int, int], flags: int, now: float
    ) -> tuple[Connection, bool] | None:
        """Return the connection of a packet that ``follow`` can take, and its direction.

        The packet is UDP, or TCP with these ``flags``.
        """
        found = self._by_tuple.get(key)
        if found is None or self.listeners:
            return None
        connection, reply = found
        if connection.expire_at <= now or self.incidents is not None:
            return None
        if connection.proto == UDP:
            return found
        is_established = reply or connection.status & SEEN_REPLY
        return found if is_established and flags & (RST | ACK) == ACK else None

    def follow(self, connection: Connection, packet: Packet, reply: bool, now: float) -> bool:
        """Track a packet for the flow cache; False if it is INVALID, which ``track`` counts."""
        if not is_sound(packet) or not self._advance(connection, packet, reply, now):
            return False
        self._account(connection, packet, reply)
        return True

    def confirm(self, packet: Packet) -> Drop | None:
        """Add the connection of a packet that is about to leave the stack to the table."""
        connection = packet.ct
        if connection is None or connection is UNTRACKED or packet.ct_reply:
            return None
        if connection.status & (CONFIRMED | DYING) or is_icmp_error(packet):
            return None
        if self.lookup(connection.original) or self.lookup(connection.reply):
            self.statistics.insert_failed += 1
            self.statistics.drop += 1
            detail = "nf_conntrack: another connection has the same tuple"
            if connection.original not in self._by_tuple:
                detail = "nf_nat: no free port for this connection in the rule's range"
                self.without_port = connection, self._clock()
            return Drop(DropReason.NAT_EXHAUSTED, detail)
        if self.incidents is not None and self.incidents.loses_snat_race(connection):
            return self._lose_race(
                DropOrigin.SNAT_RACE, "another connection took the same port first"
            )
        now = self._clock()
        connection.status |= CONFIRMED
        connection.expire_at = now + connection.timeout_s
        self._connections[connection.ident] = connection
        self._by_tuple[connection.original] = (connection, False)
        self._by_tuple.setdefault(connection.reply, (connection, True))
        self._arm(connection.expire_at)
        if self._newest is connection:
            self._newest = None
        if self.listeners:
            self.notify(Event.NEW, connection)
        return None

    def _lose_race(self, incident: DropOrigin, cause: str) -> Drop:
        self.statistics.insert_failed += 1
        self.statistics.drop += 1
        detail = f"nf_conntrack: {cause} (incident {incident}; podwire heal)"
        return Drop(DropReason.NETFILTER_DROP, detail, origin=incident)

    def _create(self, packet: Packet, key: Tuple, now: float) -> Drop | None:
        connection = Connection(key, ident=self._next_ident, now=now)
        if not self._start(connection, packet):
            self.statistics.invalid += 1
            return None
        if 0 < self.limit <= len(self._connections) and not self._early_drop(now):
            self.statistics.drop += 1
            return Drop(
                DropReason.CONNTRACK_FULL,
                f"nf_conntrack: table full ({self.limit} entries), dropping packet",
            )
        self._next_ident += 1
        connection.expire_at = now + connection.timeout_s
        self._newest = connection
        packet.ct = connection
        self._account(connection, packet, False)
        return None

    def _early_drop(self, now: float) -> bool:
        """Make room by removing an expired or not assured entry among the next ones.

        Each call looks at other entries, oldest first, so that long-lived ones do not protect the
        rest.  It looks at as many as Linux finds in its buckets on average: in a table that is
        small for its number of buckets, that is rarely even one.
        """
        buckets = self._root_sysctl.get(settings.BUCKETS, settings.DEFAULT_BUCKETS)
        self._removal_credit += EARLY_DROP_BUCKETS * len(self._connections) / buckets
        count = int(self._removal_credit)
        self._removal_credit -= count
        for _ in range(min(count, EARLY_DROP_RANGE)):
            connection = next(self._removal_candidates, None)
            if connection is None:
                self._removal_candidates = iter(list(self._connections.values()))
                connection = next(self._removal_candidates)
            if connection.ident in self._connections and (
                connection.expire_at <= now or not connection.status & ASSURED
            ):
                self.delete(connection)
                self.statistics.early_drop += 1
                return True
        return False

    def _translated(self, key: Tuple) -> tuple[Connection, bool] | None:
        """Find the connection whose packets have this tuple after NAT.

        Linux keeps the connection on a packet that passes the loopback device; here the tuples
        identify it: after NAT one direction is the inverse of the other.
        """
        found = self.lookup(key.inverse())
        return None if found is None else (found[0], not found[1])

    def _replies_to_newest(self, packet: Packet, key: Tuple) -> bool:
        newest = self._newest
        return (
            newest is not None
            and packet.proto == TCP
            and key == newest.reply
            and bool(tcp.flags_of(packet.data, packet.header_len) & RST)
        )

    def _track_icmp_error(self, packet: Packet, *, local: bool) -> None:
        quoted = quoted_tuple(packet)
        if quoted is None:
            self.statistics.invalid += 1
            return
        inverse = quoted.inverse()
        found = self.lookup(inverse)
        if found is None and local and self._newest is not None and self._newest.reply == inverse:
            found = self._newest, True
        if found is None:
            self.statistics.invalid += 1
            return
        packet.ct, packet.ct_reply = found

    @staticmethod
    def _account(connection: Connection, packet: Packet, reply: bool) -> None:
        side = 1 if reply else 0
        connection.packets[side] += 1
        connection.octets[side] += len(packet.data)

    def _start(self, connection: Connection, packet: Packet) -> bool:
        """Set the first state of a connection; False if its first packet cannot start one."""
        proto = connection.proto
        if proto == TCP:
            state = TRANSITIONS[0][segment_kind(tcp.flags_of(packet.data, packet.header_len))][
                TcpState.NONE
            ]
            if state >= TcpState.INVALID:
                return False
            connection.tcp_state = state
            connection.last_segment = segment_kind(tcp.flags_of(packet.data, packet.header_len))
            connection.timeout_s = self.timeout(settings.TCP_TIMEOUTS[state])
            if state == TcpState.ESTABLISHED:
                connection.timeout_s = self.timeout(settings.TCP_UNACKNOWLEDGED_TIMEOUT)
                return bool(self._sysctl.get(settings.TCP_LOOSE, 1))
            connection.client = tcp_window.Side(packet.data, packet.header_len)
            return True
        connection.timeout_s = self.timeout(_datagram_timeout(connection))
        src = packet.src
        return not is_icmp(proto, src) or icmp_type(packet) in family_of(src).query_reply

    @staticmethod
    def _reopens(packet: Packet, connection: Connection, reply: bool) -> bool:
        """True for a SYN that reopens a finished connection (RFC 1122 4.2.2.13).

        It must have ended by a FIN, or by a RST from the side that now sends the SYN.
        """
        if connection.tcp_state not in (TcpState.TIME_WAIT, TcpState.CLOSE):
            return False
        kind = segment_kind(tcp.flags_of(packet.data, packet.header_len))
        if TRANSITIONS[reply][kind][connection.tcp_state] != TcpState.SYN_SENT:
            return False
        was_reset = connection.last_segment == Segment.RST and connection.last_reply is reply
        return connection.closing or was_reset

    def _advance_and_notify(
        self, connection: Connection, packet: Packet, reply: bool, now: float
    ) -> bool:
        before = connection.status, connection.tcp_state
        is_valid = self._advance(connection, packet, reply, now)
        if before != (connection.status, connection.tcp_state):
            self.notify(Event.UPDATE, connection)
        return is_valid

    def _advance(self, connection: Connection, packet: Packet, reply: bool, now: float) -> bool:
        """Take a packet of a known connection; False if it is INVALID."""
        if connection.proto == TCP:
            believed = self._advance_tcp(connection, packet, reply)
            if believed is not True:
                if believed is None and reply:
                    connection.status |= SEEN_REPLY
                return believed is None
        else:
            if reply:
                connection.status |= SEEN_REPLY
                connection.steady = bool(connection.status & CONFIRMED)
            name = _datagram_timeout(connection)
            if (
                connection.proto == UDP
                and connection.status & SEEN_REPLY
                and now >= connection.stream_at
            ):
                connection.status |= ASSURED
                name = settings.UDP_STREAM_TIMEOUT
            connection.timeout_s = self.timeout(name)
        if connection.status & CONFIRMED:
            connection.expire_at = now + connection.timeout_s
            self._arm(connection.expire_at)
        return True

    def _advance_tcp(self, connection: Connection, packet: Packet, reply: bool) -> bool | None:
        """Update the TCP state; False for an INVALID segment, None for one that only passes."""
        old = connection.tcp_state
        kind = SEGMENT_KINDS[tcp.flags_of(packet.data, packet.header_len) & 0x3F]
        new = TRANSITIONS[reply][kind][old]
        if new == _INVALID:
            return False
        if new == _IGNORE or (new == _SYN_SENT and old >= TcpState.TIME_WAIT):
            # The two ends may know better: if the other side acknowledges a SYN let through here,
            # they have begun a new connection.
            is_reply = (
                kind == Segment.SYNACK
                and connection.last_segment == Segment.SYN
                and connection.last_reply is not reply
                and tcp.ack_of(packet.data, packet.header_len) == connection.last_end
            )
            connection.last_segment, connection.last_reply = kind, reply
            if not is_reply:
                connection.last_end = segment_end(packet)
                return None
            client = connection.client
            if client is not None and (
                old != TcpState.SYN_RECV or (client.first + 1) & 0xFFFFFFFF != connection.last_end
            ):
                # Not just a repeated handshake: the windows are unknown.
                connection.client = None
            old, new = TcpState.SYN_SENT, TcpState.SYN_RECV
            connection.closing = False
        verdict = _check_window(connection, packet, reply, kind, old)
        if verdict and not self._sysctl.get(settings.TCP_BE_LIBERAL):
            return None if verdict == tcp_window.IGNORED else False
        if kind == _RST and not connection.status & SEEN_REPLY:
            # Refused, or aborted before any reply: nothing is left to track.
            connection.tcp_state = TcpState.CLOSE
            self.delete(connection)
            return None
        connection.last_segment, connection.last_reply = kind, reply
        if new == _FIN_WAIT and old != new:
            connection.closing = True
        connection.tcp_state = new
        connection.timeout_s = self.timeout(settings.TCP_TIMEOUTS[new])
        if new == _ESTABLISHED:
            if not connection.status & SEEN_REPLY:
                connection.timeout_s = self.timeout(settings.TCP_UNACKNOWLEDGED_TIMEOUT)
            elif old in _ASSURING:
                connection.status |= ASSURED
        if reply:
            connection.status |= SEEN_REPLY
        connection.steady = new == _ESTABLISHED and connection.status & STEADY == STEADY
        return True

    # -- removal and time ------------------------------------------------------------------------

    def delete(self, connection: Connection) -> None:
        """Remove a connection; its next packet starts a new one.  Unknown ones are ignored."""
        connection.status |= DYING
        connection.steady = False
        if self.listeners:
            self.notify(Event.DESTROY, connection)
        if self._connections.pop(connection.ident, None) is None:
            return
        for key in (connection.original, connection.reply):
            found = self._by_tuple.get(key)
            if found is not None and found[0] is connection:
                del self._by_tuple[key]

    def flush(self) -> int:
        """Remove every connection; returns how many there were."""
        removed = list(self._connections.values())
        for connection in removed:
            self.delete(connection)
        return len(removed)

    def _arm(self, expire_at: float) -> None:
        if self._sweep_at is None or expire_at + SWEEP_INTERVAL_S < self._sweep_at:
            self._sweep_at = expire_at + SWEEP_INTERVAL_S

    def get_timer(self) -> float | None:
        """Return when the next sweep is due; None for an empty table."""
        return self._sweep_at

    def handle_timer(self) -> None:
        """Remove what has expired, if a sweep is due."""
        now = self._clock()
        if self._sweep_at is None or now < self._sweep_at:
            return
        expired = [c for c in self._connections.values() if c.expire_at <= now]
        for connection in expired:
            self.delete(connection)
        next_at = min((c.expire_at for c in self._connections.values()), default=None)
        self._sweep_at = None if next_at is None else next_at + SWEEP_INTERVAL_S
