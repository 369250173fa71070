"""Devices, routes, neighbours and sysctls of a node; pure.

IP in IP: felix creates tunl0 and sets its address, BIRD adds the routes.  VXLAN: felix creates
vxlan.calico with its routes, neighbours and forwarding entries.  Source:
felix/dataplane/linux/{ipip_mgr,vxlan_mgr,endpoint_mgr}.go.
"""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.calico.felix.core.model import (
    IPIP_DEVICE,
    IPIP_OVERHEAD,
    VXLAN_DEVICES,
    VXLAN_OVERHEADS,
)
from podwire.emulator.net.addr import Prefix, ip_version
from podwire.emulator.net.stack.ip.family import family_of
from podwire.emulator.net.stack.ip.fib import Route, RouteType

if TYPE_CHECKING:
    from podwire.agents.calico.felix.core.model import NodeInfo, Pool, State

# The protocol number of VXLAN routes (felix's default).
VXLAN_PROTOCOL: Final = "80"
# Sysctls of a workload's device, by IP version.  For IPv4: answer ARP requests for any gateway
# without delay, and let node ports be reached over 127.0.0.1.
WORKLOAD_SYSCTLS: Final = {
    4: (
        ("net.ipv4.conf.{}.route_localnet", 1),
        ("net.ipv4.neigh.{}.proxy_delay", 0),
        ("net.ipv4.conf.{}.proxy_arp", 1),
        ("net.ipv4.conf.{}.forwarding", 1),
    ),
    6: (
        ("net.ipv6.conf.{}.accept_ra", 0),
        ("net.ipv6.conf.{}.proxy_ndp", 1),
        ("net.ipv6.conf.{}.forwarding", 1),
    ),
}


class Tunnel(NamedTuple):
    """A tunnel device; ``kind`` is ipip or vxlan, ``address`` 0 if it has none yet."""

    name: str
    kind: str
    mtu: int
    address: int
    mac: bytes = b""
    vni: int = 0
    port: int = 0
    local: int = 0
    lower: str = ""


class Peer(NamedTuple):
    """A node's VTEP: a neighbour of vxlan.calico and its forwarding entry."""

    address: int
    mac: bytes
    node: int


class Network(NamedTuple):
    """The desired devices, routes, neighbours and forwarding entries.

    ``routes`` are all routes that felix manages: those to workloads, and VXLAN's.  ``devices`` are
    the workloads' interfaces, which the CNI plugin makes.
    """

    tunnels: tuple[Tunnel, ...]
    routes: tuple[Route, ...]
    peers: tuple[Peer, ...]
    devices: tuple[str, ...]


def vtep_mac(node: str, version: int = 4) -> bytes:
    """The MAC address of a node's VXLAN device: 66, then the first 5 bytes of the name's SHA-1."""
    name = node if version == 4 else f"{node}-v6"
    return b"\x66" + hashlib.sha1(name.encode(), usedforsecurity=False).digest()[:5]


def workload_route(ip: int, dev: str) -> Route:
    """The route to a local workload's address."""
    if ip_version(ip) == 4:
        return Route(Prefix.single(ip), dev=dev, scope="link")
    return Route(Prefix.single(ip), dev=dev, metric=family_of(ip).default_metric)


def network_of(state: State) -> Network:
    """Compute the desired devices, routes and neighbours."""
    locals_ = state.local_endpoints()
    me = state.this_node()
    tunnels: list[Tunnel] = []
    routes = [workload_route(ip, each.interface) for each in locals_ for ip in each.addresses]
    peers: tuple[Peer, ...] = ()
    if me is not None and state.ipip_enabled:
        mtu = state.settings.ipip_mtu or state.host.nic_mtu - IPIP_OVERHEAD
        tunnels.append(Tunnel(IPIP_DEVICE, "ipip", mtu, me.ipip_address))
    if me is not None and state.vxlan_enabled:
        tunnels.append(_vxlan_tunnel(state, me))
        peers = tuple(
            Peer(node.vxlan_address, node.mac or vtep_mac(node.name, state.version), node.ip)
            for node in state.nodes
            if node.name != me.name and node.vxlan_address
        )
        routes += _vxlan_routes(state, me)
    return Network(tuple(tunnels), tuple(routes), peers, tuple(each.interface for each in locals_))


def _vxlan_tunnel(state: State, me: NodeInfo) -> Tunnel:
    settings, overhead = state.settings, VXLAN_OVERHEADS[state.version]
    return Tunnel(
        VXLAN_DEVICES[state.version],
        "vxlan",
        settings.vxlan_mtu or state.host.nic_mtu - overhead,
        me.vxlan_address,
        me.mac or vtep_mac(me.name, state.version),
        settings.vxlan_vni,
        settings.vxlan_port,
        me.ip,
        state.host.nic,
    )


def _vxlan_routes(state: State, me: NodeInfo) -> list[Route]:
    """Routes to the blocks of VXLAN pools: a blackhole for ours, others' to their nodes."""
    nodes = {node.name: node for node in state.nodes}
    routes: list[Route] = []
    for block in sorted(state.blocks, key=lambda each: each.cidr):
        pool = _pool_of(state, block.cidr)
        if pool is None or pool.vxlan == "Never":
            continue
        if block.node == me.name:
            # The blackhole for a block of one address would replace the route to its pod.
            routes += [_vxlan_route(block.cidr)] if block.cidr.size > 1 else []
        elif (owner := nodes.get(block.node)) is not None:
            routes += _to_node(state, pool, me, owner, block.cidr)
        # A borrowed address is on another node than its block.
        for ip, holder in block.borrowed:
            if holder != me.name and (node := nodes.get(holder)) is not None:
                routes += _to_node(state, pool, me, node, Prefix.single(ip))
    return routes


def _pool_of(state: State, cidr: Prefix) -> Pool | None:
    return next(
        (
            pool
            for pool in state.pools
            if cidr.network in pool.cidr and cidr.length >= pool.cidr.length
        ),
        None,
    )


def _to_node(state: State, pool: Pool, me: NodeInfo, node: NodeInfo, cidr: Prefix) -> list[Route]:
    if pool.vxlan == "CrossSubnet" and node.ip in me.network:
        return [_vxlan_route(cidr, state.host.nic, node.ip)]
    if not node.vxlan_address:
        return []
    return [_vxlan_route(cidr, VXLAN_DEVICES[state.version], node.vxlan_address)]


def _vxlan_route(cidr: Prefix, dev: str = "", gateway: int | None = None) -> Route:
    """A route of felix's protocol; without a device, a blackhole."""
    return Route(
        cidr,
        dev=dev,
        gateway=gateway,
        type=RouteType.UNICAST if dev else RouteType.BLACKHOLE,
        metric=family_of(cidr.network).default_metric,
        protocol=VXLAN_PROTOCOL,
        onlink=bool(dev),
    )
