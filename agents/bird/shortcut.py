"""BGP sessions between nodes on the shortcut, and how both ends move one to the emulated network.

The ends of a session are in different processes, and often only one has a reason to move.  A new
connection would make the session flap, so the ends agree on the move within the stream.  Every BGP
message begins with 0xFF, so other bytes between two messages can be signals:

    A  restores its emulated socket, and sends MOVE as its last byte on the host's socket
    B  receives MOVE, does the same, and continues on its emulated socket
    A  receives MOVE, and continues on its emulated socket

Each end holds its writes until it has received MOVE, because only then does the other socket exist.

A node that has left the shortcut answers a new connection with REFUSE, so that the next handshake
meets its firewall.  Sessions with a password or TTL security need the handshake of the host's
sockets, and move right after it.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final, cast

from podwire.agents.bird.core.config import BGP_PORT
from podwire.emulator.net.aio.shortcut import MovableTransport
from podwire.emulator.net.stack.sock.syn_cookies import keyed_hash
from podwire.emulator.net.stack.sock.tcp import Endpoint

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.aio.shortcut import Shortcut
    from podwire.emulator.net.aio.stack import StackNetwork

MOVE: Final = b"\x00"
REFUSE: Final = b"\x01"
# A message's marker and length (RFC 4271 section 4.1).
_PREFIX_BYTES: Final = 18
# Linux's default range of ephemeral ports.
_CLIENT_PORTS: Final = range(32768, 61000)


class SignalFinder:
    """Follows the boundaries of BGP messages in a stream."""

    __slots__ = ("_prefix", "_rest")

    def __init__(self) -> None:
        self._prefix = b""
        # The bytes of the current message that are still to come, once ``_prefix`` has its length.
        self._rest = 0

    def find(self, data: bytes) -> int | None:
        """Take the next bytes, and return the offset of a signal in them, if there is one."""
        at, size = self._rest, len(data)
        while at < size:
            if not self._prefix and data[at : at + 1] in (MOVE, REFUSE):
                return at
            start = at - len(self._prefix)
            self._prefix += data[at : start + _PREFIX_BYTES]
            if start + _PREFIX_BYTES > size:
                at = size
                break
            at = start + max(_PREFIX_BYTES, self._prefix[-2] << 8 | self._prefix[-1])
            self._prefix = b""
        self._rest = at - size
        return None


class SessionShortcut:
    """Makes the connections of one speaker with other nodes movable."""

    def __init__(self, shortcut: Shortcut, network: StackNetwork, own_ip: int) -> None:
        self.shortcut = shortcut
        self.network = network
        self.own_ip = own_ip
        # The other nodes' emulated addresses, by those on the host.  Other peers get no signals.
        self.nodes: dict[str, int] = {}
        # The nodes that no longer use the shortcut with this one.
        self.departed: set[int] = set()
        # Accepted from an address that is not known to be a node's.
        self.unidentified: dict[_Session, None] = {}

    def nodes_changed(self) -> None:
        """Decide on the connections of nodes that were unknown when they connected."""
        for each in [each for each in self.unidentified if each.remote_ip]:
            del self.unidentified[each]
            if each.must_move():
                each.abort()

    def leads_to(self, ip: int) -> bool:
        """Whether a new session with a node may use the host's sockets."""
        return ip not in self.departed and self.shortcut.leads_to(ip)

    def dialed(self, protocol: asyncio.Protocol, host: str, port: int | None) -> asyncio.Protocol:
        """Return the protocol for a socket that connects to ``host``, for the emulated ``port``."""
        if host not in self.nodes:
            return protocol
        return _Session(protocol, self, host, port or BGP_PORT, is_client=True)

    def accepted(
        self, protocol: asyncio.Protocol, port: int, is_protected: Callable[[int], bool]
    ) -> asyncio.Protocol:
        """Return the protocol for an accepted socket; ``port`` is the emulated one."""

        def choose(host: str) -> asyncio.Protocol:
            ip = self.nodes.get(host)
            if ip is not None and not self.shortcut.leads_to(ip) and not is_protected(ip):
                return _Refusing()
            session = _Session(protocol, self, host, port, is_client=False)
            if ip is None:
                self.unidentified[session] = None
            return session

        return _Choosing(choose)


