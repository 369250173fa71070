"""Explains a client that reached a Service or a node, but with the wrong port or protocol.

A port of a Service has up to three numbers, ``port``, ``targetPort`` and ``nodePort``, which are
easily confused.  The causes therefore list all of them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.model.finding import Finding, FindingKind
from podwire.diagnosis.core.services.addresses import about_address
from podwire.diagnosis.core.services.closed_host_ports import other_host_port
from podwire.diagnosis.core.services.port_remedies import set_protocol
from podwire.diagnosis.core.services.sockets import serves
from podwire.diagnosis.core.views.objects import (
    about_service,
    label,
    listed,
    ports_of,
    protocol_of,
    selected_pods,
)
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.kube.apimachinery.objects import name_of

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.attempt import Exchange
    from podwire.diagnosis.core.model.evidence import Evidence, Object

_USE_A_NODE_PORT: Final = Remedy(
    "Use the nodePort of a NodePort or LoadBalancer Service; see", "kubectl get services -A"
)


class _ServicePort(NamedTuple):
    service: Object
    port: Object

    def __str__(self) -> str:
        service = self.service
        return f"{label(service)} ({service['spec']['type']}) has {_describe_port(self.port)}"


def _describe_port(port: Object) -> str:
    """Describe a port of a Service with its other numbers: ``80/TCP (targetPort 8080)``."""
    other_numbers = []
    for field in ("targetPort", "nodePort"):
        if port.get(field, 0) not in (0, port["port"]):
            other_numbers.append(f"{field} {port[field]}")
    text = f"{port['port']}/{protocol_of(port).upper()}"
    if other_numbers:
        text += f" ({', '.join(other_numbers)})"
    return text


def describe_missing_port(service: Object, wanted: int | str, protocol: str) -> str:
    """State that a Service lacks a port with a number or a name, and list those that it has."""
    ports = []
    for port in ports_of(service):
        is_named = isinstance(wanted, str) and port.get("name")
        ports.append(
            f"{port['name']} at {_describe_port(port)}" if is_named else _describe_port(port)
        )
    missing = f"{wanted}/{protocol.upper()}"
    return f"Service {label(service)} has no port {missing}; its ports: {listed(ports) or 'none'}"


def wrong_service_port(service: Object, exchange: Exchange, evidence: Evidence) -> Finding:
    """Explain that a Service's address was used with a port or protocol that it does not have."""
    ports = ports_of(service)
    for port in ports:
        if port["port"] == exchange.port:
            return _wrong_protocol(service, port, exchange, evidence)

    if exchange.protocol == "icmp":
        kind = FindingKind.SERVICE_PING
        described = listed(map(_describe_port, ports)) or "none"
        cause = f"Service {label(service)} does not reply to pings; its ports: {described}"
    else:
        kind = FindingKind.SERVICE_PORT
        cause = describe_missing_port(service, exchange.port, exchange.protocol)
    if not ports:
        return about_service(kind, service, cause, "Give it a port")
    same_protocol = [port for port in ports if protocol_of(port) == exchange.protocol]
    targets = [f"{name_of(service)}:{port['port']}" for port in same_protocol or ports]
    return about_service(kind, service, cause, f"Use {' or '.join(targets)}")


def _wrong_protocol(
    service: Object, port: Object, exchange: Exchange, evidence: Evidence
) -> Finding:
    """Explain that a Service has the probed number, but for another protocol."""
    offered = protocol_of(port).upper()
    cause = (
        f"Service {label(service)} has port {exchange.port} for {offered} only, "
        f"not {exchange.protocol.upper()}"
    )
    # The client is wrong, unless a server agrees with it and not with the Service.
    remedy = f"Use {offered}"
    as_probed = port | {"protocol": exchange.protocol}
    for pod in selected_pods(service, evidence):
        if serves(pod, as_probed, evidence) and not serves(pod, port, evidence):
            remedy = set_protocol(service, port, exchange.protocol)
            break
    return about_service(FindingKind.SERVICE_PROTOCOL, service, cause, remedy)


def wrong_node_port(exchange: Exchange, node: str, evidence: Evidence) -> Finding | None:
    """Explain a closed port of a node that is a host port elsewhere, or a port of a Service."""
    finding = other_host_port(exchange, node, evidence)
    return finding or _no_such_node_port(exchange, node, evidence)


def _no_such_node_port(exchange: Exchange, node: str, evidence: Evidence) -> Finding | None:
    """Explain a port that seems meant as a node port; None if nothing suggests that."""
    number = exchange.port
    # The ports whose ``port`` or ``targetPort`` the client may have taken for the node port.
    confused = []
    for service in evidence.all("Service"):
        for port in ports_of(service):
            if port.get("nodePort") == number:
                return _wrong_protocol(service, port, exchange, evidence)
            has_number = number in (port["port"], port.get("targetPort"))
            if has_number and protocol_of(port) == exchange.protocol:
                confused.append(_ServicePort(service, port))

    cause = f"No Service has the nodePort {number}"
    if confused:
        # Those that have a node port come first.
        confused.sort(key=lambda candidate: "nodePort" not in candidate.port)
        service, port = confused[0]
        cause += f"; {listed(confused)}"
        remedy = f"Use {node}:{port['nodePort']}" if "nodePort" in port else _USE_A_NODE_PORT
        return about_service(FindingKind.NODE_PORT, service, cause, remedy)
    if number not in evidence.node_ports:
        return None
    if nearest := _ports_near(number, evidence):
        cause += f"; {listed(nearest)}"
    return about_address(FindingKind.NODE_PORT, exchange.address, cause, _USE_A_NODE_PORT)


def _ports_near(number: int, evidence: Evidence) -> list[_ServicePort]:
    """Return the ports of the Services with a selector, those most likely to be meant first."""

    def unlikelihood(candidate: _ServicePort) -> tuple[bool, int]:
        is_outside_default_namespace = "/" in label(candidate.service)
        distance = abs(candidate.port.get("nodePort", 0) - number)
        return is_outside_default_namespace, distance

    candidates = []
    for service in evidence.all("Service"):
        if service["spec"].get("selector"):
            candidates += [_ServicePort(service, port) for port in ports_of(service)]
    return sorted(candidates, key=unlikelihood)
