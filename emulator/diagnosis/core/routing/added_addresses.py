"""Finds the nodes that have no route to an address which a user has added to another node."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import Prefix, ip_version, parse_address

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.host.control.node_state import NamespaceState

# The kinds of devices whose packets stay on their machine.
_LOCAL_KINDS: Final = ("dummy", "bridge", "veth")


def nodes_without_route(evidence: Evidence, owner: str, address: str) -> list[str]:
    """Return the routers and the other nodes that have no route to an address of ``owner``.

    A router's route serves all nodes.
    """
    ip = parse_address(address)
    states = evidence.of_version(ip_version(ip)).nodes
    routed = {name for name, state in states.items() if _has_route(state["namespaces"][0], ip)}
    routers = [each.name for each in evidence.topology.of_kind("router")]
    if routed.intersection(routers):
        return []
    nodes = (each.name for each in evidence.topology.of_kind("node"))
    others = [name for name in nodes if name in states and name != owner and name not in routed]
    return [*others, *routers] if others else []


def _has_route(root: NamespaceState, ip: int) -> bool:
    """Return whether a route other than the default one takes packets off the machine."""
    kinds = {device["name"]: device["kind"] for device in root["devices"]}
    for route in root["routes"]:
        prefix = Prefix.parse_any(route["dst"])
        leaves = route["via"] or kinds.get(route["device"]) not in _LOCAL_KINDS
        if route["type"] == "unicast" and prefix.length and ip in prefix and leaves:
            return True
    return False