class _Choosing(asyncio.Protocol):
    """Gives a connection to the protocol for its peer's address."""

    def __init__(self, choose: Callable[[str], asyncio.Protocol]) -> None:
        self._choose = choose

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        protocol = self._choose(transport.get_extra_info("peername")[0])
        transport.set_protocol(protocol)
        protocol.connection_made(transport)


class _Refusing(asyncio.Protocol):
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # Closing with the peer's OPEN unread would reset the connection before the signal arrives.
        stream = cast("asyncio.Transport", transport)
        stream.write(REFUSE)
        stream.write_eof()


class _Session(MovableTransport):
    def __init__(
        self,
        above: asyncio.Protocol,
        owner: SessionShortcut,
        host: str,
        port: int,
        *,
        is_client: bool,
    ) -> None:
        super().__init__(above, owner.shortcut)
        self._owner = owner
        self._host = host
        self._port = port
        self._is_client = is_client
        # None after the move.
        self._finder: SignalFinder | None = SignalFinder()
        # The emulated end, from sending MOVE until receiving it.
        self._next: asyncio.Transport | None = None
        # What is written meanwhile: little, because writing is paused.
        self._held = bytearray()
        self._closes_later = False

    @property
    def remote_ip(self) -> int:
        return self._owner.nodes.get(self._host, 0)

    def must_move(self) -> bool:
        return bool(self.remote_ip) and super().must_move()

    def move(self) -> None:
        own, other = self._owner.own_ip, self.remote_ip
        if not other:
            self.abort()
            return
        # A relay between two machines changes the host's ports, so both ends compute this one.
        client, server = (own, other) if self._is_client else (other, own)
        port = _CLIENT_PORTS[keyed_hash(0, (client, 0, server, self._port)) % len(_CLIENT_PORTS)]
        ports = (port, self._port) if self._is_client else (self._port, port)
        local, remote = Endpoint(own, ports[0]), Endpoint(other, ports[1])
        end = self.shortcut.restore(self.shortcut.ns, local, remote, is_client=self._is_client)
        self._next = self._owner.network.adopt(end)
        self._next.pause_reading()
        self.below.write(MOVE)
        self.pause_writing()

    def data_received(self, data: bytes) -> None:
        at = None if self._finder is None else self._finder.find(data)
        if at is None or not self.remote_ip:
            self.above.data_received(data)
            return
        if at:
            self.above.data_received(data[:at])
        self._owner.departed.add(self.remote_ip)
        if data[at:] == MOVE:
            self.shortcut.move(self)
            self._finish_move()
        else:
            self.abort()

    def _finish_move(self) -> None:
        """Continue on the emulated socket after the peer's MOVE, beginning with the held writes."""
        emulated, self._next = self._next, None
        if emulated is None or self.below.is_closing():
            self._next = emulated
            return
        self._finder = None
        emulated.write(bytes(self._held))
        self._held.clear()
        emulated.resume_reading()
        direct = self.continue_on(emulated)
        direct.set_protocol(asyncio.Protocol())
        direct.close()
        if self._closes_later:
            emulated.close()

    def send(self, data: bytes | bytearray | memoryview) -> None:
        if self._next is None:
            self.below.write(data)
        else:
            self._held += data

    def resume_writing(self) -> None:
        if self._next is None:
            super().resume_writing()

    def get_write_buffer_size(self) -> int:
        return len(self._held) + self.below.get_write_buffer_size()

    def is_closing(self) -> bool:
        return self._closes_later or self.below.is_closing()

    def close(self) -> None:
        if self._next is None:
            self.below.close()
        else:
            self._closes_later = True

    def connection_lost(self, exc: Exception | None) -> None:
        self._owner.unidentified.pop(self, None)
        if self._next is not None:
            self._next.abort()
        super().connection_lost(exc)
