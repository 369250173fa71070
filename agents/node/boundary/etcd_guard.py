"""Keeps pods away from etcd, which stores every Kubernetes object and asks for no credentials.

Every connection from the emulated network reaches etcd through a relay.  The relay admits it only
if it finds the client's socket on a machine of the cluster, and that socket belongs to

- one of the node's etcd clients, such as flanneld or Felix;
- a command of the node's shell; or
- a host program that ``podwire join`` has started on the node itself.

All other clients are rejected: pods, also with hostNetwork, and whatever connects on somebody's
behalf, such as a probe, a port forward, a NodePort or the API server's proxy.  The rule does not
depend on etcd's protocol, so it covers every API and an external etcd.  It needs no credential,
which a packet capture would reveal.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, Final, cast

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.owner import SERVER_CLIENT
from podwire.emulator.host.sockets.peer_uid import RejectedConnection
from podwire.emulator.net.addr import format_ip, parse_address, unmapped
from podwire.emulator.net.aio.stack_transport import INITIAL_SEQUENCE

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.host.control.transport import ControlTransport
    from podwire.emulator.host.sockets.control import Call
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.userland.shell.processes import Processes

    Factory = Callable[[], asyncio.Protocol]

REASON: Final = (
    "etcd accepts only a node's own programs, not pods; use the Kubernetes API, or run the client "
    "with 'podwire exec NODE'"
)
# The kinds of machines that exist only as addresses of the boundary stack.
_NO_KERNEL: Final = ("gateway", "server")
# A machine that does not respond within this time is frozen, and so is its client.
QUERY_TIMEOUT_S: Final = 10.0


class EtcdGuard:
    """The check of one machine's relays to etcd.

    ``joiners`` are the PIDs of the host processes that have joined the node itself.
    """

    def __init__(
        self, config: NodeConfig, kernel: Kernel, processes: Processes, control: ControlTransport
    ) -> None:
        """``processes`` is the node's process table, which no container shares."""
        self._config = config
        self._kernel = kernel
        self._processes = processes
        self._control = control
        self._queries: set[asyncio.Task[None]] = set()
        self.joiners: list[int] = []

    def protect(self, relay: Factory) -> Factory:
        """Return a protocol factory that passes only admitted connections to ``relay``."""
        return lambda: _Accepted(lambda transport: self._check(transport, relay))

    async def owns_connection(self, call: Call) -> bool:
        """Tell the machine that runs etcd whether a connection is from one of this node's own."""
        return self._is_own(**call.param("connection", dict))

    def close(self) -> None:
        """Cancel the queries to other machines."""
        for query in self._queries:
            query.cancel()

    def _check(self, transport: asyncio.Transport, relay: Factory) -> None:
        """Admit or reject a new connection, or pause it while its client's machine decides."""
        ip, port = _end(transport, "peername")
        server_isn, client_isn = transport.get_extra_info(INITIAL_SEQUENCE)
        connection = {
            "client": (format_ip(ip), port),
            "server_port": _end(transport, "sockname")[1],
            "client_isn": client_isn,
            "server_isn": server_isn,
        }
        machine = self._config.topology.by_address.get(ip)
        if self._is_own(**connection):
            _hand_over(transport, relay())
        elif machine is None or machine.name == self._config.name or machine.kind in _NO_KERNEL:
            _hand_over(transport, RejectedConnection(REASON))
        else:
            transport.pause_reading()
            query = asyncio.create_task(
                self._ask(machine.name, connection, transport, relay), name="etcd.guard"
            )
            self._queries.add(query)
            query.add_done_callback(self._queries.discard)

    async def _ask(
        self, machine: str, connection: dict[str, Any], transport: asyncio.Transport, relay: Factory
    ) -> None:
        """Let the client's machine decide; in a routed cluster, etcd can run on another."""
        from podwire.emulator.host.control.node import NodeClient

        socket = self._config.control_socket.with_stem(machine)
        try:
            async with asyncio.timeout(QUERY_TIMEOUT_S), NodeClient(socket, self._control) as node:
                is_own = await node.owns_connection(connection)
        except PodwireError, OSError:
            # Unlike a rejection, this lets a daemon try again.
            transport.abort()
            return
        if not transport.is_closing():
            _hand_over(transport, relay() if is_own else RejectedConnection(REASON))
            transport.resume_reading()

    def _is_own(
        self, client: tuple[str, int], server_port: int, client_isn: int, server_isn: int
    ) -> bool:
        """Return whether the client is one of this node's own programs.

        The initial sequence numbers identify an emulated socket, also behind NAT.  A host program
        has a real socket, which is found by its address.
        """
        kernel = self._kernel
        for ns in map(kernel.netns, kernel.netns_names()):
            for socket in ns.sockets.established().values():
                if socket.initial_sequence() == (client_isn, server_isn):
                    owner = socket.owner
                    return owner is SERVER_CLIENT or (
                        owner is not None and owner.pid_namespace is self._processes.running
                    )
        if not self.joiners:
            return False
        from podwire.emulator.host.linux.real_connections import is_connection_of

        return is_connection_of(self.joiners, (parse_address(client[0]), client[1]), server_port)


class _Accepted(asyncio.Protocol):
    """A connection until the guard has decided on it."""

    def __init__(self, check: Callable[[asyncio.Transport], None]) -> None:
        self._check = check

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._check(cast("asyncio.Transport", transport))

    def eof_received(self) -> bool:
        return True


def _end(transport: asyncio.Transport, name: str) -> tuple[int, int]:
    host, port = transport.get_extra_info(name)[:2]
    return unmapped(parse_address(host)), port


def _hand_over(transport: asyncio.Transport, protocol: asyncio.Protocol) -> None:
    transport.set_protocol(protocol)
    protocol.connection_made(transport)
