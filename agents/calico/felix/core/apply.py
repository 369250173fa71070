"""Apply felix's desired state to a node's kernel: sets, tables, devices, routes, sysctls.

IP sets are created before the rules that use them and deleted after them; devices come before
routes.  Other programs' objects are not changed: routes of BIRD, rules of kube-proxy, devices of
the CNI plugin.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.calico.felix.core.elsewhere import Elsewhere
from podwire.agents.calico.felix.core.model import (
    INTERFACE_PREFIX,
    IPIP_DEVICE,
    VXLAN_DEVICES,
)
from podwire.agents.calico.felix.core.names import SET_PREFIXES, set_name
from podwire.agents.calico.felix.core.network import VXLAN_PROTOCOL, WORKLOAD_SYSCTLS
from podwire.agents.calico.felix.core.tables import sync_tables
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.memo import Memo
from podwire.emulator.net.addr import format_ip, format_mac, is_link_local
from podwire.emulator.net.stack.ip.family import FAMILIES
from podwire.emulator.net.stack.netfilter.sets.members import format_member
from podwire.emulator.net.stack.netfilter.sets.sets import MAX_MAXELEM

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from podwire.agents.calico.felix.core.chains import TableRules
    from podwire.agents.calico.felix.core.compute import Desired, WantedSet
    from podwire.agents.calico.felix.core.network import Network, Peer, Tunnel
    from podwire.agents.calico.felix.core.other_nodes import Difference
    from podwire.emulator.net.addr import Prefix
    from podwire.emulator.net.stack.ip.fib import Route
    from podwire.emulator.net.stack.netns import NetNs

# felix's MaxIpsetSize; also the largest maxelem that is supported here.
MAX_SET: Final = MAX_MAXELEM
# The sets with the addresses of all nodes.
HOST_SETS: Final = ("all-hosts-net", "all-vxlan-net")


class Programmed(NamedTuple):
    """The desired state that was applied last; ``routes`` and ``peers`` replace the network's."""

    tables: dict[str, TableRules]
    network: Network
    routes: dict[Prefix, Route]
    # By the addresses of their VTEPs.
    peers: dict[int, Peer]
    version: int


