"""The sockets of real programs whose connections have been reset silently (pure)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.stack.sock.blackhole import Blackhole
from podwire.emulator.net.stack.sock.connections import MAX_CONNECTIONS
from podwire.emulator.net.wire import tcp

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.net.stack.packet import Packet
    from podwire.emulator.net.stack.sock.connections import Key

# As many as a namespace can have emulated connections.
MAX_BLACKHOLES: Final = MAX_CONNECTIONS


class Blackholes:
    """Decides which segments between the real programs of a namespace and its network are lost."""

    def __init__(self, limit: int = MAX_BLACKHOLES) -> None:
        self._limit = limit
        self.sockets: dict[Key, Blackhole] = {}

    def add(self, key: Key, blackhole: Blackhole) -> None:
        """Drop the later segments of a socket; raises UsageError beyond the limit."""
        if key not in self.sockets and len(self.sockets) >= self._limit:
            raise UsageError(
                f"reset: the real programs of a pod or node can have at most {self._limit} "
                "silently reset connections; close some, or name both ends to select fewer"
            )
        self.sockets[key] = blackhole

    def keep_only(self, existing: Iterable[Key]) -> None:
        """Forget the sockets that no longer exist."""
        for key in self.sockets.keys() - set(existing):
            del self.sockets[key]

    def drops_input(self, packet: Packet) -> bool:
        """Return whether a packet for the programs is lost."""
        return self._find(packet, (packet.dst, packet.dport, packet.src, packet.sport)) is not None

    def drops_output(self, packet: Packet) -> bool:
        """Return whether a packet from the programs is lost."""
        key = (packet.src, packet.sport, packet.dst, packet.dport)
        return self._find(packet, key) is Blackhole.BOTH

    def _find(self, packet: Packet, key: Key) -> Blackhole | None:
        """Return the blackhole of a packet's socket, which the SYN of a new connection ends."""
        if packet.proto != tcp.PROTO or packet.payload_len < tcp.HEADER_LEN:
            return None
        if tcp.flags_of(packet.data, packet.header_len) & (tcp.SYN | tcp.ACK) == tcp.SYN:
            self.sockets.pop(key, None)
        return self.sockets.get(key)
