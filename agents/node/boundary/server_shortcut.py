"""The daemons' connections to the API server and etcd on the shortcut.

When one moves, the relay of its server takes over the host's socket, and the daemon continues on
an emulated connection to that relay.  The server notices nothing.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.owner import SERVER_CLIENT
from podwire.emulator.net.addr import format_ip, parse_address
from podwire.emulator.net.aio.shortcut import MovableTransport
from podwire.emulator.net.aio.stack_servers import Server, ServerNetwork
from podwire.emulator.net.stack.sock.tcp import Endpoint

if TYPE_CHECKING:
    import asyncio

    from podwire.agents.node.boundary.stack import BoundaryStack
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.net.aio.shortcut import Shortcut
    from podwire.emulator.net.aio.stack import StackNetwork


class ServerShortcut:
    """Chooses the path to each server; ``servers`` is the network for its clients."""

    def __init__(
        self, config: NodeConfig, network: StackNetwork, boundary: BoundaryStack, shortcut: Shortcut
    ) -> None:
        self.shortcut = shortcut
        self._config = config
        self._network = network
        self._boundary = boundary
        # The addresses that the node has for the servers at boot.
        self._sources = {each.ip: shortcut.ns.source_address(each.ip) for each in config.relays}
        # Their relays are on other machines, so connections to them cannot move.
        behind_routers = config.shared_relays if config.topology.is_routed else ()
        self._behind_routers = {format_ip(each.ip) for each in behind_routers}
        servers = [
            Server(each.host, each.host_port, format_ip(each.ip), each.port, each.socket, each.via)
            for each in config.relays
        ]
        self.servers = ServerNetwork(network, servers, self._is_emulated, self._movable)

    def _is_emulated(self, address: str) -> bool:
        ip = parse_address(address)
        if address in self._behind_routers:
            return self._config.has_routed_control or self.shortcut.is_impaired(ip)
        return not self.shortcut.leads_to(ip)

    def _movable(self, protocol: asyncio.BaseProtocol, server: Server, has_tls: bool) -> _Direct:
        kind = _OutOfBand if server.ip in self._behind_routers else _Direct
        return kind(protocol, self, Endpoint(parse_address(server.ip), server.port), has_tls)

    def connect(self, server: Endpoint, has_tls: bool) -> tuple[asyncio.Transport, ...]:
        """Return the daemon's and the relay's end of an established emulated connection."""
        root, restore = self.shortcut.ns, self.shortcut.restore
        source = self._sources[server.ip] or self._config.ip
        client = root.sockets.free_endpoint(source, server)
        # Programs that could use up the ports or narrow their range make the node leave first.
        assert client is not None
        ns, network = self._boundary.root, self._boundary.network
        if server.ip in self._config.machine.addresses:
            ns, network = root, self._network
        own_end = restore(root, client, server, is_client=True)
        own_end.owner = SERVER_CLIENT
        near = self._network.adopt(own_end)
        far = network.adopt(restore(ns, server, client, is_client=False))
        if not has_tls:
            return near, far
        from podwire.agents.kubelet.api.server import server_context
        from podwire.emulator.net.aio.restored_tls import encrypted

        # The shortcut may have no TLS, but a capture must not show tokens and Secrets.
        context = server_context(str(self._config.kubelet_cert), str(self._config.kubelet_key))
        return encrypted(near, far, context)

    def relay(self, emulated: asyncio.Transport, direct: asyncio.Transport) -> None:
        """Join the relay's end of a connection to the host's socket."""
        self._boundary.take_over(emulated, direct)


class _Direct(MovableTransport):
    def __init__(
        self, above: asyncio.BaseProtocol, owner: ServerShortcut, server: Endpoint, has_tls: bool
    ) -> None:
        super().__init__(above, owner.shortcut)
        self._owner = owner
        self._server = server
        self._has_tls = has_tls

    @property
    def remote_ip(self) -> int:
        return self._server.ip

    def move(self) -> None:
        near, far = self._owner.connect(self._server, self._has_tls)
        self._owner.relay(far, self.continue_on(near))


class _OutOfBand(_Direct):
    """Bypasses routers that the user has yet to configure; only a link fault ends that."""

    def must_move(self) -> bool:
        return self.shortcut.is_impaired(self.remote_ip)

    def check_route(self) -> None:
        """Do nothing: the node may not have a route to the server yet."""

    def move(self) -> None:
        self.abort()
