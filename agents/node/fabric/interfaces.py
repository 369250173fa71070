"""Configures the interfaces and routes that a machine of a routed cluster boots with."""

from __future__ import annotations

import zlib
from typing import TYPE_CHECKING

from podwire.emulator.net.addr import V6, Prefix
from podwire.emulator.net.stack.devices.underlay import Underlay
from podwire.emulator.net.stack.ip.fib import NextHop, Route
from podwire.emulator.net.topology import MANAGEMENT_NIC

if TYPE_CHECKING:
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.net.stack.netns import NetNs


def configure(root: NetNs, config: NodeConfig) -> None:
    """Add the machine's NICs, its route to the management network and its default route."""
    machine = config.machine
    # Routers with one hash function would all choose the same next hop for a flow.
    root.hash_seed = zlib.crc32(machine.name.encode())
    if machine.kind == "router":
        root.sysctl["net.ipv4.fib_multipath_hash_policy"] = 1
        if config.ip6:
            root.sysctl["net.ipv6.fib_multipath_hash_policy"] = 1
    if machine.loopback:
        root.addr_add("lo", machine.loopback, 32)
    # With scope link, only the address on lo is a source for other subnets.
    scope = "link" if machine.loopback else "global"
    port = config.pod_network.ports.vxlan
    for nic in machine.interfaces:
        root.link_add(nic.name, "underlay", mac=nic.mac, vxlan_port=port, mtu=nic.mtu)
        _skip_dad(root, nic.name)
        for address in nic.addresses:
            root.addr_add(nic.name, *address, scope=scope)
        root.link_set(nic.name, up=True)
    _add_management(root, config)
    if machine.gateways:
        root.route_replace(_default_route(config))
    if gateway := machine.gateway6:
        is_managed = gateway == config.gateway6
        root.route_replace(Route(Prefix(V6, 0), machine.nic.name, gateway, onlink=is_managed))


def _skip_dad(root: NetNs, name: str) -> None:
    """Duplicate address detection would delay each start by up to two seconds."""
    if root.kernel.ipv6:
        root.sysctl[f"net.ipv6.conf.{name}.accept_dad"] = 0


def device_of(root: NetNs, name: str) -> Underlay:
    """Return one of the NICs."""
    device = root.device(name)
    assert isinstance(device, Underlay)
    return device


def _add_management(root: NetNs, config: NodeConfig) -> None:
    """Add a NIC without an address, so that no pod network mistakes it for the node's."""
    mac = b"\x02\x4d" + config.machine.ip.to_bytes(4, "big")
    root.link_add(MANAGEMENT_NIC, "underlay", mac=mac)
    _skip_dad(root, MANAGEMENT_NIC)
    root.link_set(MANAGEMENT_NIC, up=True)
    servers = (each.ip for each in config.topology.of_kind("server") if each.interfaces)
    outside = {Prefix(ip, 32) for ip in servers if ip not in config.site}
    for prefix in (config.site, *sorted(outside)):
        root.route_replace(Route(prefix, dev=MANAGEMENT_NIC, src=config.ip))
    if config.site6 is not None:
        root.route_replace(Route(config.site6, dev=MANAGEMENT_NIC, src=config.ip6))


def _default_route(config: NodeConfig) -> Route:
    machine, everything = config.machine, Prefix(0, 0)
    if machine.gateways == (config.gateway,):
        return Route(everything, dev=machine.nic.name, gateway=config.gateway, onlink=True)
    hops = tuple(NextHop(gateway=ip) for ip in machine.gateways)
    return Route(everything, src=machine.loopback or None, nexthops=hops)
