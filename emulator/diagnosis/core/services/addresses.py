"""Finds the Service behind an address, and explains wrong addresses and ports."""

from __future__ import annotations

import ipaddress
from typing import TYPE_CHECKING, Literal, NamedTuple

from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind, Subject
from podwire.emulator.diagnosis.core.objects import (
    about_service,
    container_ports,
    external_addresses,
    has_finished,
    kubectl,
    label,
    listed,
    machine_of,
    patch,
    ports_of,
    protocol_of,
    selected_pods,
    subject,
)
from podwire.emulator.diagnosis.core.services.listeners import set_protocol
from podwire.emulator.diagnosis.core.services.sockets import serves
from podwire.emulator.kube.apimachinery.objects import items, name_of
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.diagnosis.core.attempt import Client, Exchange
    from podwire.emulator.diagnosis.core.evidence import Entries, Evidence, Object


class Frontend(NamedTuple):
    """The port of a Service that an address and port stand for, and the kind of that address."""

    service: Object
    port: Object
    kind: Literal["cluster", "node", "external"]


def is_within(ip: str, cidr: str) -> bool:
    """Whether an address is in a range, which may be ""."""
    return bool(cidr) and ipaddress.ip_address(ip) in ipaddress.ip_network(cidr.strip(), False)


def is_outside(client: Client, evidence: Evidence) -> bool:
    """Whether the client is a machine that is not a node."""
    machine = evidence.topology.by_name.get(client.node)
    return machine is not None and machine.kind in ("client", "router")


def node_at(ip: str, evidence: Evidence) -> str:
    """Return the node that has an address in its root namespace, or ""."""
    owner = evidence.owners.get(ip)
    if owner is None and evidence.topology.is_routed:
        nodes = evidence.topology.of_kind("node")
        return next((each.name for each in nodes if format_ip(each.loopback) == ip), "")
    if owner is None or owner.namespace is not evidence.nodes[owner.node]["namespaces"][0]:
        return ""
    machine = evidence.topology.by_name.get(owner.node)
    return "" if machine and machine.kind in ("client", "router") else owner.node


def _frontends(evidence: Evidence) -> Entries:
    """Index the Services by their addresses and node ports."""
    for each in evidence.all("Service"):
        own = (*items(each, "spec", "clusterIPs"), each["spec"].get("clusterIP"))
        node_ports = (port.get("nodePort") for port in ports_of(each))
        yield from ((key, each) for key in {*own, *external_addresses(each), *node_ports})


def services_at(ip: str, evidence: Evidence) -> Sequence[Object]:
    """Return the Services that have an address as ClusterIP, external IP or load balancer."""
    return evidence.find(_frontends, ip)


def frontend_of(exchange: Exchange, evidence: Evidence) -> Frontend | None:
    """Return the port of a Service to which a packet was addressed, or None."""
    ip, wanted = exchange.address, (exchange.port, exchange.protocol)
    for service in services_at(ip, evidence):
        for port in ports_of(service):
            if (port["port"], protocol_of(port)) == wanted:
                is_external = ip in external_addresses(service)
                return Frontend(service, port, "external" if is_external else "cluster")
    if not node_at(ip, evidence):
        return None
    for service in evidence.find(_frontends, exchange.port):
        for port in ports_of(service):
            if (port.get("nodePort"), protocol_of(port)) == wanted:
                return Frontend(service, port, "node")
    return None


def _about_address(kind: FindingKind, ip: str, cause: str, remedy: str) -> Finding:
    return Finding(kind, Depth.SERVICE, cause, remedy, Subject("Address", ip))


def not_routed(client: Client, ip: str, evidence: Evidence) -> Finding | None:
    """Explain that a machine outside the cluster cannot reach a pod's address or a ClusterIP."""
    for cidr, what in ((evidence.pod_cidr, "pods"), (evidence.service_cidr, "ClusterIPs")):
        if is_outside(client, evidence) and is_within(ip, cidr):
            cause = f"{client.node} is outside the cluster, where {what} ({cidr}) are not routed"
            remedy = "Use a Service of type NodePort or LoadBalancer"
            return _about_address(FindingKind.OUTSIDE_CLUSTER, ip, cause, remedy)
    return None


