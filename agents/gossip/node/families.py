"""Applies the subnets and routes that gossip decides in IPv4 to each of the cluster's families."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

from podwire.agents.gossip.node.dataplane import Dataplane, Tunnel
from podwire.agents.gossip.node.node_traffic import NodeTraffic
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.agents.gossip.core.node_routes import NodeHops
    from podwire.agents.gossip.core.routing import NodeIps, PodRoute
    from podwire.agents.gossip.settings import GossipNetworkSettings
    from podwire.agents.pod_network import Machine
    from podwire.emulator.host.control.wants import Wants
    from podwire.emulator.host.gate import Gate
    from podwire.emulator.net.addr import Prefix


class Dataplanes:
    """One ``Dataplane`` for each family, with the same methods."""

    def __init__(self, network: GossipNetworkSettings, machine: Machine) -> None:
        self._network = network
        self._kernel = machine.kernel
        linux, tunnels = machine.kernel.root, dict[int, Tunnel]()
        if 4 in network.ip_families:
            tunnels[4] = Tunnel(linux, machine.nic, machine.config.ip)
        if 6 in network.ip_families:
            from podwire.agents.gossip.node.vxlan_tunnel import VxlanTunnel

            tunnels[6] = VxlanTunnel(machine, network.ip_families)
        self.tunnels: Mapping[int, Tunnel] = tunnels
        # Pods get the smallest MTU of the tunnels.
        self.mtu = min(tunnel.mtu for tunnel in tunnels.values())
        self._planes = {
            pods.version: Dataplane(linux, tunnels[pods.version], pods)
            for pods in network.pod_cidrs
        }
        # Nodes always have an IPv4 address, whose packets VXLAN can carry too.
        carriers = tunnels if 4 in tunnels else {4: tunnels[6], **tunnels}
        self._node_traffic = [
            NodeTraffic(version, tunnel, network, machine) for version, tunnel in carriers.items()
        ]

    def start(self) -> None:
        for plane in self._planes.values():
            plane.start()

    def repair(self) -> None:
        for plane in self._planes.values():
            plane.repair()
        for traffic in self._node_traffic:
            traffic.repair()

    async def follow_links(self, gate: Gate) -> None:
        """Restore a tunnel's address and routes whenever it comes up again, until cancelled."""
        down: set[int] = set()
        came_up: asyncio.Queue[int] = asyncio.Queue()

        def kernel_changed() -> None:
            for version, tunnel in self.tunnels.items():
                if not tunnel.is_up:
                    down.add(version)
                elif version in down:
                    down.remove(version)
                    came_up.put_nowait(version)

        self._kernel.watchers.append(kernel_changed)
        try:
            kernel_changed()
            while True:
                version = await came_up.get()
                await gate.until_open()
                self._restore_tunnel(version)
        finally:
            self._kernel.watchers.remove(kernel_changed)

    def _restore_tunnel(self, version: int) -> None:
        # The kernel refuses if the device is down again, or if IPv6 is disabled on it.
        with contextlib.suppress(UsageError):
            self._planes[version].restore_tunnel()
        for traffic in self._node_traffic:
            if traffic.tunnel is self.tunnels[version]:
                traffic.restore_routes()

    def wants(self, address_of: Callable[[str], int]) -> list[Wants]:
        of_pods = [plane.wants(address_of) for plane in self._planes.values()]
        return [*of_pods, *(traffic.wants() for traffic in self._node_traffic)]

    def in_use(self, subnets: tuple[Prefix, ...]) -> list[Prefix]:
        """Return the subnets from which the pods of a node with ``subnets`` get addresses."""
        return [each for version in self._planes for each in self._of_family(version, subnets)]

    def _of_family(self, version: int, subnets: tuple[Prefix, ...]) -> tuple[Prefix, ...]:
        if version == 4:
            return subnets
        return tuple(filter(None, map(self._network.subnet6_of, subnets[:1])))

    def set_subnets(self, subnets: tuple[Prefix, ...]) -> None:
        for version, plane in self._planes.items():
            plane.set_subnets(self._of_family(version, subnets))

    def route_nodes(self, hops: NodeHops, nodes: Mapping[str, NodeIps]) -> None:
        """Route the nodes' own addresses."""
        for traffic in self._node_traffic:
            traffic.update(hops, nodes)

    def change_routes(self, changes: Mapping[Prefix, PodRoute | None]) -> None:
        if 4 in self._planes:
            self._planes[4].change_routes(changes)
        if 6 in self._planes:
            self._planes[6].change_routes(
                {
                    subnet6: route if route is not None and route.subnet6 else None
                    for subnet, route in changes.items()
                    for subnet6 in self._of_family(6, (subnet,))
                }
            )
