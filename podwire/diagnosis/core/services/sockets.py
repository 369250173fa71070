"""Reads the ports on which pods and machines listen from the state that their nodes report.

A pod without any listener may still be starting.  Its declared ports are then the best guess.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.diagnosis.core.model.families import ANY_ADDRESS, version_of
from podwire.diagnosis.core.views.objects import (
    container_ports,
    listed,
    ports_of,
    protocol_of,
)
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.net.addr import join_host_port

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.host.control.node_state import Listener


class WrongBinding(NamedTuple):
    """A server that has a port open, but not on the address that a client uses."""

    # Continues "the server", as in "listens on 0.0.0.0 for IPv4 only".
    predicate: str
    remedy: str


def listeners_at(ip: str, evidence: Evidence) -> list[Listener]:
    """Return the listeners in the network namespace that has an address."""
    owner = evidence.owners.get(ip)
    return owner.namespace["listeners"] if owner else []


def bound_to(port: int, protocol: str, listeners: Iterable[Listener]) -> list[Listener]:
    """Return the listeners that are bound to a port, on any address."""
    wanted = (protocol, port)
    return [entry for entry in listeners if (entry["protocol"], entry["port"]) == wanted]


def is_closed(ip: str, port: int, protocol: str, evidence: Evidence) -> bool:
    """Return whether a pod or machine has the address, but no socket that accepts the port."""
    if ip not in evidence.owners:
        return False
    bound = bound_to(port, protocol, listeners_at(ip, evidence))
    return not any(_accepts(listener, ip) for listener in bound)


def _accepts(listener: Listener, ip: str) -> bool:
    """Return whether a socket accepts packets to an address of its network namespace."""
    if listener["address"] == "::":
        # Without IPV6_V6ONLY, the IPv6 wildcard also accepts IPv4.
        return version_of(ip) == 6 or not listener["v6only"]
    return listener["address"] in (ip, ANY_ADDRESS[version_of(ip)])


def wrong_family(ip: str, port: int, bound: Sequence[Listener]) -> WrongBinding | None:
    """Describe the sockets of a port if they accept all addresses of only the other IP version."""
    if any(_accepts(listener, ip) for listener in bound):
        return None
    version = version_of(ip)
    other_version = 4 if version == 6 else 6
    other_wildcard = ANY_ADDRESS[other_version]
    if not any(listener["address"] == other_wildcard for listener in bound):
        return None
    return WrongBinding(
        predicate=f"listens on {other_wildcard} for IPv{other_version} only",
        remedy=f"Make the server also listen on {join_host_port(ANY_ADDRESS[version], port)}",
    )


def wrong_address(ip: str, bound: Sequence[Listener]) -> WrongBinding | None:
    """Describe the sockets of a port if none of them accepts an address."""
    if any(_accepts(listener, ip) for listener in bound):
        return None
    return WrongBinding(
        predicate=f"listens on {listed(listener['address'] for listener in bound)} only",
        remedy=f"Bind the server to {ANY_ADDRESS[version_of(ip)]}",
    )


def listed_ports(listeners: Iterable[Listener], first: int) -> str:
    """List the ports of listeners, such as "80/TCP", beginning with ``first`` if it is open."""

    def order(listener: Listener) -> tuple[bool, str, int]:
        return listener["port"] != first, listener["protocol"], listener["port"]

    ordered = sorted(listeners, key=order)
    return listed(f"{entry['port']}/{entry['protocol'].upper()}" for entry in ordered)


def open_ports(ip: str, protocol: str, evidence: Evidence) -> list[int]:
    """Return the ports that have a listener in an address's namespace, on any of its addresses."""
    listeners = listeners_at(ip, evidence)
    return sorted({entry["port"] for entry in listeners if entry["protocol"] == protocol})


def _declared_ports(pod: Object, protocol: str) -> dict[int, str]:
    """Return the names of the ports that a pod declares, by number; an unnamed one has ""."""
    names = {}
    for port in container_ports(pod):
        if protocol_of(port) == protocol:
            names[port["containerPort"]] = port.get("name", "")
    return names


def _served_ports(pod: Object, protocol: str, evidence: Evidence) -> set[int]:
    """Return the ports of a pod's servers; those that it declares if its sockets are unknown."""
    ip = dig(pod, "status", "podIP") or ""
    declared = set(_declared_ports(pod, protocol))
    if not listeners_at(ip, evidence):
        return declared
    bound = open_ports(ip, protocol, evidence)
    reachable = {port for port in bound if not is_closed(ip, port, protocol, evidence)}
    if dig(pod, "spec", "hostNetwork"):
        # The node's own servers are in the same network namespace.
        return reachable & declared
    return reachable


def target_port(pod: Object, port: Object) -> int | str:
    """Return the number to which a Service's port maps in a pod, or a name that the pod lacks."""
    declared = _declared_ports(pod, protocol_of(port))
    numbers_by_name = {name: number for number, name in declared.items()}
    target: int | str = port.get("targetPort") or port["port"]
    return numbers_by_name.get(str(target), target)


def serves(pod: Object, port: Object, evidence: Evidence) -> bool:
    """Return whether a pod has a server on the targetPort of a Service's port."""
    return target_port(pod, port) in _served_ports(pod, protocol_of(port), evidence)


def server_ports(service: Object, port: Object, pod: Object, evidence: Evidence) -> list[int]:
    """Return the ports of a pod that may be the right targetPort of a Service's port.

    They have a server, and no other port of the Service leads to them.  If one has the same name
    as the Service's port, it is the only result.
    """
    protocol = protocol_of(port)
    candidates = _served_ports(pod, protocol, evidence)
    for other in ports_of(service):
        if other is not port and protocol_of(other) == protocol:
            candidates -= {target_port(pod, other)}

    declared = _declared_ports(pod, protocol)
    target = target_port(pod, port)
    if target in declared and target not in candidates:
        # The declared server is down, and the other declared ports have other purposes.
        candidates -= set(declared)

    if "name" in port:
        same_name = [number for number in candidates if declared.get(number) == port["name"]]
        if same_name:
            return sorted(same_name)
    return sorted(candidates)
