"""NodePorts as real sockets on the host, so that curl there reaches the emulated network.

For each (protocol, port) with a rule of kube-proxy there is a real socket on the node's loopback
address.  Its traffic enters the node through ``eth0`` from the gateway's address, so that packets
pass PREROUTING, KUBE-NODEPORTS and the masquerading like those of any external client.  The
real socket is always IPv4; a port that the node serves only in IPv6 is relayed in that family.

All these ports have the peer UID check, because applications rarely require credentials.
"""

from __future__ import annotations

import asyncio
import socket
from typing import TYPE_CHECKING, Any, Final, cast

from podwire.agents.node.boundary.early_ports import PORT_NAME
from podwire.emulator.base import linux
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.host.sockets.peer_uid import PeerUidCheck
from podwire.emulator.net.aio.host_sockets import HostServer, HostSockets
from podwire.emulator.net.aio.relay import Relays
from podwire.emulator.net.aio.stack_transport import endpoint_of

if TYPE_CHECKING:
    import logging
    from collections.abc import Callable, Iterable

    from podwire.agents.node.boundary.early_ports import EarlyPorts
    from podwire.agents.node_base.core.published import PublishedPort
    from podwire.emulator.host.sockets.peer_uid import Senders
    from podwire.emulator.net.aio.stack import StackNetwork

    Listener = asyncio.AbstractServer | HostServer | asyncio.DatagramTransport

# Clients of one UDP NodePort that can get replies; a new one beyond it replaces the oldest.  An
# entry is of no use after conntrack's UDP timeout.
MAX_UDP_CLIENTS: Final = 1024
# Datagrams of a new client that wait for its emulated socket, which takes two steps of the loop.
# More are dropped, as from Linux's queue of a neighbour that is not resolved yet.
MAX_EARLY_DATAGRAMS: Final = 101
# When a port is tried again that another program uses, or for which no file was left.
RETRY_S: Final = 1.0
# Where only root may take ports below 1024, they are opened so much higher: 80 is 8080.
UNPRIVILEGED_OFFSET: Final = 8000


class NodePorts:
    """Opens and closes the real sockets to match the wanted ports."""

    def __init__(
        self,
        boundary: StackNetwork,
        *,
        node_ip: str,
        host: str,
        log: logging.Logger,
        guard: PeerUidCheck | None = None,
        is_node: Callable[[str], bool] = lambda host: False,
        early: EarlyPorts | None = None,
        node_ip6: str = "",
        shared_host: bool = False,
    ) -> None:
        """Listens on the real address ``host`` and connects to the emulated ``node_ip``.

        For ``is_node`` see ``PeerUidCheck.senders``.  ``early`` may have opened some ports already.
        On a ``shared_host``, the first node gets a port, and another takes over when that stops.
        """
        self._shared_host = shared_host
        self._early = early
        self._guard = guard or PeerUidCheck(log)
        self._is_node = is_node
        self._of_network: frozenset[tuple[str, int]] = frozenset()
        self._boundary = boundary
        self._node_ip = node_ip
        self._node_ip6 = node_ip6
        self._ipv6_only: frozenset[tuple[str, int]] = frozenset()
        self._host = host
        self._log = log
        self._wanted: tuple[tuple[str, int], ...] = ()
        self._changed = asyncio.Event()
        # Set when each wanted port was tried.
        self._settled = asyncio.Event()
        self._listeners: dict[tuple[str, int], Listener] = {}
        self._published: list[Listener] = []
        # Why a port is not open, if that has already been logged.
        self._reported: dict[tuple[str, int], str | None] = {}
        # The host's port for each privileged port that was moved by UNPRIVILEGED_OFFSET.
        self._moved: dict[tuple[str, int], int] = {}
        self._relays = Relays(log)
        self._sockets = HostSockets(boundary.loop)
        # Called with the protocol and real port of each open socket.
        self.on_applied: Callable[[list[tuple[str, int]]], None] | None = None

    def set_ports(
        self,
        ports: Iterable[tuple[str, int]],
        ipv6_only: Iterable[tuple[str, int]] = (),
        of_network: Iterable[tuple[str, int]] = (),
    ) -> None:
        """Set the wanted (protocol "tcp" or "udp", port) pairs; takes effect in ``run``.

        New clients of ``ipv6_only`` ports, also of published ones, are relayed to ``node_ip6``.
        Those ``of_network`` control the pod network, so they are guarded at every address.
        """
        self._of_network = frozenset(of_network)
        self._ipv6_only = frozenset(ipv6_only)
        self._wanted = tuple(sorted(set(ports)))
        self._settled.clear()
        self._changed.set()

    def real_port(self, protocol: str, port: int) -> int:
        """Return the host's port that is forwarded to a port of the node; 0 if it is not open."""
        key = (protocol, port)
        return self._moved.get(key, port) if key in self._listeners else 0

    def _target(self, protocol: str, port: int) -> tuple[str, int]:
        return self._node_ip6 if (protocol, port) in self._ipv6_only else self._node_ip, port

    async def until_settled(self) -> None:
        """Return when the wanted ports are open, or the reason for a failure is logged."""
        await self._settled.wait()

    async def publish(self, ports: Iterable[PublishedPort]) -> None:
        """Open ports that stay open, each at its own address; raises UsageError for a taken one."""
        for each in ports:
            try:
                listener = await self._open(each.protocol, each.port, each.host, each.real_port)
            except OSError as error:
                raise UsageError(
                    f"port {each.host}:{each.real_port} cannot be published "
                    f"({error.strerror}); is another program using it?"
                ) from None
            self._published.append(listener)

    async def run(self) -> None:
        """Open and close sockets until cancelled."""
        try:
            while True:
                is_complete = all(key in self._listeners for key in self._wanted)
                await wait_for_event(self._changed, None if is_complete else RETRY_S)
                self._changed.clear()
                await self._apply()
                if self.on_applied is not None:
                    self.on_applied([(at[0], self.real_port(*at)) for at in self._listeners])
                if not self._changed.is_set():
                    self._settled.set()
        finally:
            for listener in (*self._listeners.values(), *self._published):
                listener.close()
            self._relays.cancel()

    async def _apply(self) -> None:
        for key in [key for key in self._listeners if key not in self._wanted]:
            self._listeners.pop(key).close()
        for key in [key for key in self._reported if key not in self._wanted]:
            del self._reported[key]
        for key in self._wanted:
            if key in self._listeners:
                continue
            protocol, port = key
            self._moved.pop(key, None)
            try:
                try:
                    self._listeners[key] = await self._open(protocol, port, self._host, port)
                except PermissionError:
                    real = port + UNPRIVILEGED_OFFSET
                    self._listeners[key] = await self._open(protocol, port, self._host, real)
                    self._moved[key] = real
                self._reported.pop(key, None)
            except OSError as error:
                if self._reported.get(key) == error.strerror:
                    continue
                self._reported[key] = error.strerror
                if self._shared_host and linux.errno_of(error) == linux.EADDRINUSE:
                    self._log.info("another node or program serves %s:%s", self._host, port)
                    continue
                # Only clients on the host are affected: for emulated ones the rules suffice.
                self._log.error(
                    "nodePort %s/%s: cannot listen on %s (%s); is another program using it?",
                    port,
                    protocol,
                    self._host,
                    error.strerror,
                )

    async def _open(self, protocol: str, port: int, host: str, real_port: int) -> Listener:
        """Let clients of a real address reach a port of the node."""
        loop = self._boundary.loop
        is_control = (protocol, port) in self._of_network
        guard = (
            self._guard if is_control else self._guard.for_applications(protocol, host, real_port)
        )
        if protocol == "tcp":
            early = self._early if host == self._host else None
            if early is not None and (opened := early.take(real_port)) is not None:
                return await self._serve(port, opened)
            return await self._serve(port, guard.listen(host, real_port, PORT_NAME))
        if protocol == "udp":
            senders = guard.senders(host, real_port, PORT_NAME, self._is_node)
            transport, _ = await loop.create_datagram_endpoint(
                lambda: _UdpPort(self._boundary, lambda: self._target(protocol, port), senders),
                local_addr=(host, real_port),
            )
            return transport
        raise UsageError(f"nodePort {port}: no listener for protocol {protocol!r}")

    async def _serve(self, port: int, listener: Any) -> Listener:
        """Relay the connections of a bound socket, which is simulated in virtual time."""
        key, start_connection = ("tcp", port), self._boundary.start_connection
        ipv4, ipv6 = (
            endpoint_of((ip or self._node_ip, port)) for ip in (self._node_ip, self._node_ip6)
        )

        def start(
            protocol: asyncio.Protocol, failed: Callable[[OSError], None]
        ) -> Callable[[], object]:
            return start_connection(ipv6 if key in self._ipv6_only else ipv4, protocol, failed)

        factory = self._relays.factory_without_tasks(start, f"nodePort {port}")
        if isinstance(listener, socket.socket):
            return self._sockets.serve(listener, factory)
        return await self._boundary.loop.create_server(factory, sock=listener)


