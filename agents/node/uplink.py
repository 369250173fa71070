"""Connects a node's NIC to the other machines, its boundary stack and programs on the host."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.agents.node.boundary.early_ports import EarlyPorts
from podwire.agents.node.boundary.host_ports import HostPorts
from podwire.agents.node.boundary.node_ports import NodePorts
from podwire.agents.node.boundary.reconnect import reconnect_on_lower_mtu
from podwire.agents.node.boundary.server_shortcut import ServerShortcut
from podwire.agents.node.boundary.stack import BoundaryStack
from podwire.agents.node.peers import Peers
from podwire.agents.node.startup_barrier import StartupBarrier
from podwire.agents.node_base.links import Links
from podwire.agents.node_base.underlay_map import UnderlayEntry, changes
from podwire.emulator.base import linux
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip, format_mac, parse_ip
from podwire.emulator.net.aio.shortcut import Shortcut
from podwire.emulator.net.aio.stack import StackNetwork
from podwire.emulator.net.stack.devices.underlay import Underlay
from podwire.emulator.net.topology import MANAGEMENT_NIC

if TYPE_CHECKING:
    from podwire.agents.node.boundary.etcd_guard import EtcdGuard
    from podwire.agents.node.platform import Platform
    from podwire.agents.node_base.underlay_map import OnChange
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.net.link import LinkTransport
    from podwire.emulator.net.stack.kernel import Kernel

LOOKUP_INTERVAL_S: Final = 0.5


def bind_error(error: OSError, host: str, vxlan_port: int, carrier_port: int) -> UsageError:
    """Explain why a node cannot open its UDP ports."""
    is_taken = linux.errno_of(error) == linux.EADDRINUSE
    hint = "; stop the program or node that uses them" if is_taken else ""
    return UsageError(
        f"cannot bind UDP ports {vxlan_port} and {carrier_port} on {host}: "
        f"{error.strerror or error}{hint}"
    )


class Uplink:
    """Everything on the far side of the NIC, and the sockets of the node's root namespace."""

    def __init__(
        self, config: NodeConfig, env: RoleEnv, platform: Platform, kernel: Kernel
    ) -> None:
        self._config = config
        self._platform = platform
        # The IPv6 addresses of other machines, by name.
        self._reported_ip6: dict[str, int] = {}
        self._early_ports = EarlyPorts(config.root, config.host, env.log, env.guard)
        is_routed = config.topology.is_routed
        eth0 = kernel.root.device(MANAGEMENT_NIC if is_routed else config.machine.nic.name)
        assert isinstance(eth0, Underlay)
        self.nic = eth0
        self.boundary = BoundaryStack(config, env, eth0, self._addresses_of)
        self._table = eth0.table
        if config.ip6 and not is_routed:
            owners = config.topology.by_address
            eth0.table.subnet6 = config.network6
            eth0.table.planned_owner = lambda ip: owners[ip].ip if ip in owners else 0
        servers = {relay.name for relay in config.relays}
        self.links: Links = Links(
            config.name, config.ip, config.topology, servers, env, eth0, self.boundary
        )
        self.transport = self._connect_fabric(env, kernel) if is_routed else self._connect(kernel)
        own = {config.ip, *self.boundary.own_addresses}
        self.peers: Peers = Peers(config, env, self.transport, self.links, own)
        # Also receives the changes of peers.
        self.on_peers: OnChange = lambda up, removed: None
        self.barrier = StartupBarrier(is_over=not env.gathers)
        hosts = {config.name: [format_ip(ip) for ip in (config.ip, config.ip6) if ip]}
        self.network = StackNetwork(kernel.root, asyncio.get_running_loop(), hosts=hosts)
        self.shortcut = Shortcut(kernel.root, eth0.mtu, self.links.are_impaired, self._mac_of)
        if config.emulates_control:
            self.shortcut.leave()
        self.links.on_change.append(self.shortcut.review)
        # For the clients of the API server and etcd.
        self.servers = ServerShortcut(config, self.network, self.boundary, self.shortcut).servers
        reconnect_on_lower_mtu(kernel.root)
        self.node_ports = NodePorts(
            self.boundary.network,
            node_ip=format_ip(config.ip),
            host=config.host,
            log=env.log,
            guard=env.guard,
            is_node=config.is_node,
            early=self._early_ports,
            shared_host=config.shared_host,
            node_ip6=format_ip(config.ip6) if config.ip6 else "",
        )
        if config.port_lists is not None:
            from podwire.agents.node_base.port_list import PORTS, PortList

            listed = PortList(config.port_lists, config.host + PORTS, env.log)
            self.node_ports.on_applied = listed.write
        self.host_ports = HostPorts(self.node_ports, self._early_ports, min(config.families))

    def _mac_of(self, ip: int) -> bytes | None:
        """Return what a machine on the NIC's link answers to ARP, if that is known."""
        if ip in self.boundary.own_addresses:
            return self.boundary.device.mac
        if ip in self._config.machine.addresses:
            return self.nic.mac
        planned = self._config.topology.by_address.get(ip)
        return None if planned is None else planned.nic.mac

    def _addresses_of(self, name: str) -> list[int]:
        """Return the addresses that the boundary stack's name server gives a machine."""
        if not (text := self.links.node_address(name)):
            return []
        planned = self._config.topology.by_name.get(name)
        ip6 = self._reported_ip6.get(name, 0 if planned is None else planned.ip6)
        return [parse_ip(text), ip6] if ip6 else [parse_ip(text)]

    def _connect(self, kernel: Kernel) -> LinkTransport:
        return self._platform.link(
            kernel,
            self.boundary.segment,
            lambda source, packet: self.peers.learn(source, packet),
            (self._config.vxlan_port, self._config.carrier_port),
        )

    def _connect_fabric(self, env: RoleEnv, kernel: Kernel) -> LinkTransport:
        from podwire.agents.node.fabric.impairments import NicImpairments
        from podwire.agents.node.fabric.switchboard import Switchboard

        switchboard = Switchboard(self._config, self._platform, kernel, self.boundary.segment)
        impairments = NicImpairments(self._config, env.rng, switchboard.nics, self.links)
        impairments.update()
        self.links.on_change.append(impairments.update)
        return switchboard

    async def start(self, etcd_guard: EtcdGuard) -> None:
        """Start the link transport, boundary stack and published ports; raise UsageError."""
        config = self._config
        try:
            await self.transport.start()
        except OSError as error:
            raise bind_error(error, config.host, config.vxlan_port, config.carrier_port) from None
        await self.boundary.start(self.network, etcd_guard)
        await self.node_ports.publish(config.published)
        if config.pod_network.discovers_nodes and config.find_nodes is None:
            # The network's daemons discover only each other.
            others = (*config.machines, *(() if config.has_kubelet else config.nodes))
            self.peers_changed([each for each in others if each.name != config.name], [])

    async def run(self) -> None:
        """Track the peers and forward the host's ports until cancelled."""
        config = self._config
        async with asyncio.TaskGroup() as group:
            if not config.pod_network.discovers_nodes:
                own = UnderlayEntry(
                    config.name,
                    format_ip(config.machine.ip),
                    format_mac(config.machine.nic.mac),
                    config.host,
                    self.transport.vxlan_port,
                    self.transport.carrier_port,
                    config.pod_network.ports.bgp,
                    format_ip(config.ip6) if config.ip6 else "",
                )
                finding = self._platform.find_peers(own, self.peers_changed, self.barrier)
                group.create_task(finding, name="node.underlay")
            elif config.find_nodes is not None and config.machines:
                group.create_task(self._follow_machines(), name="node.underlay")
            group.create_task(self.node_ports.run(), name="node.ports")

    async def _follow_machines(self) -> None:
        """Look up the separately started machines that the network's daemons do not discover."""
        config = self._config
        assert config.find_nodes is not None
        assert config.find_machines is not None
        known: dict[bytes, UnderlayEntry] = {}
        while True:
            others = (*config.find_machines(), *(() if config.has_kubelet else config.find_nodes()))
            found = {each.ip.encode(): each for each in others}
            if found != known:
                self.peers_changed(*changes(known, found))
                known = found
            await asyncio.sleep(LOOKUP_INTERVAL_S)

    def peers_changed(self, up: list[UnderlayEntry], removed: list[UnderlayEntry]) -> None:
        """Apply new or changed underlay addresses of other machines, and removed ones."""
        for entry in up if self._config.ip6 else ():
            if entry.ip6:
                self._table.add_ipv6(entry.ip6_number, entry.ip_number)
        current, lost = self.peers.change(up, removed)
        for entry in current if self._config.ip6 else ():
            if entry.ip6:
                self._reported_ip6[entry.name] = entry.ip6_number
                # Machines in different IPv4 subnets share the link if they share the IPv6 one.
                if self._table.is_in_subnet(entry.ip6_number):
                    self._table.join(entry.ip_number)
        if self._config.pod_network.discovers_nodes:
            # For such a network, a node that has only lost its host address is still a member.
            self.on_peers(up, removed)
        else:
            self.on_peers(current, lost)

    async def close(self) -> None:
        """Close all sockets."""
        self._early_ports.close()
        await self.boundary.close()
        await self.transport.close()
