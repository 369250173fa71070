"""The flow cache's entry for pings: requests or replies with one identifier."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.net.stack.flow_cache.entry import FlowEntry
from podwire.emulator.net.stack.packet import Packet
from podwire.emulator.net.wire import ip

if TYPE_CHECKING:
    from podwire.emulator.net.stack.flow_cache.log import FlowLog
    from podwire.emulator.net.stack.netns import NetNs


class EchoEntry(FlowEntry):
    """Rewrites the IP header alone; pings whose identifier or checksum changes have no entry."""

    __slots__ = ()

    @staticmethod
    def can_repeat(data: bytes, offset: int, flow: FlowLog) -> bool:
        """Whether nothing behind the IP header was changed."""
        after = flow.outputs[0].data
        at = ip.header_length(after)
        return data[offset + at :] == after[at:]

    def run(self, payload: bytes, position: int, size: int, prefix: int, now: float) -> int:
        """Take the datagram at ``position``: pings do not come in bulk."""
        return self._run_single(payload[position : position + size], prefix, now)

    def _deliver(self, data: bytes, gso_size: int) -> None:
        ns: NetNs = self._receiver
        packet = Packet(data, in_dev=self._dev)
        drop = ns.layer(packet.dst).icmp.receive(packet)
        if drop is not None:
            ns.discard(packet, drop)
