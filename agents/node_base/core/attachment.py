"""Finds the nodes that cannot reach one of a node's addresses; pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.net.addr import format_ip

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


class WrongInterface(NamedTuple):
    """The device that a daemon has chosen, a better one, and the nodes that reach only the latter.

    With ``is_added``, a user has added the address outside the cluster's subnets.  Then the routes
    of the other nodes decide which of them reach it, and ``peers`` is empty.
    """

    chosen: str
    better: str
    peers: list[str]
    is_added: bool = False

    def describe(self, daemon: str, node: str, ip: int) -> str:
        """Return the cause of a finding."""
        return (
            f"{daemon} on {node} chose the interface {self.chosen} ({format_ip(ip)}), which other "
            f"nodes cannot reach; they reach the node at {self.better}."
        )


def wrong_interface(topology: Topology, name: str, ip: int, device: str) -> WrongInterface | None:
    """Check an address that a node announces; ``device`` has it, unless the topology says which."""
    machine = topology.by_name[name]
    interfaces = machine.interfaces
    link = next((each for each in interfaces if any(ip in a.subnet for a in each.addresses)), None)
    if ip == machine.loopback or (link is not None and len(interfaces) == 1):
        return None
    lost = {each: nodes_without_path(topology, name, each) for each in interfaces}
    best = min(interfaces, key=lambda each: len(lost[each]))
    if link is None:
        return WrongInterface(device, best.name, [], is_added=True)
    if len(lost[best]) >= len(lost[link]):
        return None
    chosen = link.name if ip in machine.addresses else device
    return WrongInterface(chosen, best.name, [x for x in lost[link] if x not in lost[best]])
