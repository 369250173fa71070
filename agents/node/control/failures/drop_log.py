"""Remembers which conversations lost packets on a node, when, and why: ``NodeClient.drops``.

A client that retries every few seconds has pauses between its drops, although its server is
unreachable all the time.  A pause therefore ends an *outage* only if a connection of that
conversation has succeeded in it.  Connection tracking knows that, and is read only for the first
drop after a pause.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.stack.netfilter.conntrack.connection import ASSURED, SEEN_REPLY
from podwire.emulator.net.stack.packet import ICMP, TCP, UDP, DropReason, Packet
from podwire.emulator.net.steps import ROUTINE_DROPS, DropOrigin
from podwire.emulator.net.wire import tcp

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.host.control.node_state import DroppedFlow, Outage
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.packet import Drop

# The flow whose last drop is the oldest makes room for a new one.
MAX_FLOWS: Final = 256
# The latest ones of each flow.
MAX_OUTAGES: Final = 16
# A shorter pause does not end an outage, and a longer one always does.
MIN_PAUSE_S: Final = 0.5
MAX_PAUSE_S: Final = 120.0
# The newest connections, among which a success is sought.
MAX_CONNECTIONS_SEARCHED: Final = 256
_PROTOCOLS: Final = {TCP: "tcp", UDP: "udp", ICMP: "icmp"}


class _Entry:
    """A flow, and the number of the first connection that is newer than its last drop."""

    __slots__ = ("flow", "next_connection", "outages")

    def __init__(self, flow: DroppedFlow) -> None:
        self.flow = flow
        self.outages: list[Outage] = []
        self.next_connection = 0


class DropLog:
    """A listener of the kernel's drops; packets that are not dropped never reach it."""

    def __init__(
        self, kernel: Kernel, now: Callable[[], float], probed_until: Callable[[], float]
    ) -> None:
        """``probed_until`` returns the Unix time at which this node last sent or traced a probe."""
        self._kernel, self._now, self._probed_until = kernel, now, probed_until
        self._entries: dict[tuple[object, ...], _Entry] = {}
        self._read: Callable[[Kernel, object], tuple[tuple[int, ...], int]] | None = None
        kernel.drop_listeners.append(self._on_drop)

    def flows(self, *, clear: bool = False) -> list[DroppedFlow]:
        """Return the flows, and forget them if ``clear`` is set."""
        found: list[DroppedFlow] = []
        for entry in self._entries.values():
            found.append({**entry.flow, "outages": [outage.copy() for outage in entry.outages]})
        if clear:
            self._entries.clear()
        return found

    def _on_drop(self, drop: Drop, carrier: object) -> None:
        if drop.reason in ROUTINE_DROPS and not _is_refusal(drop, carrier):
            return
        if drop.origin in (DropOrigin.NO_LINK, DropOrigin.TOPOLOGY):
            return  # a property of the topology is no outage
        if self._read is None:
            from podwire.agents.node.control.live.traffic import dropped_conversation

            self._read = dropped_conversation
        ends, count = self._read(self._kernel, carrier)
        key, now = (drop.reason, drop.detail, *ends), self._now()
        entry = self._entries.pop(key, None) or _Entry(_new_flow(drop, ends, now))
        entry.flow["packets"] += count
        entry.flow["last"] = now
        if ends and now > self._probed_until():
            self._add_to_outage(entry, ends, count, now)
        self._entries[key] = entry
        if len(self._entries) > MAX_FLOWS:
            del self._entries[next(iter(self._entries))]

    def _add_to_outage(self, entry: _Entry, ends: tuple[int, ...], count: int, now: float) -> None:
        outages = entry.outages
        pause_s = now - outages[-1]["last"] if outages else MAX_PAUSE_S
        if pause_s >= MAX_PAUSE_S or (pause_s >= MIN_PAUSE_S and self._has_succeeded(entry, ends)):
            outages.append({"first": now, "last": now, "packets": 0})
            del outages[:-MAX_OUTAGES]
        outages[-1]["last"] = now
        outages[-1]["packets"] += count
        entry.next_connection = self._kernel.root.netfilter.conntrack.next_ident

    def _has_succeeded(self, entry: _Entry, ends: tuple[int, ...]) -> bool:
        """Return whether a connection of a flow has worked since the flow's last drop."""
        protocol, source, dialed, destination, _, dialed_port, _ = ends
        # A refused connection has a reply too.
        success = ASSURED if protocol == TCP else SEEN_REPLY
        conntrack = self._kernel.root.netfilter.conntrack
        for connection in conntrack.newest(MAX_CONNECTIONS_SEARCHED):
            if connection.ident < entry.next_connection:
                break
            original = connection.original
            if (connection.proto, original.src) != (protocol, source):
                continue
            is_same_target = original.dst == dialed and dialed_port in (0, original.dport)
            # That another endpoint of the Service responds does not end the outage of this one.
            is_same_server = destination in (dialed, connection.reply.src)
            if is_same_target and is_same_server and connection.status & success:
                return True
        return False


def _is_refusal(drop: Drop, packet: object) -> bool:
    """Whether a SYN found no listener; late segments of closed connections are routine."""
    if drop.reason is not DropReason.NO_SOCKET or not isinstance(packet, Packet):
        return False
    is_tcp = packet.proto == TCP and packet.payload_len >= tcp.HEADER_LEN
    return is_tcp and tcp.flags_of(packet.data, packet.header_len) & (tcp.SYN | tcp.ACK) == tcp.SYN


def _new_flow(drop: Drop, ends: tuple[int, ...], now: float) -> DroppedFlow:
    protocol, source, dialed, destination, port, dialed_port, is_reply = ends or (0,) * 7
    return {
        "reason": str(drop.reason),
        "detail": drop.detail,
        "protocol": _PROTOCOLS.get(protocol, f"protocol {protocol}"),
        "source": format_ip(source) if ends else "",
        "dialed": format_ip(dialed) if ends else "",
        "dialed_port": dialed_port,
        "destination": format_ip(destination) if ends else "",
        "port": port,
        "is_reply": bool(is_reply),
        "arrived_at": drop.arrived_at,
        "packets": 0,
        "first": now,
        "last": now,
        "outages": [],
    }
