"""Follows the kernels' routes from other nodes to an address that a node announces.

The cluster file contributes only the cables.  Firewalls and failed links have their own obstacles,
and what the evidence does not show, such as the far end of a user's tunnel, counts as working.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.model.obstacle import listed
from podwire.diagnosis.core.views.places import route_to
from podwire.emulator.net.addr import Prefix, format_ip, ip_version, is_link_local, parse_address

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.host.control.node_state import Device, Route

# The kinds of devices whose packets stay on their machine, unless they are the cluster's links.
_LOCAL_KINDS: Final = ("lo", "dummy", "bridge", "veth")


def nodes_without_route(
    evidence: Evidence, owner: str, address: str, suspects: Sequence[str] = ()
) -> list[str]:
    """Return the nodes that reach ``owner``, but not at ``address``; only ``suspects``, if any."""
    ip = parse_address(address)
    evidence = evidence.of_version(ip_version(ip))
    links = {each.name for each in evidence.topology.by_name[owner].interfaces}
    others = [
        x for x, each in evidence.derived(_devices_by_ip)[owner].items() if each["name"] in links
    ]
    if loopback := evidence.topology.by_name[owner].loopback:
        others.append(loopback)
    return [
        name
        for name in suspects or [each.name for each in evidence.topology.of_kind("node")]
        if not _reaches(evidence, name, owner, ip, set())
        and any(_reaches(evidence, name, owner, other, set()) for other in others)
    ]


def reaches(evidence: Evidence, name: str, owner: str, address: str) -> bool:
    """Return whether a machine's packets for an address may get to ``owner``."""
    return _reaches(evidence, name, owner, parse_address(address), set())


def device_with(evidence: Evidence, name: str, address: str) -> Device | None:
    """Return the device of a machine that has an address, or None."""
    devices = evidence.derived(_devices_by_ip).get(name, {})
    return devices.get(parse_address(address)) if address else None


def has_unroutable_peers(evidence: Evidence, name: str) -> bool:
    """Return whether a node has no usable route to any of the peers whose sessions are down."""
    node, machines = evidence.nodes[name], evidence.topology.by_name
    peers = (machines.get(each["peer"]) for each in node["sessions"] if not each["up"])
    routes = node["namespaces"][0]["routes"]
    # A server that runs on a node has no address of its own.
    return all(peer and peer.addresses and not _best(routes, peer.ip) for peer in peers)


def what_takes(evidence: Evidence, owner: str, address: str, peers: Sequence[str]) -> str:
    """Return a sentence on the devices, or else a peer's route, that take an address; or ""."""
    ip = parse_address(address)
    evidence = evidence.of_version(ip_version(ip))
    holders = [
        f"{name}'s {devices[ip]['name']}"
        for name, devices in evidence.derived(_devices_by_ip).items()
        if name != owner and ip in devices
    ]
    if holders:
        return f"Elsewhere, {address} is on {listed(holders, 'devices')}."
    if ip not in evidence.derived(_devices_by_ip)[owner]:
        return ""
    for name in filter(evidence.nodes.__contains__, peers):
        for route in _best(evidence.nodes[name]["namespaces"][0]["routes"], ip):
            if Prefix.parse_any(route["dst"]).length:
                return f"{name} routes {route['dst']} to {route['via'] or route['device']}."
    return ""


def _devices_by_ip(evidence: Evidence) -> dict[str, dict[int, Device]]:
    """Return the device that has each address, by machine."""
    return {
        name: {
            parse_address(address.partition("/")[0]): device
            for device in state["namespaces"][0]["devices"]
            for address in device["addresses"]
        }
        for name, state in evidence.nodes.items()
    }


def _reaches(evidence: Evidence, name: str, owner: str, ip: int, passed: set[str]) -> bool:
    """Return whether packets for ``ip`` may get from a machine to ``owner``, and end there."""
    devices = evidence.derived(_devices_by_ip)
    if ip not in devices[owner] or ip in devices.get(name, ()):
        return name == owner
    # Only nodes and routers forward packets to nodes.
    if name in passed or evidence.topology.by_name[name].kind not in ("node", "router"):
        return False
    if name not in evidence.nodes:
        return True
    passed.add(name)
    routes = evidence.nodes[name]["namespaces"][0]["routes"]
    hops = (hop for route in _best(routes, ip) for hop in _next_hops(evidence, name, route, ip))
    return any(_reaches(evidence, hop, owner, ip, passed) for hop in hops)


def _best(routes: Sequence[Route], ip: int) -> list[Route]:
    """Return the longest matches of each table, since a rule may select any of them."""
    used = (route_to(format_ip(ip), routes, table) for table in {e["table"] for e in routes})
    chosen = {(each["table"], each["dst"]) for each in used if each}
    return [e for e in routes if e["type"] == "unicast" and (e["table"], e["dst"]) in chosen]


def _next_hops(evidence: Evidence, name: str, route: Route, ip: int) -> Iterator[str]:
    """Yield the machines that may receive the packets of a route."""
    topology, devices = evidence.topology, evidence.derived(_devices_by_ip)
    hop = parse_address(route["via"]) if route["via"] else ip
    segments = {each.name: each.segment for each in topology.by_name[name].interfaces}
    for device in evidence.nodes[name]["namespaces"][0]["devices"]:
        if route["device"] not in (device["name"], device["master"]):
            continue
        if device["name"] in segments:
            for machine, interface in topology.ports[segments[device["name"]]]:
                configured = [each.ip for each in interface.addresses]
                # A link-local gateway is not among the reported addresses.
                is_router = machine.kind == "router" and is_link_local(hop)
                if is_router or hop in devices.get(machine.name, configured):
                    yield machine.name
        elif device["kind"] not in _LOCAL_KINDS:
            for other, far_ends in devices.items():
                far = far_ends.get(hop)
                if other != name and far and far["up"] and far["vni"] == device["vni"]:
                    yield other
