"""Interfaces of routers and multihomed machines that fail, and what a failed part costs."""

from __future__ import annotations

from itertools import permutations
from typing import TYPE_CHECKING

from podwire.emulator.base.commands import suggest
from podwire.emulator.diagnosis.core.fabric.paths import address_of
from podwire.emulator.diagnosis.core.finding import Depth, FindingKind, about_machine, causing
from podwire.emulator.diagnosis.core.obstacle import Breaks, Obstacle, listed, on_node, sides
from podwire.emulator.diagnosis.core.routing.machines import default_route, is_multihomed

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.diagnosis.core.fabric.paths import Crossing, Fabric
    from podwire.emulator.host.control.node_state import Device
    from podwire.emulator.net.topology import Interface, Machine


def _device(fabric: Fabric, name: str, nic: Interface) -> Device | None:
    state = fabric.evidence.nodes.get(name)
    devices = state["namespaces"][0]["devices"] if state else ()
    return next((each for each in devices if each["name"] == nic.name), None)


def _described(fabric: Fabric, name: str, nic: Interface) -> str:
    others = {each.machine.name for each in fabric.others_on(name, nic)}
    return f"{name}'s {nic.name} (to {listed(others, 'machines')})" if others else nic.name


def failed_interfaces(fabric: Fabric, roots: Sequence[Obstacle]) -> Iterator[Obstacle]:
    """Yield the interfaces that are down or lack their carrier, address or MTU."""
    found: list[Obstacle] = []
    dark: list[tuple[Machine, Interface]] = []
    for name in fabric.evidence.nodes.keys() - fabric.evidence.starting:
        for nic in fabric.nics(name):
            machine, device = fabric.topology.by_name[name], _device(fabric, name, nic)
            if device is None:
                continue
            if device["up"] and not device["carrier"]:
                dark.append((machine, nic))
            found += _wrong_settings(fabric, machine, nic, device)
    yield from sorted(found, key=lambda each: each.finding.cause)
    for machine, nic in sorted(dark, key=lambda each: each[0].name):
        name, others = machine.name, fabric.others_on(machine.name, nic)
        physical = (e for e in (*roots, *found) if e.is_physical and Breaks.PODS in e.breaks)
        on_link = (each for each in physical if each.segment in ("", nic.segment))
        causes = (e for e in on_link for port in others if e.adjoins(name, port.machine.name))
        if root := next(causes, None):
            root.add_effects([f"{name}'s {nic.name} has no carrier."])
        else:
            remedy = f"Check that the other end of the link runs and is up: {suggest('status')}"
            found.append(
                _failed(fabric, name, nic, FindingKind.NO_CARRIER, "has no carrier", remedy)
            )
            yield found[-1]


def _wrong_settings(
    fabric: Fabric, machine: Machine, nic: Interface, device: Device
) -> Iterator[Obstacle]:
    name, address = machine.name, nic.addresses[0]
    has_gateway = any(ip in address.subnet for ip in machine.gateways)
    route = default_route(machine) if has_gateway else []
    present = {each.partition("/")[0] for each in device["addresses"]}
    if not is_multihomed(machine):
        pass  # ``failed_links`` reports that the whole machine is cut off
    elif not device["up"]:
        remedy = f"Set it up: {on_node(name, [f'ip link set {nic.name} up', *route])}"
        yield _failed(fabric, name, nic, FindingKind.NIC_DOWN, "is down", remedy)
    elif str(address).partition("/")[0] not in present:
        remedy = f"Restore it: {on_node(name, [f'ip addr add {address} dev {nic.name}', *route])}"
        yield _failed(
            fabric, name, nic, FindingKind.NIC_ADDRESS, f"has lost its address {address}", remedy
        )
    if (mtu := device["mtu"]) != nic.mtu:
        ends = (_device(fabric, e.machine.name, e.interface) for e in fabric.others_on(name, nic))
        if other := next((each["mtu"] for each in ends if each and each["mtu"] != mtu), 0):
            cause = f"{_described(fabric, name, nic)} has MTU {mtu} and the other end has {other}"
            so = f"packets over {min(mtu, other)} bytes can be lost while small ones pass"
            remedy = f"Restore it: {on_node(name, [f'ip link set {nic.name} mtu {nic.mtu}'])}"
            finding = about_machine(FindingKind.MTU, Depth.KERNEL, name, cause, remedy, so=so)
            yield Obstacle(finding, Breaks.NOTHING, frozenset([name]))


def _failed(
    fabric: Fabric, name: str, nic: Interface, kind: FindingKind, predicate: str, remedy: str
) -> Obstacle:
    peers = frozenset(each.machine.name for each in fabric.others_on(name, nic))
    cause, so = f"{_described(fabric, name, nic)} {predicate}", "no packet passes that link"
    peer = min(peers) if len(peers) == 1 else ""
    finding = about_machine(kind, Depth.LINK, name, cause, remedy, peer, so)
    # Without peers, an obstacle would separate the machine from all others.
    breaks = Breaks.EVERYTHING if peers else Breaks.NOTHING
    return Obstacle(finding, breaks, frozenset([name]), peers, segment=nic.segment)


def state_consequence(fabric: Fabric, obstacle: Obstacle) -> None:
    """Make the cause of a failed router, link or session say what it does to the traffic now."""
    groups = fabric.groups()
    paths = {pair: fabric.path(*pair) for pair in permutations(groups, 2)}
    routed = [pair for pair, path in paths.items() if path[1:]]
    severed = [pair for pair in routed if _is_severed(fabric, obstacle, paths[pair])]
    protocols = fabric.routed_into(obstacle) if routed else set()
    if severed:
        near, far = next(sides(severed))
        sources = [name for each in near for name in groups[each]]
        targets = [name for each in far for name in groups[each]]
        consequence = f"{listed(sources, 'machines')} cannot reach {listed(targets, 'machines')}"
    elif "bird" in protocols:
        consequence = "the flows that hash to it are lost until BGP's hold time ends"
    elif protocols:
        consequence = "the flows that static routes still send there are lost"
    elif routed and obstacle.is_physical and _has_detour(fabric, obstacle):
        consequence = "traffic takes the remaining paths, with less capacity and redundancy"
    else:
        return
    obstacle.finding = causing(obstacle.finding, consequence)


def _is_severed(fabric: Fabric, obstacle: Obstacle, path: Sequence[Crossing]) -> bool:
    source, target = path[0].near, path[-1].far
    if not any(each is obstacle for each in fabric.cut_set(source, target)):
        return False
    # Routes can outlast their session.
    ip = address_of(fabric.topology.by_name[target])
    return Breaks.PODS in obstacle.breaks or not all(fabric.lookup(x.near, ip) for x in path)


def _has_detour(fabric: Fabric, obstacle: Obstacle) -> bool:
    """Whether the hosts next to an obstacle still reach each other's addresses."""
    if not obstacle.peers:
        return True
    near, far = min(obstacle.nodes), min(obstacle.peers)
    if near in fabric.routers or far in fabric.routers:
        return not fabric.cut_set(near, far)
    routes = fabric.lookup(near, address_of(fabric.topology.by_name[far]))
    nics = filter(None, (fabric.nic(near, each["device"]) for each in routes))
    return not any(obstacle.segment in ("", each.segment) for each in nics)
