"""Summarizes how this machine reaches remote addresses: ``NodeClient.walk_views``.

A summary only decides which flows are walked, so too much detail costs time and too little can hide
a fault of a single pair of machines in a large cluster.
"""

from __future__ import annotations

import functools
import marshal
import zlib
from typing import TYPE_CHECKING, Final

from podwire.agents.node.control.walk.labels import Labels
from podwire.emulator.net.addr import ZERO_MAC, Prefix, format_ip, is_link_local, parse_address
from podwire.emulator.net.stack.devices.tunnel import Ipip, Vxlan
from podwire.emulator.net.stack.devices.underlay import Underlay

if TYPE_CHECKING:
    from collections.abc import Hashable, Sequence

    from podwire.agents.node_base.links import Links
    from podwire.agents.pod_network import NodeNetwork
    from podwire.emulator.host.control.walks import View
    from podwire.emulator.net.stack.ip.fib import Route
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.netns import NetNs

# A few addresses for each of several hundred machines; in virtual time, all nodes share them.
_parse: Final = functools.lru_cache(maxsize=4096)(parse_address)


def own_addresses(kernel: Kernel) -> list[list[str]]:
    """Return the addresses of each namespace, the root namespace first."""
    return [
        [
            format_ip(each.ip)
            for each in (*ns.addrs(), *ns.addrs(6))
            if each.scope != "host" and not is_link_local(each.ip)
        ]
        for ns in map(kernel.netns, kernel.netns_names())
    ]


class Views:
    """The machine's tables at one moment."""

    def __init__(self, kernel: Kernel, links: Links, pods: NodeNetwork | None) -> None:
        self._root, self._links, self._pods = kernel.root, links, pods
        self._detours = {} if pods is None else pods.detours()
        self._pod_faults = kernel.pod_impairments
        self._labels = Labels()
        has_rules = any(layer.policy is not None for layer in kernel.root.layers())
        wants = pods.wants() if pods is not None and has_rules else ()
        # The daemon's routes in these tables follow its detours, which are part of a view anyway.
        self._detour_tables = {each.route.table for one in wants for each in one.policy_routes}
        for name in kernel.netns_names():
            self._add_labels(kernel.netns(name))
        self._known: dict[int, tuple[Hashable, Hashable]] = {}
        self._shapes: dict[Hashable, int] = {}

    def _add_labels(self, ns: NetNs) -> None:
        """Label all that depends on an address, except the machine's main routing table."""
        for layer in ns.layers():
            self._labels.add_firewall(layer.netfilter)
            for rule in layer.policy.rules if layer.policy is not None else ():
                self._labels.add(rule.src)
                self._labels.add(rule.dst)
            for name, table in layer.tables().items():
                has_detours = ns is self._root and name in self._detour_tables
                for route in table if ns is not self._root or name != "main" else ():
                    is_detour = has_detours and not route.is_manual
                    self._labels.add(route.dst, name if is_detour else None)
            pinned = [] if ns is self._root else ns.neighs(layer.family.version)
            hosts = [each.ip for each in pinned if each.state == "PERMANENT"]
            for ip in (*hosts, *layer.icmp.cached_destinations()):
                self._labels.add(Prefix.single(ip))

    def of(self, addresses: Sequence[str]) -> View:
        """Return the view of a remote end, whose packets can have any of these addresses."""
        shapes, targets = zip(*[self._view(_parse(each)) for each in addresses], strict=True)
        shape = self._shapes.setdefault(shapes, len(self._shapes))
        # Unlike later formats, version 2 depends only on the values, and not on their identities.
        return shape, zlib.crc32(marshal.dumps(targets, 2))

    def _view(self, ip: int) -> tuple[Hashable, Hashable]:
        found = self._known.get(ip)
        if found is None:
            # This also ends a loop of tunnels.
            self._known[ip] = "loop", ip
            route = self._root.layer(ip).main.match(ip)
            paths = [] if route is None else [path for _, path in route.paths] or [route]
            hops = [self._hop(each, ip) for each in paths]
            shape = self._labels.of(ip), self._faults(ip), *[each for each, _ in hops]
            found = self._known[ip] = shape, tuple([each for _, each in hops])
        return found

    def _hop(self, route: Route, ip: int) -> tuple[Hashable, Hashable]:
        """Return what is local about a next hop, and what the other end must agree with."""
        device = self._root.devices.get(route.dev)
        if device is None:
            return route.type, None
        next_hop = route.gateway or ip
        mac = self._root.neigh.resolved(device, next_hop)
        remotes: tuple[int, ...] = ()
        link: Hashable = None
        if isinstance(device, Vxlan):
            entry = device.fdb.entries.get(mac or ZERO_MAC) or device.fdb.entries.get(ZERO_MAC)
            remotes, link = (entry.dst, *entry.more) if entry else (), (device.vni, device.port)
        elif isinstance(device, Ipip):
            remotes = (device.remote or next_hop,)
        elif isinstance(device, Underlay):
            link = device.table.machine_at(next_hop) in device.table.peers
        outer = [self._view(each) for each in remotes]
        shape = route.type, route.dev, route.mtu, route.src, next_hop == ip, mac is None, link
        target = route.mtu or device.mtu, next_hop, mac, link, remotes
        return (shape, *[each for each, _ in outer]), (target, *[each for _, each in outer])

    def _faults(self, ip: int) -> Hashable:
        """Return the faults and the daemon's detour that concern an address."""
        links, name = self._links, self._links.name_of(ip)
        targets = None if self._pod_faults is None else self._pod_faults.targets(ip)
        if not name:
            return targets
        both = (*links.outgoing(ip), None, *links.incoming(ip)) if links.link_faults else ()
        effects = tuple([each and (each.loss == 100, each.mtu) for each in both])
        return targets, effects, self._detours.get(name), self._pods and self._pods.reaches(name)
