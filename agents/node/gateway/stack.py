"""The network outside a node: its gateway, and the servers that have no emulated kernel.

Each node process has a second small kernel, ``outside``, on the segment of ``eth0``.  It has the
gateway's address, from which programs on the host connect to NodePorts, and the addresses of the
API server and etcd, whose connections it relays to their real sockets.  If these run on a machine
of the cluster, the kernel answers only on their ports; on that machine, its own kernel does.  As a
router it only sends ICMP time exceeded: packets to nodes of other subnets bypass it
(``segment.py``), and packets to the Internet are dropped, as on the tutorials' machines.
"""

from __future__ import annotations

import asyncio
import functools
import logging
from typing import TYPE_CHECKING

from podwire.agents.node.gateway.host_resolver import HostResolver
from podwire.agents.node.gateway.name_server import NameServer
from podwire.emulator.net.addr import Prefix, format_ip
from podwire.emulator.net.aio.kernel_driver import KernelDriver
from podwire.emulator.net.aio.relay import Relays
from podwire.emulator.net.aio.stack import StackNetwork
from podwire.emulator.net.stack.devices.underlay import Underlay
from podwire.emulator.net.stack.ip.fib import Route, RouteType
from podwire.emulator.net.stack.kernel import Kernel

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.node.config import NodeConfig
    from podwire.emulator.host.role import RoleEnv


class Outside:
    """The kernel ``outside`` and its relays."""

    def __init__(
        self, config: NodeConfig, env: RoleEnv, node_mac: bytes, machine: Callable[[str], str]
    ) -> None:
        """``node_mac`` is the address of ``eth0``, the only neighbour.

        ``machine`` gives a machine's address by its name, "" if there is none.
        """
        self._targets = config.relays
        self._node_ip = config.ip
        self._servers: list[asyncio.AbstractServer] = []
        # The node's clients log by themselves when a server does not answer.
        self._relays = Relays(env.log, logging.DEBUG)
        self._driver: KernelDriver | None = None
        self._kernel = Kernel("outside", clock=env.clock.monotonic, rng=env.rng)
        root = self._kernel.root
        root.sysctl["net.ipv4.ip_forward"] = 1
        root.link_add("eth0", "underlay")
        servers = {relay.ip for relay in config.relays} - {config.ip}
        # Addresses of other machines, which have more ports than those of the servers there.
        self.shared_addresses = frozenset(relay.ip for relay in config.shared_relays)
        self.own_addresses = (config.gateway, *sorted(servers - self.shared_addresses))
        for ip in (*self.own_addresses, *sorted(self.shared_addresses)):
            root.addr_add("eth0", ip, config.network.length if ip in config.network else 32)
        root.link_set("eth0", up=True)
        if config.site != config.network:
            root.link_add("wan", "dummy")
            root.link_set("wan", up=True)
            root.route_replace(Route(config.site, dev="wan", scope="link"))
        root.route_replace(Route(Prefix(0, 0), type=RouteType.BLACKHOLE))
        device = root.device("eth0")
        assert isinstance(device, Underlay)
        self.device = device
        device.peer_set(config.ip, node_mac)
        self.network = StackNetwork(root, asyncio.get_running_loop())
        self._gateway = format_ip(config.gateway)
        resolver = HostResolver.of(config.external_dns) if config.external_dns else None
        self._name_server = NameServer(self.network, resolver, machine)

    def connect(self, drain: Callable[[], None]) -> None:
        """Set the function that delivers packets from here to ``eth0``."""
        self._driver = KernelDriver(self._kernel, loop=asyncio.get_running_loop(), drain=drain)

    async def start(self, node: StackNetwork) -> None:
        """Listen on the relayed addresses; on those of the node itself in its own kernel."""
        assert self._driver is not None, "connect() first"
        self._driver.start()
        await self._name_server.start(self._gateway)
        connect = asyncio.get_running_loop().create_connection
        for target in self._targets:
            dial = functools.partial(connect, host=target.host, port=target.host_port)
            serve = self._relays.factory(dial, f"relay to {target.host}:{target.host_port}")
            if target.ip == self._node_ip:
                server = await node.create_server(serve, "0.0.0.0", target.port)
            else:
                server = await self.network.create_server(serve, format_ip(target.ip), target.port)
            self._servers.append(server)

    async def close(self) -> None:
        """Stop listening and relaying."""
        self._name_server.close()
        for server in self._servers:
            server.close()
        self._relays.cancel()
        if self._driver is not None:
            self._driver.stop()
