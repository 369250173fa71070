"""Programs a node's kernel: the tunnel to other nodes, and the routes to their pods."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Final

from podwire.agents.gossip.core.streams import REMEMBERED
from podwire.agents.gossip.network import GOSSIP
from podwire.emulator.host.control.wants import (
    FORWARDING,
    WantedChain,
    WantedDevice,
    WantedRoute,
    Wants,
    restart_command,
)
from podwire.emulator.net.stack.ip.fib import Route, RouteType
from podwire.emulator.net.stack.netfilter.iptables.programs import run_iptables

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.agents.gossip.core.routing import PodRoute
    from podwire.emulator.net.addr import Prefix
    from podwire.emulator.net.stack.netns import NetNs

TUNNEL: Final = "tunl0"
# Of the node's network, the outer header takes so much.
OVERHEAD: Final = 20
PROTOCOL: Final = "gossip"
# Pods reach the world with their node's address.  What comes through the tunnel and leaves through
# it again takes a detour over this node.
MASQUERADE: Final = "POSTROUTING -s {pods} ! -d {pods} -j MASQUERADE"
DETOUR: Final = "FORWARD -i tunl0 -o tunl0 -j GOSSIP-DETOUR"
RULES: Final = f"""
*nat
-A {MASQUERADE}
COMMIT
*filter
:GOSSIP-DETOUR - [0:0]
-I {DETOUR}
COMMIT
"""
# If this node itself has to take a detour, such packets could run in circles.
NO_SECOND_DETOUR: Final = '-A GOSSIP-DETOUR -d {} -m comment --comment "no second detour" -j DROP\n'


class Dataplane:
    """The part of the kernel that belongs to the gossip network."""

    def __init__(self, linux: NetNs, nic: str, pod_cidr: Prefix) -> None:
        """``linux`` is the node's root namespace, ``nic`` its device to other nodes."""
        self._linux = linux
        # The largest packet of a pod that fits there.
        self.mtu = linux.device(nic).mtu - OVERHEAD
        self._pod_cidr = pod_cidr
        self._subnets: tuple[Prefix, ...] = ()
        # What other nodes have, and what of it is in the kernel: not what is this node's own.
        self._wanted: dict[Prefix, PodRoute] = {}
        self._routes: dict[Prefix, Route] = {}
        self._detours: set[Prefix] = set()

    def start(self) -> None:
        """Make the tunnel and the rules."""
        self._linux.link_add(TUNNEL, "ipip", mtu=self.mtu)
        self._linux.link_set(TUNNEL, up=True)
        self._linux.sysctl["net.ipv4.ip_forward"] = 1
        self._linux.netfilter.restore(RULES.format(pods=self._pod_cidr))

    def repair(self) -> None:
        """Restore the tunnel, its address, the routes and the rules."""
        linux = self._linux
        if all(link.name != TUNNEL for link in linux.links()):
            linux.link_add(TUNNEL, "ipip", mtu=self.mtu)
        linux.link_set(TUNNEL, up=True)
        linux.sysctl["net.ipv4.ip_forward"] = 1
        present = [address.ip for address in linux.addrs() if address.dev == TUNNEL]
        if self._subnets and self._subnets[0].network not in present:
            linux.addr_add(TUNNEL, self._subnets[0].network, 32)
        self._write_detours()
        masquerade = MASQUERADE.format(pods=self._pod_cidr)
        for table, verb, rule in (("nat", "-A", masquerade), ("filter", "-I", DETOUR)):
            if rule not in run_iptables(linux.netfilter, ["-t", table, "-S"]).stdout:
                linux.netfilter.restore(f"*{table}\n{verb} {rule}\nCOMMIT\n")
        for route in (*map(_blackhole, self._subnets), *self._routes.values()):
            linux.route_replace(route)

    def wants(self, address_of: Callable[[str], int]) -> Wants:
        """The tunnel, routes and rules; ``address_of`` returns the address of a node."""
        addresses = [(subnet.network, 32) for subnet in self._subnets[:1]]
        routes = [WantedRoute(_blackhole(subnet)) for subnet in self._subnets]
        routes += [
            WantedRoute(route, address_of(self._wanted[subnet].node))
            for subnet, route in self._routes.items()
        ]
        masquerade = MASQUERADE.format(pods=self._pod_cidr)
        rules = (("nat", masquerade.split(" ", 1)), ("filter", DETOUR.split(" ", 1)))
        return Wants(
            GOSSIP,
            restart_command(GOSSIP),
            [WantedDevice(TUNNEL, self.mtu, addresses=addresses)],
            routes,
            sysctls=[FORWARDING],
            chains=[WantedChain(table, chain, texts=[rule]) for table, (chain, rule) in rules],
        )

    def _write_detours(self) -> None:
        rules = "".join(NO_SECOND_DETOUR.format(subnet) for subnet in sorted(self._detours))
        self._linux.netfilter.restore(f"*filter\n:GOSSIP-DETOUR - [0:0]\n{rules}COMMIT\n")

    def set_subnets(self, subnets: tuple[Prefix, ...]) -> None:
        """Set the subnets of the node's own pods; the tunnel has the first one's first address."""
        old, self._subnets = self._subnets, subnets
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
            self._linux.addr_add(TUNNEL, subnets[0].network, 32)
            if old:
                self._linux.addr_del(TUNNEL, old[0].network, 32)

    def change_routes(self, changes: Mapping[Prefix, PodRoute | None]) -> None:
        """Change routes to other nodes' pods; None removes one."""
        detours = self._detours - changes.keys()
        for subnet, route in changes.items():
            if route is None:
                self._wanted.pop(subnet, None)
                continue
            self._wanted[subnet] = route
            if route.helper:
                detours.add(subnet)
        if detours != self._detours:
            # First the rules: there is no moment in which packets could run in circles.
            self._detours = detours
            self._write_detours()
        for subnet in changes:
            self._set_route(subnet)

    def _set_route(self, subnet: Prefix) -> None:
        """Give the kernel the route that is wanted for a subnet, or none."""
        linux = self._linux
        route = None if subnet in self._subnets else self._wanted.get(subnet)
        if route is not None:
            linux.route_notes[subnet] = route.note
            made = self._routes[subnet] = _tunnel_route(subnet, route.gateway)
            linux.route_replace(made)
        elif subnet in self._routes:
            linux.route_del(self._routes.pop(subnet))
            linux.route_notes.pop(subnet, None)


@functools.lru_cache(REMEMBERED)
def _tunnel_route(subnet: Prefix, gateway: int) -> Route:
    """Nodes that run on one loop have the same routes."""
    return Route(subnet, dev=TUNNEL, gateway=gateway, protocol=PROTOCOL, onlink=True)


def _blackhole(subnet: Prefix) -> Route:
    return Route(subnet, type=RouteType.BLACKHOLE, protocol=PROTOCOL)