def wrong_service_port(service: Object, exchange: Exchange, evidence: Evidence) -> Finding:
    """Explain that a Service's address was used with a port or protocol that it does not have."""
    name, ports, number = label(service), ports_of(service), exchange.port
    shown = listed(f"{each['port']}/{protocol_of(each).upper()}" for each in ports) or "none"
    usable = [each for each in ports if protocol_of(each) == exchange.protocol] or ports
    remedy = (
        f"Use port {' or '.join(str(each['port']) for each in usable)}"
        if usable
        else "Add a port to the Service"
    )
    if exchange.protocol == "icmp":
        cause = (
            f"{exchange.address} belongs to Service {name}, which does not reply to pings; "
            f"its ports: {shown}"
        )
        remedy = f"Test a port instead: {name_of(service)}:{usable[0]['port']}" if ports else remedy
        return about_service(FindingKind.SERVICE_PING, service, cause, remedy)
    cause = f"Service {name} has no port {number}/{exchange.protocol.upper()}; its ports: {shown}"
    if same := next((each for each in ports if each["port"] == number), None):
        has, used = protocol_of(same).upper(), exchange.protocol.upper()
        cause = f"Service {name} has port {number} for {has} only, and the client uses {used}"
        remedy = _protocol_remedy(service, same, exchange.protocol, evidence)
        return about_service(FindingKind.SERVICE_PROTOCOL, service, cause, remedy)
    for each in ports:
        if number in (each.get("nodePort"), each.get("targetPort")):
            where = "nodes" if number == each.get("nodePort") else "its pods (targetPort)"
            cause = (
                f"{number} is the port of Service {name} on {where}; "
                f"on its address {exchange.address} the port is {each['port']}"
            )
            remedy = f"Use port {each['port']}"
    return about_service(FindingKind.SERVICE_PORT, service, cause, remedy)


def _protocol_remedy(service: Object, port: Object, protocol: str, evidence: Evidence) -> str:
    pods, other = selected_pods(service, evidence), port | {"protocol": protocol}
    if any(serves(each, other, evidence) and not serves(each, port, evidence) for each in pods):
        return set_protocol(service, port, protocol)
    return f"Use {protocol_of(port).upper()}"


def wrong_node_port(exchange: Exchange, node: str, evidence: Evidence) -> Finding | None:
    """Explain a closed port of a node that is a host port elsewhere, or a port of a Service."""
    number, protocol = exchange.port, exchange.protocol
    hosts = _host_port_pods(number, protocol, evidence)
    nodes = [machine_of(pod["spec"]["nodeName"], evidence) for pod in hosts]
    if node in nodes:
        return None
    if hosts:
        cause = (
            f"Host port {number} is open only on {listed(nodes)}, where pod {label(hosts[0])} "
            f"runs, and not on {node}"
        )
        remedy = f"Connect to {nodes[0]}:{number}, or use a NodePort Service, which all nodes serve"
        about = subject("Pod", hosts[0])
        return Finding(FindingKind.HOST_PORT, Depth.SERVICE, cause, remedy, about)
    ports = [(each, port) for each in evidence.all("Service") for port in ports_of(each)]
    for service, port in ports:
        if port.get("nodePort") == number:
            has = protocol_of(port).upper()
            cause = f"Service {label(service)} has node port {number} for {has} only"
            return about_service(
                FindingKind.SERVICE_PROTOCOL,
                service,
                cause,
                _protocol_remedy(service, port, protocol, evidence),
            )
    meant = [
        (service, port)
        for service, port in ports
        if number in (port["port"], port.get("targetPort")) and protocol_of(port) == protocol
    ]
    exposed = [(service, port) for service, port in meant if port.get("nodePort")]
    if exposed:
        service, port = exposed[0]
        others = listed(f"{label(s)} has {p['nodePort']}" for s, p in exposed[1:])
        cause = f"On nodes, Service {label(service)} has port {port['nodePort']}, not {number}"
        cause += f"; {others}" if others else ""
        remedy = f"Use {node}:{port['nodePort']}"
        return about_service(FindingKind.NODE_PORT, service, cause, remedy)
    if meant:
        service = meant[0][0]
        cause = (
            f"Nothing listens on port {number} of {node}; Service {label(service)} has that port, "
            "but no node port"
        )
        command = patch(service, "service", ("spec", "type"), "NodePort")
        remedy = f"Use its ClusterIP, or: {command}"
        return about_service(FindingKind.NODE_PORT, service, cause, remedy)
    return _unused_node_port(exchange, ports) if number in evidence.node_ports else None


