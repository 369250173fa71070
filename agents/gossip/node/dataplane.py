"""Programs one IP family of a node's kernel: a tunnel, and the routes to other nodes' pods."""

from __future__ import annotations

import contextlib
import functools
from typing import TYPE_CHECKING, Final

from podwire.agents.gossip.core.streams import REMEMBERED
from podwire.agents.gossip.node.traffic import IpipCounters
from podwire.agents.gossip.settings import GOSSIP
from podwire.agents.pod_network.rules import PodRules
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.control.wants import (
    FORWARDING_OF,
    WantedDevice,
    WantedRoute,
    Wants,
    restart_command,
)
from podwire.emulator.net.addr import Prefix
from podwire.emulator.net.stack.ip.fib import Route, RouteType
from podwire.emulator.net.wire import ipip

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence

    from podwire.agents.gossip.core.routing import PodRoute
    from podwire.agents.gossip.node.traffic import Counters
    from podwire.emulator.host.control.wants import WantedVtep
    from podwire.emulator.net.stack.netns import NetNs

TUNNEL: Final = "tunl0"
# The size of the tunnel's outer header.
OVERHEAD: Final = 20
PROTOCOL: Final = "gossip"
RELAY_CHAIN: Final = "GOSSIP-RELAY"
# The packet mark that keeps gossip and the tunnels on the direct link; see ``node_traffic``.
DIRECT_MARK: Final = 0x400


class Tunnel:
    """The device that carries packets of pods to other nodes: IP in IP, unless overridden."""

    name = TUNNEL
    overhead = OVERHEAD
    # See ``WantedDevice``.
    vxlan = 0, 0

    def __init__(self, linux: NetNs, nic: str, own_ip: int) -> None:
        self._linux = linux
        self._own_ip = own_ip
        self.counters: Counters = IpipCounters(linux.netfilter.conntrack, own_ip)
        # The largest pod packet that fits into the NIC's MTU when it is encapsulated.
        self.mtu = linux.device(nic).mtu - self.overhead

    def create(self) -> None:
        """Create the device."""
        self._linux.link_add(self.name, "ipip", mtu=self.mtu)

    @property
    def is_up(self) -> bool:
        """True if the device exists and is up."""
        device = self._linux.link_table.by_name.get(self.name)
        return device is not None and device.up

    def packets(self) -> tuple[int, int]:
        """Return how many packets the device has sent and received."""
        device = self._linux.link_table.by_name.get(self.name)
        return (0, 0) if device is None else (device.tx.packets, device.rx.packets)

    def mtu_to(self, node: int) -> int:
        """Return ``mtu``, or less if the device or the direct path to a node is narrower."""
        linux, mtu = self._linux, self.mtu
        # Without the mark, this would be the MTU of the detour to the node's address.
        if (route := linux.route_output(node, mark=DIRECT_MARK)) and route.dev:
            mtu = min(mtu, linux.v4.ip.path_mtu(node, route, None) - self.overhead)
        device = linux.link_table.by_name.get(self.name)
        return mtu if device is None else min(mtu, device.mtu)

    def send_raw(self, packet: bytes, node: int) -> None:
        """Encapsulate a packet and send it to the node with this address, without any route."""
        self._linux.output(ipip.encapsulate(packet, self._own_ip, node))

    def next_hop(self, node: int) -> int:
        """Return the gateway of routes that lead to the node with this IPv4 address."""
        return node

    def set_peers(self, routes: Iterable[PodRoute], *, repairs: bool = False) -> None:
        """Prepare the device for the gateways of these routes, and forget all others."""

    def vteps(self) -> Sequence[WantedVtep]:
        """Return what ``set_peers`` has written."""
        return ()


