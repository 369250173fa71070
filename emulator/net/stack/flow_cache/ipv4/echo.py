"""The flow cache's entry for pings: requests or replies with one identifier (RFC 792)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.net.stack.flow_cache.ipv4.entry import FlowEntry
from podwire.emulator.net.stack.packet import Packet

if TYPE_CHECKING:
    from podwire.emulator.net.stack.flow_cache.log import FlowLog
    from podwire.emulator.net.stack.netns import NetNs


class EchoEntry(FlowEntry):
    """Rewrites the IPv4 header alone; pings whose identifier is translated have no entry."""

    __slots__ = ()

    @staticmethod
    def can_repeat(data: bytes, offset: int, flow: FlowLog) -> bool:
        """Whether nothing behind the IPv4 header was changed."""
        return data[offset + 20 :] == flow.outputs[0].data[20:]

    def run(self, payload: bytes, position: int, size: int, prefix: int, now: float) -> int:
        """Take the datagram at ``position``: pings do not come in bulk."""
        return self._run_single(payload[position : position + size], prefix, now)

    def _rewrite(self, data: bytes) -> bytes:
        check = ((data[10] << 8 | data[11]) + self._ip_delta) % 0xFFFF
        head = (self._new_first[-2:], data[2:6], self._new_middle, check.to_bytes(2, "big"))
        return b"".join((*head, self._new_tail[:8], data[20:]))

    def _deliver(self, data: bytes, gso_size: int) -> None:
        ns: NetNs = self._receiver
        packet = Packet(data, in_dev=self._dev)
        drop = ns.icmp.receive(packet)
        if drop is not None:
            ns.discard(packet, drop)
