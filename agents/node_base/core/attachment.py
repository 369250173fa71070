"""Finds the nodes that cannot reach one of a node's addresses; pure."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from podwire.emulator.net.topology import Interface, Topology


def nodes_off_link(topology: Topology, name: str, ip: int) -> list[str]:
    """Return the nodes that have no address in the subnet of a node's address ``ip``."""
    own = [address for each in topology.by_name[name].interfaces for address in each.addresses]
    subnet = next((address for address in own if address.ip == ip), own[0]).subnet
    nodes = topology.of_kind("node")
    return [node.name for node in nodes if not any(each in subnet for each in node.addresses)]


def nodes_without_path(topology: Topology, name: str, interface: Interface) -> list[str]:
    """Return the other nodes that no link, and no chain of routers, connects to an interface."""
    reached, edge = {interface.segment}, [interface.segment]
    while edge:
        for machine, _ in topology.ports[edge.pop()]:
            for each in machine.interfaces if machine.kind == "router" else ():
                if each.segment not in reached:
                    reached.add(each.segment)
                    edge.append(each.segment)
    neighbors = {machine.name for machine, _ in topology.ports[interface.segment]}
    # A node sends packets for other subnets to the gateway on its first link.
    return [
        node.name
        for node in topology.of_kind("node")
        if node.name != name and node.name not in neighbors and node.nic.segment not in reached
    ]


def wrong_interface(topology: Topology, name: str, ip: int) -> tuple[str, str, list[str]] | None:
    """Return the interface with ``ip``, a better one, and the nodes that reach only the latter."""
    interfaces = topology.by_name[name].interfaces
    chosen = next((each for each in interfaces if any(ip == a.ip for a in each.addresses)), None)
    if chosen is None or len(interfaces) == 1:
        return None
    lost = {each: nodes_without_path(topology, name, each) for each in interfaces}
    best = min(interfaces, key=lambda each: len(lost[each]))
    if len(lost[best]) >= len(lost[chosen]):
        return None
    return chosen.name, best.name, [node for node in lost[chosen] if node not in lost[best]]
