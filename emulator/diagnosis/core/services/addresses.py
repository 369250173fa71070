"""Finds the Service behind an address, and explains wrong addresses and ports."""

from __future__ import annotations

import ipaddress
from typing import TYPE_CHECKING, Literal, NamedTuple

from podwire.agents.controllers.shared.core.pods import is_finished
from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind, Subject
from podwire.emulator.diagnosis.core.objects import (
    about_service,
    external_addresses,
    kubectl,
    label,
    listed,
    machine_of,
    ports_of,
    protocol_of,
    selected_pods,
    subject,
)
from podwire.emulator.diagnosis.core.places import machine_with
from podwire.emulator.diagnosis.core.services.endpoints import set_protocol
from podwire.emulator.diagnosis.core.services.sockets import serves
from podwire.emulator.kube.apimachinery.hostports import host_ports
from podwire.emulator.kube.apimachinery.objects import items, name_of
from podwire.emulator.net.addr import Prefix, address_or_none, format_ip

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
    return bool(cidr) and address_or_none(ip) in Prefix.parse_any(cidr.strip(), strict=False)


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


def _mapping(port: Object) -> str:
    """Describe a port of a Service, with the numbers that a client may mistake for it."""
    fields = (
        each for each in ("targetPort", "nodePort") if port.get(each, 0) not in (0, port["port"])
    )
    others = ", ".join(f"{each} {port[each]}" for each in fields)
    return f"{port['port']}/{protocol_of(port).upper()}" + (f" ({others})" if others else "")


def wrong_service_port(service: Object, exchange: Exchange, evidence: Evidence) -> Finding:
    """Explain that a Service's address was used with a port or protocol that it does not have."""
    ports, number = ports_of(service), exchange.port
    if same := next((each for each in ports if each["port"] == number), None):
        return _wrong_protocol(service, same, exchange, evidence)
    kind, text = FindingKind.SERVICE_PORT, f"has no port {number}/{exchange.protocol.upper()}"
    if exchange.protocol == "icmp":
        kind, text = FindingKind.SERVICE_PING, "does not reply to pings"
    cause = f"Service {label(service)} {text}; its ports: {listed(map(_mapping, ports)) or 'none'}"
    usable = [each for each in ports if protocol_of(each) == exchange.protocol] or ports
    targets = " or ".join(f"{name_of(service)}:{each['port']}" for each in usable)
    return about_service(kind, service, cause, f"Use {targets}" if ports else "Give it a port")


def _wrong_protocol(
    service: Object, port: Object, exchange: Exchange, evidence: Evidence
) -> Finding:
    has, used = protocol_of(port).upper(), exchange.protocol
    cause = f"Service {label(service)} has port {exchange.port} for {has} only, not {used.upper()}"
    pods, other = selected_pods(service, evidence), port | {"protocol": used}
    is_meant = any(serves(e, other, evidence) and not serves(e, port, evidence) for e in pods)
    remedy = set_protocol(service, port, used) if is_meant else f"Use {has}"
    return about_service(FindingKind.SERVICE_PROTOCOL, service, cause, remedy)


def wrong_node_port(exchange: Exchange, node: str, evidence: Evidence) -> Finding | None:
    """Explain a closed port of a node that is a host port elsewhere, or a port of a Service."""
    number, protocol = exchange.port, exchange.protocol
    hosts = [
        pod
        for pod in evidence.all("Pod")
        if pod["spec"].get("nodeName") and not is_finished(pod)
        if any((e.port, e.protocol.lower()) == (number, protocol) for e in host_ports(pod["spec"]))
    ]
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
    meant = []
    for service, port in ports:
        if port.get("nodePort") == number:
            return _wrong_protocol(service, port, exchange, evidence)
        if number in (port["port"], port.get("targetPort")) and protocol_of(port) == protocol:
            meant.append((service, port))
    if not meant and number not in evidence.node_ports:
        return None
    meant.sort(key=lambda each: "nodePort" not in each[1])
    near = [each for each in ports if each[0]["spec"].get("selector")]
    near.sort(key=lambda e: ("/" in label(e[0]), abs(e[1].get("nodePort", 0) - number)))
    has = listed(f"{label(s)} ({s['spec']['type']}) has {_mapping(p)}" for s, p in meant or near)
    cause = f"No Service has the nodePort {number}" + (f"; {has}" if has else "")
    remedy = "Use the nodePort of a NodePort or LoadBalancer Service; see: kubectl get services -A"
    if not meant:
        return _about_address(FindingKind.NODE_PORT, exchange.address, cause, remedy)
    service, port = meant[0]
    remedy = f"Use {node}:{port['nodePort']}" if "nodePort" in port else remedy
    return about_service(FindingKind.NODE_PORT, service, cause, remedy)


def is_unused(ip: str, evidence: Evidence) -> bool:
    """Whether no pod, machine or Service has an address."""
    return not (machine_with(evidence, ip) or services_at(ip, evidence))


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