class Dataplane:
    """The part of the kernel that belongs to the gossip network, in the family of ``pod_cidr``."""

    def __init__(self, linux: NetNs, tunnel: Tunnel, pod_cidr: Prefix) -> None:
        """``linux`` is the node's root namespace."""
        self._linux = linux
        self._tunnel = tunnel
        self._version = pod_cidr.version
        self._forwarding = FORWARDING_OF[self._version]
        self._rules = PodRules(linux, pod_cidr, tunnel.name, chain=RELAY_CHAIN)
        self._subnets: tuple[Prefix, ...] = ()
        # The routes to other nodes' subnets, and those in the kernel, which omit the own subnets.
        self._wanted: dict[Prefix, PodRoute] = {}
        self._routes: dict[Prefix, Route] = {}

    def start(self) -> None:
        """Make the tunnel and the rules."""
        self._set_up_tunnel()
        self._rules.install(self._subnets)

    def _set_up_tunnel(self) -> None:
        if self._tunnel.name not in self._linux.devices:
            self._tunnel.create()
        self._linux.link_set(self._tunnel.name, up=True)
        name, value = self._forwarding
        self._linux.sysctl[name] = value

    def repair(self) -> None:
        """Restore the tunnel, its address, the routes and the rules."""
        self.start()
        for subnet in self._subnets:
            self._linux.route_replace(_blackhole(subnet))
        self.restore_tunnel()

    def restore_tunnel(self) -> None:
        """Restore what the kernel deletes when the tunnel goes down; it must be up."""
        linux, device = self._linux, self._tunnel.name
        present = [each.ip for each in linux.addrs(version=self._version) if each.dev == device]
        if self._subnets and self._subnets[0].network not in present:
            linux.addr_add(device, *Prefix.single(self._subnets[0].network))
        self._tunnel.set_peers(self._wanted.values(), repairs=True)
        for route in self._routes.values():
            linux.route_replace(route)

    def wants(self, address_of: Callable[[str], int]) -> Wants:
        """The tunnel, routes and rules; ``address_of`` returns the address of a node."""
        addresses = [Prefix.single(subnet.network) for subnet in self._subnets[:1]]
        routes = [WantedRoute(_blackhole(subnet)) for subnet in self._subnets]
        routes += [
            WantedRoute(route, address_of(self._wanted[subnet].node))
            for subnet, route in self._routes.items()
        ]
        return Wants(
            GOSSIP,
            restart_command(GOSSIP),
            [
                WantedDevice(
                    self._tunnel.name,
                    self._tunnel.mtu,
                    addresses=addresses,
                    vxlan=self._tunnel.vxlan,
                )
            ],
            routes,
            self._tunnel.vteps(),
            sysctls=[self._forwarding],
            chains=self._rules.wanted_chains(),
        )

    def set_subnets(self, subnets: tuple[Prefix, ...]) -> None:
        """Set the subnets of the node's own pods; the tunnel has the first one's first address."""
        old, self._subnets = self._subnets, subnets
        self._rules.set_subnets(subnets)
        for subnet in old:
            if subnet not in subnets:
                self._linux.route_del(_blackhole(subnet))
                self._set_route(subnet)
        for subnet in subnets:
            if subnet not in old:
                self._set_route(subnet)
                # Packets for addresses without a pod must not leave by the default route.
                self._linux.route_replace(_blackhole(subnet))
        if subnets[:1] != old[:1]:
            # First the new one: with its last address a device loses all its routes.
            self._linux.addr_add(self._tunnel.name, *Prefix.single(subnets[0].network))
            if old:
                self._linux.addr_del(self._tunnel.name, *Prefix.single(old[0].network))

    def change_routes(self, changes: Mapping[Prefix, PodRoute | None]) -> None:
        """Change routes to other nodes' pods; None removes one."""
        for subnet, route in changes.items():
            if route is None:
                self._wanted.pop(subnet, None)
            else:
                self._wanted[subnet] = route
        if changes:
            self._tunnel.set_peers(self._wanted.values())
        for subnet in changes:
            self._set_route(subnet)

    def _set_route(self, subnet: Prefix) -> None:
        """Give the kernel the route that is wanted for a subnet, or none."""
        linux = self._linux
        route = None if subnet in self._subnets else self._wanted.get(subnet)
        if route is not None:
            linux.route_notes[subnet] = route.note
            gateway = self._tunnel.next_hop(route.gateway)
            made = self._routes[subnet] = _tunnel_route(subnet, self._tunnel.name, gateway)
            # If the tunnel is down or deleted, the route follows when it is up again.
            with contextlib.suppress(UsageError):
                linux.route_replace(made)
        elif subnet in self._routes:
            with contextlib.suppress(UsageError):
                linux.route_del(self._routes.pop(subnet))
            linux.route_notes.pop(subnet, None)


@functools.lru_cache(REMEMBERED)
def _tunnel_route(subnet: Prefix, device: str, gateway: int) -> Route:
    """Return a route through the tunnel; cached, so that the nodes of one process share it."""
    return Route(subnet, dev=device, gateway=gateway, protocol=PROTOCOL, onlink=True)


def _blackhole(subnet: Prefix) -> Route:
    return Route(subnet, type=RouteType.BLACKHOLE, protocol=PROTOCOL)