class _UdpPort(asyncio.DatagramProtocol):
    """Gives each real client its own emulated socket, so that replies reach the right one."""

    def __init__(
        self, boundary: StackNetwork, target: Callable[[], tuple[str, int]], senders: Senders | None
    ) -> None:
        self._boundary = boundary
        self._target = target
        self._senders = senders
        self._clients: dict[tuple[str, int], _UdpClient] = {}
        self._transport: asyncio.DatagramTransport | None = None
        self._dials: set[asyncio.Task[None]] = set()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.DatagramTransport", transport)

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        if self._senders is not None and not self._senders.admits(addr):
            return
        client = self._clients.get(addr)
        if client is None:
            if len(self._clients) >= MAX_UDP_CLIENTS:
                self._clients.pop(next(iter(self._clients))).close()
            assert self._transport is not None
            client = self._clients[addr] = _UdpClient(self._transport, addr)
            dial = asyncio.get_running_loop().create_task(
                self._dial(client), name=f"nodeport.udp.{self._target()[1]}"
            )
            self._dials.add(dial)
            dial.add_done_callback(self._dials.discard)
        client.send(data)

    async def _dial(self, client: _UdpClient) -> None:
        await self._boundary.create_datagram_endpoint(lambda: client, remote_addr=self._target())

    def connection_lost(self, exc: Exception | None) -> None:
        for dial in self._dials:
            dial.cancel()
        for client in self._clients.values():
            client.close()


class _UdpClient(asyncio.DatagramProtocol):
    """One real client: its emulated socket, and datagrams sent before that was open."""

    def __init__(self, real: asyncio.DatagramTransport, addr: tuple[str, int]) -> None:
        self._real = real
        self._addr = addr
        self._emulated: asyncio.DatagramTransport | None = None
        self._pending: list[bytes] = []
        self._closed = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._emulated = cast("asyncio.DatagramTransport", transport)
        if self._closed:
            self._emulated.close()
        for data in self._pending:
            self._emulated.sendto(data)
        self._pending.clear()

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        self._real.sendto(data, self._addr)

    def send(self, data: bytes) -> None:
        if self._emulated is not None:
            self._emulated.sendto(data)
        elif len(self._pending) < MAX_EARLY_DATAGRAMS:
            self._pending.append(data)

    def close(self) -> None:
        self._closed = True
        if self._emulated is not None:
            self._emulated.close()
