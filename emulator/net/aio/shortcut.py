"""The shortcut: connections of a node's daemons over the host's sockets, while nothing can tell.

Emulating the packets of control traffic would double the start of a large cluster.  So a node's
connections begin on the host's sockets, and move into its kernel, open and without losing a byte:

- All of them, before anything but the node's daemons uses its root namespace (``Kernel.expose``),
  when a daemon has changed the route of one, or when another machine announces an address.  The
  node has then left the shortcut for good.
- Those with one machine, when the link to it gets a fault.

A moved connection has its socket, conntrack entry and neighbor at once, and no handshake is sent.
"""

from __future__ import annotations

import abc
import contextvars
from typing import TYPE_CHECKING, Any

from podwire.emulator.net.aio import keepalive
from podwire.emulator.net.aio.layer import Layer
from podwire.emulator.net.stack.records import NeighState

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Callable

    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.stack.sock.tcp import Endpoint, TcpConnection


class Shortcut:
    """The connections that a node has on the host's sockets, and whether it may have any."""

    def __init__(
        self,
        ns: NetNs,
        mtu: int,
        is_impaired: Callable[[int], bool],
        mac_of: Callable[[int], bytes | None],
    ) -> None:
        """``ns`` is the root namespace after booting; the functions take a machine's address."""
        assert ns.baseline is not None
        self.ns = ns
        self.has_left = False
        self._baseline = ns.baseline
        self._mtu = mtu
        self.is_impaired = is_impaired
        self._mac_of = mac_of
        self._connections: dict[MovableTransport, None] = {}
        # Moved connections belong to the node, and not to the program that makes them move.
        self._context = contextvars.copy_context()
        ns.kernel.on_exposed = self.leave

    def leads_to(self, ip: int) -> bool:
        """Whether a connection with an address may use the host's sockets."""
        return not self.has_left and not self.is_impaired(ip)

    def leave(self) -> None:
        """Move all connections, and allow no new ones."""
        if not self.has_left:
            self.has_left = True
            self.review()

    def review(self) -> None:
        """Move the connections that may no longer use the host's sockets."""
        for each in [*self._connections]:
            if each.must_move():
                self.move(each)

    def add(self, connection: MovableTransport) -> None:
        """Take a new connection; it moves at once if the shortcut has closed since it began."""
        self._connections[connection] = None
        if connection.must_move():
            self.move(connection)

    def discard(self, connection: MovableTransport) -> None:
        """Forget a connection that has ended."""
        self._connections.pop(connection, None)

    def move(self, connection: MovableTransport) -> None:
        """Move a connection, unless it has moved or is about to end."""
        if connection in self._connections:
            del self._connections[connection]
            if not connection.is_closing():
                self._context.copy().run(connection.move)

    def check_route(self, ip: int) -> None:
        """Leave if packets to an address would not take the route that they had at boot."""
        if self.has_left or not ip or self.ns.route_output(ip) in self._baseline.routes:
            return
        if not any(each.ip == ip for each in self._baseline.addresses):
            self.leave()

    def restore(
        self, ns: NetNs, local: Endpoint, remote: Endpoint, *, is_client: bool
    ) -> TcpConnection:
        """Create one end of a moved connection, with the neighbor that it would have resolved."""
        from podwire.emulator.net.stack.sock.restore import restore_connection

        route = ns.route_output(remote.ip)
        if route is not None and route.dev and not ns.is_local(remote.ip):
            hop = route.gateway or remote.ip
            mac = self._mac_of(hop)
            if mac is not None and not ns.neigh.has(ns.device(route.dev), hop):
                ns.neigh_replace(route.dev, hop, mac, NeighState.REACHABLE)
        return restore_connection(ns, local, remote, is_client=is_client, mtu=self._mtu)


class MovableTransport(Layer, abc.ABC):
    """A connection on the shortcut; its protocol does not notice when it moves."""

    def __init__(self, above: asyncio.BaseProtocol, shortcut: Shortcut) -> None:
        super().__init__(above)
        self.shortcut = shortcut
        self._kernel = shortcut.ns.kernel
        # The kernel's configuration for which the route has been checked.
        self._checked = -1
        self._probing: keepalive.Probing | None = None
        self._is_writing_paused = False
        self._on_move: list[Callable[[], None]] = []

    @property
    @abc.abstractmethod
    def remote_ip(self) -> int:
        """The emulated address of the other end; 0 while it is unknown."""

    @abc.abstractmethod
    def move(self) -> None:
        """Continue on the emulated network; only ``Shortcut`` calls this."""

    def must_move(self) -> bool:
        """Whether the shortcut no longer leads to the other end."""
        return not self.shortcut.leads_to(self.remote_ip)

    def check_route(self) -> None:
        """Notice a change that a daemon has made; it can matter only when there is data."""
        self.shortcut.check_route(self.remote_ip)

    def continue_on(self, transport: asyncio.Transport) -> asyncio.Transport:
        """Replace the transport below, with its settings, and return the former one."""
        former, self.below = self.below, transport
        low, high = former.get_write_buffer_limits()
        transport.set_write_buffer_limits(high, low)
        transport.set_protocol(self)
        if not former.is_reading():
            transport.pause_reading()
            former.resume_reading()
        if self._probing is not None:
            keepalive.enable_keepalive(transport, self._probing)
        self.resume_writing()
        while self._on_move:
            self._on_move.pop()()
        return former

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self.shortcut.add(self)

    def connection_lost(self, exc: Exception | None) -> None:
        self.shortcut.discard(self)
        super().connection_lost(exc)

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if self._checked != self._kernel.generation:
            self._checked = self._kernel.generation
            self.check_route()
        self.send(data)

    def send(self, data: bytes | bytearray | memoryview) -> None:
        """Write on the path that the connection has now."""
        self.below.write(data)

    def pause_writing(self) -> None:
        if not self._is_writing_paused:
            self._is_writing_paused = True
            self.above.pause_writing()

    def resume_writing(self) -> None:
        if self._is_writing_paused:
            self._is_writing_paused = False
            self.above.resume_writing()

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        if name == keepalive.EXTRA_INFO:
            return self._keep_alive
        if name == "on_move":  # registers a function, for a protocol that depends on its path
            return self._on_move.append
        return self.below.get_extra_info(name, default)

    def _keep_alive(self, idle_s: int, interval_s: int, probes: int) -> None:
        self._probing = keepalive.Probing(idle_s, interval_s, probes)
        keepalive.enable_keepalive(self.below, self._probing)
