"""The flow cache's entry for IP in IP that a router forwards without looking inside."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.net.stack.flow_cache.entry import FlowEntry

if TYPE_CHECKING:
    from podwire.emulator.net.stack.flow_cache.log import FlowLog


class TransitEntry(FlowEntry):
    """Rewrites the outer header alone."""

    __slots__ = ()

    @staticmethod
    def can_repeat(data: bytes, flow: FlowLog) -> bool:
        """Whether the packet left by a NIC, and nothing behind its outer header was changed."""
        end = flow.outputs[0]
        return end.kind == "carrier" and not end.prefix and data[20:] == end.data[20:]

    def run(self, payload: bytes, position: int, size: int, prefix: int, now: float) -> int:
        """Take the datagrams of this tunnel and of the first one's size from ``position`` on."""
        size = min(size, len(payload) - position)
        if size > self._max_length or not self.is_ready(now):
            return 0
        rewrite = self.rewrite
        start = rewrite.first + size.to_bytes(2, "big")
        packets: list[bytes] = []
        for at in range(position, len(payload) - size + 1, size):
            data = payload[at : at + size]
            if (
                not data.startswith(start)
                or data[6:10] != rewrite.middle
                or data[12:20] != rewrite.tail
                or int.from_bytes(data[:20], "big") % 0xFFFF
            ):
                break
            packets.append(rewrite.packet(data))
        if not packets or not self._account(len(packets), len(packets) * size, now):
            return 0
        self._emit(packets, size)
        return len(packets)
