"""Remembers which conversations lost packets on a node, and why: ``NodeClient.drops``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.host.control.node_state import ROUTINE_DROPS
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.stack.packet import ICMP, TCP, UDP, DropReason, Packet
from podwire.emulator.net.wire import tcp

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.host.control.node_state import DroppedFlow
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.packet import Drop

# The flow whose last drop is the oldest makes room for a new one.
MAX_FLOWS: Final = 256
_PROTOCOLS: Final = {TCP: "tcp", UDP: "udp", ICMP: "icmp"}


class DropLog:
    """A listener of the kernel's drops; packets that are not dropped never reach it."""

    def __init__(self, kernel: Kernel, now: Callable[[], float]) -> None:
        self._kernel, self._now = kernel, now
        self._flows: dict[tuple[object, ...], DroppedFlow] = {}
        self._read: Callable[[Kernel, object], tuple[tuple[int, ...], int]] | None = None
        kernel.drop_listeners.append(self._on_drop)

    def flows(self, *, clear: bool = False) -> list[DroppedFlow]:
        """Return the flows, and forget them if ``clear`` is set."""
        found = [each.copy() for each in self._flows.values()]
        if clear:
            self._flows.clear()
        return found

    def _on_drop(self, drop: Drop, carrier: object) -> None:
        if drop.reason in ROUTINE_DROPS and not _is_refusal(drop, carrier):
            return
        if self._read is None:
            from podwire.agents.node.control.traffic import dropped_conversation

            self._read = dropped_conversation
        ends, count = self._read(self._kernel, carrier)
        key, now = (drop.reason, drop.detail, *ends), self._now()
        flow = self._flows.pop(key, None) or _new_flow(drop, ends, now)
        flow["packets"] += count
        flow["last"] = now
        self._flows[key] = flow
        if len(self._flows) > MAX_FLOWS:
            del self._flows[next(iter(self._flows))]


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
        "packets": 0,
        "first": now,
        "last": now,
    }