class Dataplane:
    """Programs one IP version of a node's kernel."""

    def __init__(
        self, ns: NetNs, *, vxlan_source_ports: tuple[int, int] = (0, 0), version: int = 4
    ) -> None:
        """``vxlan_source_ports`` is the range that the underlay sends from."""
        self._ns = ns
        self.version = version
        self._vxlan = VXLAN_DEVICES[version]
        self._source_ports = vxlan_source_ports
        # The kernel's errors for neighbours and routes in the last ``apply``.
        self.rejected: tuple[str, ...] = ()
        self.programmed: Programmed | None = None
        # Addresses of workloads with a route, by device.
        self._addresses: dict[str, tuple[int, ...]] = {}
        self.elsewhere = Elsewhere()
        # The sets that were applied last, and the tables with their insert mode.
        self._sets: dict[str, WantedSet] = {}
        # Each selector set's members, as the kernel prints them, without other nodes' workloads.
        self._own_members: dict[str, set[str]] = {}
        self._tables: tuple[dict[str, TableRules], bool] | None = None
        self._compared = Memo()

    def apply(self, desired: Desired, *, insert: bool = True, resync: bool = True) -> bool:
        """Apply the desired state; returns False if a device does not exist yet: try again soon.

        Unless ``resync``, rules and sets are compared with those applied last instead of the
        kernel's. ``rejected`` then contains the kernel's errors for neighbours and routes; an error
        for a device, a set or a rule raises UsageError.
        """
        self.rejected = ()
        if resync:
            self._sets, self._tables = {}, None
        self._sync_sets(desired.sets)
        netfilter = self._ns.netfilter.of(self.version)
        tables = (desired.tables, insert)
        if tables != self._tables:
            self._tables = None
            sync_tables(netfilter, desired.tables, self._compared, insert=insert)
            self._tables = tables
        netfilter.notes = dict(desired.notes)
        self._drop_sets(desired.sets)
        self.programmed = Programmed(
            desired.tables,
            desired.network._replace(routes=(), peers=()),
            {route.dst: route for route in desired.network.routes},
            {peer.address: peer for peer in desired.network.peers},
            self.version,
        )
        self._sync_tunnels(desired.network)
        self._sync_sysctls(desired.network)
        return self._sync_routes(desired.network)

    def apply_difference(self, difference: Difference) -> bool:
        """After ``apply``, bring in what has changed of other nodes and blocks.

        Returns False if the kernel rejected a change; the next ``apply`` reports which.
        """
        ns, (before, after, hosts) = self._ns, difference
        known, self.rejected = self.rejected, ()
        sets = ns.netfilter.sets
        for name in (set_name(each, self.version) for each in HOST_SETS):
            if hosts and sets.find(name) is not None:
                self._sets.pop(name, None)
                for ip, is_there in hosts.items():
                    (sets.add if is_there else sets.delete)(name, format_ip(ip), exist=True)
        self._note_difference(before, after)
        old_routes, old_peers = {*before.routes}, {*before.peers}
        # Another program may have removed them.
        for route in old_routes - {*after.routes}:
            with contextlib.suppress(UsageError):
                ns.route_del(route)
        for peer in old_peers - {*after.peers}:
            with contextlib.suppress(UsageError):
                ns.fdb_del(self._vxlan, peer.mac)
            with contextlib.suppress(UsageError):
                ns.neigh_del(self._vxlan, peer.address)
        for peer in after.peers:
            if peer not in old_peers:
                self._add_neighbour(peer)
                self._add_entry(peer)
        for route in after.routes:
            if route not in old_routes:
                self._add_route(route)
        all_applied, self.rejected = not self.rejected, known
        return all_applied

    def _note_difference(self, before: Network, after: Network) -> None:
        assert self.programmed is not None
        routes, peers = self.programmed.routes, self.programmed.peers
        for route in before.routes:
            routes.pop(route.dst, None)
        for peer in before.peers:
            peers.pop(peer.address, None)
        routes.update((route.dst, route) for route in after.routes)
        peers.update((peer.address, peer) for peer in after.peers)

    # -- sets ------------------------------------------------------------------------------------

    def apply_elsewhere(self) -> None:
        """After ``apply``, bring what has changed on other nodes into the sets; or UsageError."""
        changed, self.elsewhere.changed = self.elsewhere.changed, {}
        for name, members in changed.items():
            self._sync_members(name, members)

    def _sync_sets(self, wanted: dict[str, WantedSet]) -> None:
        sets = self._ns.netfilter.sets
        have, self._sets = self._sets, {}
        had, self._own_members = self._own_members, {}
        self.elsewhere.select({name: s.selection for name, s in wanted.items() if s.selection})
        for name, each in wanted.items():
            known, found = have.get(name), sets.find(name)
            if found is None:
                known, found = (
                    None,
                    sets.create(name, each.kind, maxelem=MAX_SET, version=self.version),
                )
            if each.selection is not None and known == each:
                self._own_members[name] = had[name]
            elif each.selection is not None:
                # A NetworkSet may spell an endpoint's address in another way.
                own = self._own_members[name] = {
                    format_member(found.dimensions, member)
                    for text in each.members
                    for member in found.parse(text)
                }
                if known is not None:
                    self._sync_members(name, own ^ had[name])
                    continue
            if known != each:
                sets.replace(name, (*each.members, *self.elsewhere.members(name)))
        self.apply_elsewhere()
        self._sets = wanted

    def _sync_members(self, name: str, members: Iterable[str]) -> None:
        sets = self._ns.netfilter.sets
        own, far = self._own_members[name], self.elsewhere.members(name)
        for member in sorted(members):
            change = sets.add if member in own or member in far else sets.delete
            change(name, member, exist=True)

    def _drop_sets(self, wanted: dict[str, WantedSet]) -> None:
        sets = self._ns.netfilter.sets
        for each in sets:
            if each.name.startswith(SET_PREFIXES[self.version]) and each.name not in wanted:
                sets.destroy(each.name)

    # -- devices ---------------------------------------------------------------------------------

    def _sync_tunnels(self, network: Network) -> None:
        ns = self._ns
        wanted = {tunnel.name: tunnel for tunnel in network.tunnels}
        for tunnel in network.tunnels:
            if tunnel.kind == "vxlan" and tunnel.lower not in ns.devices:
                continue
            self._sync_tunnel(tunnel)
        if self._vxlan in ns.devices and self._vxlan not in wanted:
            ns.link_del(self._vxlan)
        if self.version == 4 and IPIP_DEVICE in ns.devices and IPIP_DEVICE not in wanted:
            self._sync_address(IPIP_DEVICE, 0)
        if self._vxlan in ns.devices:
            self._sync_peers(network)

    def _sync_tunnel(self, tunnel: Tunnel) -> None:
        ns = self._ns
        if tunnel.name in ns.devices and not self._same(tunnel):
            ns.link_del(tunnel.name)
        if tunnel.name not in ns.devices:
            if tunnel.kind == "ipip":
                ns.link_add(tunnel.name, "ipip", mtu=tunnel.mtu)
            else:
                ns.link_add(
                    tunnel.name,
                    "vxlan",
                    mac=tunnel.mac,
                    mtu=tunnel.mtu,
                    vni=tunnel.vni,
                    local=tunnel.local,
                    dev=tunnel.lower,
                    port=tunnel.port,
                    learning=False,
                    srcport=self._source_ports,
                )
                if self.version == 6:
                    ns.sysctl[f"net.ipv6.conf.{tunnel.name}.accept_dad"] = 0
        link = ns.link(tunnel.name)
        if link.mtu != tunnel.mtu:
            # Like felix, continue with the old MTU if the lower device cannot carry the new one.
            with contextlib.suppress(UsageError):
                ns.link_set(tunnel.name, mtu=tunnel.mtu)
        self._sync_address(tunnel.name, tunnel.address)
        if not link.up:
            ns.link_set(tunnel.name, up=True)

    def _same(self, tunnel: Tunnel) -> bool:
        """True if the device has the tunnel's settings, apart from the MTU."""
        link = self._ns.link(tunnel.name)
        if tunnel.kind == "ipip":
            return link.kind == "ipip"
        return (link.kind, link.vni, link.port, link.local, link.mac) == (
            *("vxlan", tunnel.vni, tunnel.port, tunnel.local),
            tunnel.mac,
        )

    def _sync_address(self, device: str, address: int) -> None:
        """Give a device one address and no other but its link-local one, or none if 0."""
        width = FAMILIES[self.version].width
        present = [
            each
            for each in self._ns.addrs(version=self.version)
            if each.dev == device and not is_link_local(each.ip)
        ]
        for each in present:
            if (each.ip, each.length) != (address, width):
                self._ns.addr_del(device, each.ip, each.length)
        if address and all((each.ip, each.length) != (address, width) for each in present):
            self._ns.addr_add(device, address, width)

    def _sync_peers(self, network: Network) -> None:
        ns = self._ns
        neighbours = {n.ip: n.mac for n in ns.neighs(version=self.version) if n.dev == self._vxlan}
        entries = {e.mac: e.dst for e in ns.fdb() if e.dev == self._vxlan}
        for peer in network.peers:
            if neighbours.pop(peer.address, None) != peer.mac:
                self._add_neighbour(peer)
            if entries.pop(peer.mac, None) != peer.node:
                self._add_entry(peer)
        for address in neighbours:
            ns.neigh_del(self._vxlan, address)
        for mac in entries:
            ns.fdb_del(self._vxlan, mac)

    def _add_neighbour(self, peer: Peer) -> None:
        what = f"neighbour {format_ip(peer.address)} dev {self._vxlan}"
        self._try(what, self._ns.neigh_replace, self._vxlan, peer.address, peer.mac)

    def _add_entry(self, peer: Peer) -> None:
        what = f"fdb {format_mac(peer.mac)} dst {format_ip(peer.node)}"
        self._try(what, self._ns.fdb_replace, self._vxlan, peer.mac, peer.node)

    def _sync_sysctls(self, network: Network) -> None:
        ns = self._ns
        for device in network.devices:
            if device not in ns.devices:
                continue
            for pattern, value in WORKLOAD_SYSCTLS[self.version]:
                name = pattern.format(device)
                if ns.sysctl.read(name, ns.devices) != value:
                    ns.sysctl[name] = value

    # -- routes ----------------------------------------------------------------------------------

    def _sync_routes(self, network: Network) -> bool:
        ns = self._ns
        complete = True
        present = [
            route for route in ns.routes(version=self.version) if self._is_ours(route, network)
        ]
        keys = {_key(route): route for route in present}
        for route in network.routes:
            there = keys.pop(_key(route), None)
            device = ns.devices.get(route.dev)
            if route.dev and (device is None or not device.up):
                complete = False
            elif there is None:
                self._add_route(route)
        # route_replace may have replaced some of them already.
        for stale in (
            [route for route in ns.routes(version=self.version) if _key(route) in keys]
            if keys
            else ()
        ):
            ns.route_del(stale)
        self._delete_connections(network)
        return complete

    def _add_route(self, route: Route) -> None:
        self._try(f"route {route.dst} dev {route.dev}", self._ns.route_replace, route)

    def _try(self, what: str, call: Callable[..., object], *args: object) -> None:
        """Call the kernel and record an error: one bad resource must not stop the others."""
        try:
            call(*args)
        except UsageError as error:
            self.rejected += (f"{what}: {error}",)

    def _is_ours(self, route: Route, network: Network) -> bool:
        """Whether felix manages a route; those of devices without an endpoint yet are the CNI's."""
        if route.protocol == "kernel" and self.version == 6:
            return False  # fe80::/64, and a tunnel's own address
        if route.protocol == VXLAN_PROTOCOL or route.dev == self._vxlan:
            return True
        if not route.dev.startswith(INTERFACE_PREFIX):
            return False
        return route.dev in network.devices or route.dev in self._addresses

    def _delete_connections(self, network: Network) -> None:
        """Delete connections of addresses that workloads have lost: others may get them soon."""
        now: dict[str, tuple[int, ...]] = {}
        for route in network.routes:
            if route.dev.startswith(INTERFACE_PREFIX):
                now[route.dev] = (*now.get(route.dev, ()), route.dst.network)
        kept = {ip for addresses in now.values() for ip in addresses}
        lost = {ip for held in self._addresses.values() for ip in held} - kept
        self._addresses = now
        if not lost:
            return
        conntrack = self._ns.netfilter.conntrack
        for connection in list(conntrack):
            ends = (connection.original.src, connection.original.dst, connection.reply.src)
            if any(ip in lost for ip in ends):
                conntrack.delete(connection)
        self._ns.invalidate_flows()


def _key(route: Route) -> tuple[object, ...]:
    return (
        *(route.dst, route.dev, route.gateway, route.type, route.protocol, route.onlink),
        route.effective_scope,
    )