def _unused_node_port(exchange: Exchange, ports: list[tuple[Object, Object]]) -> Finding:
    others = [
        (label(s), s["spec"]["type"], p.get("nodePort"))
        for s, p in ports
        if s["spec"].get("selector")
    ]
    others.sort(key=lambda each: ("/" in each[0], abs((each[2] or 0) - exchange.port)))
    has = listed(
        f"{name} has {port}" if port else f"{name} has type {type_}" for name, type_, port in others
    )
    cause = f"No Service has the nodePort {exchange.port}" + (f"; {has}" if has else "")
    remedy = "Use a node port from: kubectl get services -A"
    return _about_address(FindingKind.NODE_PORT, exchange.address, cause, remedy)


def _host_port_pods(number: int, protocol: str, evidence: Evidence) -> list[Object]:

    def has_port(pod: Object) -> bool:
        ports = container_ports(pod)
        return (number, protocol) in ((each.get("hostPort"), protocol_of(each)) for each in ports)

    scheduled = (pod for pod in evidence.all("Pod") if pod["spec"].get("nodeName"))
    return [pod for pod in scheduled if not has_finished(pod) and has_port(pod)]


def is_unused(ip: str, evidence: Evidence) -> bool:
    """Whether no pod, machine or Service has an address."""
    machines = evidence.topology.machines
    return not (
        ip in evidence.owners
        or ip in evidence.pods_by_address
        or services_at(ip, evidence)
        or any(format_ip(own) == ip for each in machines for own in each.addresses)
    )


def unused_address(ip: str, evidence: Evidence) -> Finding | None:
    """Explain that an address in a range of the cluster or on the Internet has no owner."""
    if not is_unused(ip, evidence):
        return None
    for kind, cidr in (("Service", evidence.service_cidr), ("pod", evidence.pod_cidr)):
        if is_within(ip, cidr):
            cause = f"No {kind} has the address {ip}, which is in the {kind} range ({cidr})"
            remedy = f"Use the name of a Service; a {kind}'s address changes when it is recreated"
            return _about_address(FindingKind.UNUSED_ADDRESS, ip, cause, remedy)
    if ipaddress.ip_address(ip).is_global:
        cause = f"{ip} is an Internet address, and the cluster has no Internet access"
        return _about_address(FindingKind.NO_INTERNET, ip, cause, "Run the server in the cluster")
    return None


def invalid_endpoint(service: Object, ip: str, evidence: Evidence) -> Finding | None:
    """Explain that a manually created endpoint has an address that cannot receive its traffic."""
    if service["spec"].get("selector"):
        return None
    if is_unused(ip, evidence):
        what = "belongs to no pod" + ("" if is_within(ip, evidence.pod_cidr) else " or machine")
    elif is_within(ip, evidence.service_cidr):
        what = "is a ClusterIP, and kube-proxy does not forward from one Service to another"
    else:
        return None
    cause = f"The manually created endpoint {ip} of Service {label(service)} {what}"
    see = kubectl("describe", service, "service")
    remedy = f"Correct the address, or give the Service a selector; see: {see}"
    return about_service(FindingKind.ENDPOINT_ADDRESS, service, cause, remedy)
