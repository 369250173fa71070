"""The ports on which pods and machines listen."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.diagnosis.core.families import ANY_ADDRESS, version_of
from podwire.emulator.diagnosis.core.objects import container_ports, ports_of, protocol_of
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.net.addr import join_host_port

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.host.control.node_state import Listener


def listeners_at(ip: str, evidence: Evidence) -> list[Listener]:
    """Return the listeners in the network namespace that has an address."""
    owner = evidence.owners.get(ip)
    return owner.namespace["listeners"] if owner else []


def is_closed(ip: str, port: int, protocol: str, evidence: Evidence) -> bool:
    """Whether a pod or machine has the address, and no socket that accepts the port."""
    return ip in evidence.owners and not any(
        (each["protocol"], each["port"]) == (protocol, port) and _accepts(each, ip)
        for each in listeners_at(ip, evidence)
    )


def _accepts(listener: Listener, ip: str) -> bool:
    if listener["address"] == "::":
        return version_of(ip) == 6 or not listener.get("v6only")
    return listener["address"] in (ip, ANY_ADDRESS[version_of(ip)])


def wrong_family(ip: str, port: int, bound: Sequence[Listener]) -> tuple[str, str] | None:
    """Return what a port's sockets do and the remedy, if they serve only the other IP version."""
    version, other = (6, 4) if version_of(ip) == 6 else (4, 6)
    if any(_accepts(e, ip) for e in bound) or all(
        e["address"] != ANY_ADDRESS[other] for e in bound
    ):
        return None
    remedy = f"Make the server also listen on {join_host_port(ANY_ADDRESS[version], port)}"
    return f"listens on {ANY_ADDRESS[other]} for IPv{other} only", remedy


def open_ports(ip: str, protocol: str, evidence: Evidence) -> list[int]:
    """Return the ports that have a listener in a namespace, on any of its addresses."""
    ports = {each["port"] for each in listeners_at(ip, evidence) if each["protocol"] == protocol}
    return sorted(ports)


def _declared(pod: Object, protocol: str) -> dict[int, str]:
    ports = (each for each in container_ports(pod) if protocol_of(each) == protocol)
    return {each["containerPort"]: each.get("name", "") for each in ports}


def _own_ports(pod: Object, protocol: str, evidence: Evidence) -> set[int]:
    """Return the ports of a pod's servers; those that it declares if its sockets are unknown."""
    ip, declared = dig(pod, "status", "podIP") or "", {*_declared(pod, protocol)}
    if not listeners_at(ip, evidence):
        return declared
    ports = {
        e for e in open_ports(ip, protocol, evidence) if not is_closed(ip, e, protocol, evidence)
    }
    # The node's own servers are in the same namespace.
    return ports & declared if dig(pod, "spec", "hostNetwork") else ports


def _target(pod: Object, port: Object) -> int | str:
    numbers = {name: each for each, name in _declared(pod, protocol_of(port)).items()}
    target: int | str = port.get("targetPort") or port["port"]
    return numbers.get(str(target), target)


def serves(pod: Object, port: Object, evidence: Evidence) -> bool:
    """Whether a pod has a server on the targetPort of a Service's port."""
    return _target(pod, port) in _own_ports(pod, protocol_of(port), evidence)


def server_ports(service: Object, port: Object, pod: Object, evidence: Evidence) -> list[int]:
    """Return the ports of a pod for which a Service's port can be meant."""
    protocol = protocol_of(port)
    declared = _declared(pod, protocol)
    others = (e for e in ports_of(service) if e is not port and protocol_of(e) == protocol)
    free = _own_ports(pod, protocol, evidence) - {_target(pod, each) for each in others}
    if _target(pod, port) in declared.keys() - free:
        free -= {*declared}  # that server is down, and these ports have other purposes
    named = {each for each in free if declared.get(each) == port.get("name", "-")}
    return sorted(named or free)
