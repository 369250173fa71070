"""Distinguishes the work of programs from TCP's upkeep of their idle connections.

A fault that begins right after a request drops the last ACK, and the peer then repeats data that
has already arrived.  That is upkeep too, so the positions of all streams are noted at the start.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import is_loopback
from podwire.emulator.net.stack.packet import TCP
from podwire.emulator.net.wire import tcp
from podwire.emulator.net.wire.tcp_segment import SEQ_MASK

if TYPE_CHECKING:
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.packet import Packet

# How far behind the position of its stream a repeated segment can end.
MAX_REPEATED_BYTES: Final = 1 << 20


class Activity:
    """Classifies the packets of one node, from the moment of its creation."""

    def __init__(self, kernel: Kernel) -> None:
        # The sequence numbers up to which data has arrived, or is on its way for the first time.
        self._positions: dict[tuple[int, bool], list[int]] = {}
        stalled = set()
        for ns in map(kernel.netns, kernel.netns_names()):
            for each in ns.sockets.tcp_connections():
                incoming = _stream(each.remote.port, each.local.port)
                outgoing = _stream(each.local.port, each.remote.port)
                self._positions.setdefault(incoming, []).append(each.rcv.next)
                self._positions.setdefault(outgoing, []).append(each.snd.nxt)
                has_unsent_data = each.snd.last - each.snd.fin_queued > each.snd.nxt
                if has_unsent_data or each.is_retrying:
                    stalled.add(outgoing)
        # Their data may have been lost, or more of it waits for an ACK.
        for stream in stalled:
            del self._positions[stream]

    def includes(self, packet: Packet) -> bool:
        """Return whether a packet leaves its sender, and opens, uses or breaks a connection.

        A bare ACK or FIN does not count, nor does data that ends just behind its stream's position.
        """
        if is_loopback(packet.dst):
            return False
        if packet.proto != TCP or len(packet.data) < packet.header_len + tcp.HEADER_LEN:
            return True
        seq, _, flags, _, length = tcp.window_fields(packet.data, packet.header_len)
        if flags & (tcp.SYN | tcp.RST):
            return True
        positions = self._positions.get(_stream(packet.sport, packet.dport), ())
        return bool(length) and all(
            (each - seq - length) & SEQ_MASK > MAX_REPEATED_BYTES for each in positions
        )


def _stream(source_port: int, destination_port: int) -> tuple[int, bool]:
    """Return the client's port and the direction, which a Service's NAT leaves unchanged."""
    return max(source_port, destination_port), source_port > destination_port
