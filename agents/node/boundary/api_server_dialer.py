"""Opens the API server's connections to webhooks, extension servers and proxied pods.

A node may always connect to its own pods, whatever their NetworkPolicies allow.  The API server is
on another machine, so its connections must not start in the node's kernel.  They start in the
boundary stack, from the API server's address, and enter the node through its NIC.  Policies, the
node's firewall and the faults of the link to the control plane then apply to their packets.

The boundary stack has no route to pods, like the network around a real node.  So each destination
gets a route through the node, in a table that only packets from the API server's address use.

An API server that runs on a node has no address in the boundary stack.  It sends all its
connections to that node (agents/apiserver/proxy/routes.py), where they start in the node's kernel.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base import linux
from podwire.emulator.net.addr import Prefix, format_ip, ip_version, parse_address
from podwire.emulator.net.stack.ip.fib import Route
from podwire.emulator.net.stack.ip.rules import Rule

if TYPE_CHECKING:
    import asyncio
    import ssl
    from collections.abc import Callable

    from podwire.agents.node.boundary.stack import BoundaryStack
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.net.aio.stack import StackNetwork
    from podwire.emulator.net.aio.stack_connector import Dialer

TABLE: Final = "100"
# Before the rule of the main table.
RULE_PREFERENCE: Final = 100


def api_server_dialer(config: NodeConfig, boundary: BoundaryStack, node: StackNetwork) -> Dialer:
    """Return the network of the API server's connections; ``node`` is that of the node's kernel."""
    addresses = [ip for each in config.relays if each.name == "controlplane" for ip in each.ips]
    sources = {ip_version(ip): ip for ip in addresses if ip in boundary.own_addresses}
    if not sources:
        return node
    next_hops = {ip_version(ip): ip for ip in (config.ip, config.ip6) if ip}
    return _BoundaryDialer(boundary, node, sources, next_hops)


class _BoundaryDialer:
    """A ``Dialer``; ``sources`` and the node's addresses ``next_hops`` are by IP version."""

    def __init__(
        self,
        boundary: BoundaryStack,
        node: StackNetwork,
        sources: dict[int, int],
        next_hops: dict[int, int],
    ) -> None:
        self._boundary = boundary
        self._node = node
        self._sources = sources
        self._next_hops = next_hops
        # By destination.  Those without a connection are removed when the next one is added.
        self._routes: dict[int, Route] = {}
        for version, source in sources.items():
            rule = Rule(RULE_PREFERENCE, src=Prefix.single(source), iif="lo", table=TABLE)
            boundary.root.routing_policy(version).add(rule)

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        return self._node.loop

    async def create_connection[P: asyncio.BaseProtocol](
        self,
        factory: Callable[[], P],
        host: str,
        port: int,
        *,
        ssl: ssl.SSLContext | None = None,
        server_hostname: str | None = None,
    ) -> tuple[asyncio.Transport, P]:
        """Like ``loop.create_connection``."""
        address = (await self._node.getaddrinfo(host))[0]
        destination = parse_address(address)
        version = ip_version(destination)
        if version not in self._sources or version not in self._next_hops:
            raise linux.error(linux.ENETUNREACH)
        self._route_through_node(destination, self._next_hops[version])
        return await self._boundary.network.create_connection(
            factory,
            address,
            port,
            local_addr=(format_ip(self._sources[version]), 0),
            ssl=ssl,
            server_hostname=server_hostname or host,
        )

    def _route_through_node(self, destination: int, node: int) -> None:
        if destination == node or destination in self._routes:
            return
        root = self._boundary.root
        in_use = {each.remote.ip for each in root.sockets.tcp_connections()}
        for unused in [ip for ip in self._routes if ip not in in_use]:
            root.route_del(self._routes.pop(unused))
        nic = self._boundary.device.name
        route = Route(Prefix.single(destination), dev=nic, gateway=node, onlink=True, table=TABLE)
        root.route_replace(route)
        self._routes[destination] = route
