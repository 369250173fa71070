"""Connects the NICs of a machine to its lanes (``core/neighbors.py``) and to its boundary stack."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from podwire.agents.node.fabric.carrier import Carrier
from podwire.agents.node.fabric.core.neighbors import (
    adjacent_ports,
    lane_count,
    lane_ports,
    machine_at,
    neighbors,
)
from podwire.agents.node.fabric.interfaces import device_of
from podwire.agents.node.peers import sender_of
from podwire.emulator.net.link import LinkCounters, Peer
from podwire.emulator.net.topology import mac_of

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.node.platform import Platform
    from podwire.agents.node.segment import Segment
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.net.link import Address, LinkTransport
    from podwire.emulator.net.stack.devices.underlay import Egress, GsoPacket, Underlay
    from podwire.emulator.net.stack.kernel import Kernel

    Item = Egress | GsoPacket


class _NoTimers:
    """The kernel of all lanes but the first, whose transport runs the real one."""

    def __init__(self) -> None:
        self.on_work: Callable[[], None] = lambda: None

    def get_timer(self) -> float | None:
        return None

    def handle_timer(self) -> None:
        """Nothing is ever due."""


class _Lane:
    """The ``LinkDevice`` of one transport."""

    transport: LinkTransport

    def __init__(self, nics: dict[int, Underlay], collect: Callable[[], None]) -> None:
        """``nics`` has the NIC of each peer; ``collect`` fills ``pending``."""
        self._nics = nics
        self._collect = collect
        self.pending: list[Item] = []
        self.takes_gso: Callable[[int], bool] = lambda ip: False
        self.send_now: Callable[[Item], bool] = lambda item: False

    @property
    def egress(self) -> list[Item]:
        self._collect()
        return self.pending

    def receive_vxlan(self, src_ip: int, src_port: int, payload: bytes, segment_size: int) -> None:
        self._nics[src_ip].receive_vxlan(src_ip, src_port, payload, segment_size)

    def receive_carrier(self, payload: bytes, segment_size: int, src_ip: int) -> None:
        self._nics[src_ip].receive_carrier(payload, segment_size, src_ip)

    def receive_gso(self, src_ip: int, item: GsoPacket) -> None:
        self._nics[src_ip].receive_gso(src_ip, item)

    def peer_set(self, ip: int, mac: bytes) -> None:
        self._nics[ip].peer_set(ip, mac)

    def peer_del(self, ip: int) -> None:
        self._nics[ip].peer_del(ip)


class Switchboard:
    """A ``LinkTransport`` for all NICs.  Its peers are machines, by any of their addresses."""

    def __init__(
        self, config: NodeConfig, platform: Platform, kernel: Kernel, management: Segment
    ) -> None:
        self._config = config
        self._management = management
        machine = config.machine
        self.nics = {nic.name: device_of(kernel.root, nic.name) for nic in machine.interfaces}
        # By the addresses of the neighbors' interfaces.
        self._nic_of: dict[int, Underlay] = {}
        self._lane_of: dict[int, _Lane] = {}
        # All known machines, and the interfaces of the neighbors among them by their socket.
        self._machines: dict[int, Peer] = {}
        self._connected: dict[Address, list[int]] = {}
        # The transmit queue of all NICs.
        self._egress: list[Item] = []
        self._lanes: list[_Lane] = []
        for number in range(lane_count(config.topology, machine)):
            lane = _Lane(self._nic_of, (lambda: None) if number else self._collect)
            ports = lane_ports(number, (config.vxlan_port, config.carrier_port))
            timed = _NoTimers() if number else kernel
            lane.transport = platform.link(timed, lane, self._learn, ports)
            self._lanes.append(lane)
        self._first = self._lanes[0].transport
        for nic in machine.interfaces:
            self._attach(self.nics[nic.name], nic.addresses[0].ip, nic.segment)

    def _attach(self, nic: Underlay, ip: int, segment: str) -> None:
        config = self._config
        nic.machine_ip = ip
        nic.egress = self._egress
        nic.takes_gso, nic.send_now = self._takes_gso, self._send_now
        nic.table.all_send_frames = True
        nic.table.is_planned = partial(self._is_planned, segment)
        ports = config.topology.ports[segment]
        if config.ip6:
            owners = {each.ip: port.ip for port in ports for each in port.interface.addresses[1:]}
            nic.table.planned_owner = lambda ip: owners.get(ip, 0)
        # Racks and the clients' network have a switch, however few machines they have.
        is_switched = any(m.role in ("tor", "border") and m.nic is each for m, each in ports)
        if len(ports) == 2 and not is_switched:
            nic.cable = Carrier(nic, next(port.ip for port in ports if port.ip != ip))
        if config.machine.gateways == (config.gateway,) and ip == config.machine.ip:
            # The gateway answers ARP, and drops everything for other networks.
            nic.table.servers.add(config.gateway)
            nic.peer_set(config.gateway, mac_of(config.gateway))
            if config.gateway6:
                nic.table.servers.add(config.gateway6)
                nic.table.add_ipv6(config.gateway6, config.gateway)

    def _is_planned(self, segment: str, ip: int) -> bool:
        return any(port.ip == ip for port in self._config.topology.ports[segment])

    # -- LinkTransport ---------------------------------------------------------------------------

    async def start(self) -> None:
        """Start the lanes, and connect the neighbors of the plan."""
        for lane in self._lanes:
            await lane.transport.start()
        config = self._config
        ports = adjacent_ports(config.topology, config.machine)
        names = {port.machine.name for port in ports} - {config.name}
        for entry in (*config.machines, *config.nodes):
            if entry.name in names:
                self.set_peer(entry.ip_number, entry.underlay, entry.vxlan_port, entry.carrier_port)

    async def close(self) -> None:
        """See ``LinkTransport``."""
        for lane in self._lanes:
            await lane.transport.close()

    @property
    def vxlan_port(self) -> int:
        """See ``LinkTransport``."""
        return self._first.vxlan_port

    @property
    def carrier_port(self) -> int:
        """See ``LinkTransport``."""
        return self._first.carrier_port

    @property
    def source_ports(self) -> tuple[int, int]:
        """See ``LinkTransport``."""
        return self._first.source_ports

    def counters(self) -> LinkCounters:
        """Return the sums of all lanes."""
        lanes = [lane.transport.counters() for lane in self._lanes]
        return LinkCounters(
            sum(each.sent for each in lanes),
            sum(each.received for each in lanes),
            sum(each.send_drops for each in lanes),
            sum(each.unknown_peer_sent for each in lanes),
            sum(each.unknown_peer_received for each in lanes),
            next((each.last_error for each in lanes if each.last_error), ""),
            sum(each.refused for each in lanes),
        )

    def flush(self) -> None:
        """See ``LinkTransport``."""
        self._first.flush()

    def set_peer(
        self, ip: int, host: str, vxlan_port: int, carrier_port: int, *, mac: bytes | None = None
    ) -> None:
        """Connect a machine to the NICs on its segments, in place of one that had its sockets."""
        peer = Peer(ip, (host, vxlan_port), (host, carrier_port))
        old, self._machines[ip] = self._machines.get(ip), peer
        if old == peer and ip in self._connected.get(peer.carrier, ()):
            return
        own, other = self._config.machine, machine_at(self._config.topology, ip)
        found = [] if other is None or other is own else neighbors(own, other)
        found = found[: len(self._lanes)]
        addresses = [each.ip for each in found]
        if old == peer and self._connected.get(peer.carrier, []) == addresses:
            return
        for socket in (peer.carrier, *(() if old is None else (old.carrier,))):
            self._disconnect(socket)
        for each in found:
            if (stale := self._lane_of.get(each.ip)) is not None:
                stale.transport.del_peer(each.ip)
            lane = self._lane_of[each.ip] = self._lanes[each.lane]
            self._nic_of[each.ip] = self.nics[each.nic]
            ports = lane_ports(each.lane, (vxlan_port, carrier_port))
            lane.transport.set_peer(each.ip, host, *ports, mac=each.mac)
        if found:
            self._connected[peer.carrier] = addresses

    def _disconnect(self, socket: Address) -> None:
        for ip in self._connected.pop(socket, ()):
            if (lane := self._lane_of.pop(ip, None)) is not None:
                lane.transport.del_peer(ip)
                del self._nic_of[ip]

    def del_peer(self, ip: int) -> None:
        """Keep the machine connected: links do not depend on etcd, whose entries expire."""

    def peers(self) -> tuple[Peer, ...]:
        """Return all known machines, also those behind routers."""
        return tuple(self._machines.values())

    def _learn(self, source: Address, payload: bytes) -> None:
        """Connect a machine that has joined, before the cluster reports it."""
        ip, config = sender_of(payload), self._config
        is_on_link = any(ip in nic.addresses[0].subnet for nic in config.machine.interfaces)
        other = machine_at(config.topology, ip) if is_on_link else None
        if other is not None and not config.shared_host:
            self.set_peer(ip, source[0], self.vxlan_port, self.carrier_port)

    # -- sending ---------------------------------------------------------------------------------

    def _takes_gso(self, ip: int) -> bool:
        lane = self._lane_of.get(ip)
        return lane is not None and lane.takes_gso(ip)

    def _send_now(self, item: Item) -> bool:
        lane = self._lane_of.get(item.dst_ip)
        return lane is not None and lane.send_now(item)

    def _collect(self) -> None:
        """Deliver to the boundary stack, and pass the NICs' other packets to their lanes."""
        self._management.egress.clear()
        egress, first = self._egress, self._lanes[0]
        if len(self._lanes) == 1:
            first.pending += egress
        else:
            for item in egress:
                self._lane_of.get(item.dst_ip, first).pending.append(item)
        egress.clear()
        for lane in self._lanes[1:]:
            if lane.pending:
                lane.transport.flush()
