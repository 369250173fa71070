"""Finds the Service or the node behind an address, and explains addresses that lead nowhere."""

from __future__ import annotations

import ipaddress
from typing import TYPE_CHECKING, Literal, NamedTuple

from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind, Subject
from podwire.diagnosis.core.services.manual_endpoints import (
    former_pod,
    listing_of,
    remove_listing,
)
from podwire.diagnosis.core.views.objects import (
    about_service,
    external_addresses,
    label,
    ports_of,
    protocol_of,
)
from podwire.diagnosis.core.views.places import machine_with
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.net.addr import Prefix, address_or_none, format_ip

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.core.model.attempt import Client, Exchange
    from podwire.diagnosis.core.model.evidence import Entries, Evidence, Object


class Frontend(NamedTuple):
    """The port of a Service to which a client connects.

    ``kind`` is the address that the client uses: the ClusterIP, a node with the node port, or an
    external IP or load balancer address.
    """

    service: Object
    port: Object
    kind: Literal["cluster", "node", "external"]


def is_within(ip: str, cidr: str) -> bool:
    """Return whether an address is in a range; the range "" contains none."""
    if not cidr:
        return False
    return address_or_none(ip) in Prefix.parse_any(cidr.strip(), strict=False)


def is_outside(client: Client, evidence: Evidence) -> bool:
    """Return whether a client is a machine outside the cluster, which has no kube-proxy."""
    return _is_external_machine(client.node, evidence)


def _is_external_machine(name: str, evidence: Evidence) -> bool:
    machine = evidence.topology.by_name.get(name)
    return machine is not None and machine.kind in ("client", "router")


def node_at(ip: str, evidence: Evidence) -> str:
    """Return the node that has an address itself, not in one of its pods; or ""."""
    owner = evidence.owners.get(ip)
    if owner is None:
        return _node_with_loopback(ip, evidence)
    root_namespace = evidence.nodes[owner.node]["namespaces"][0]
    if owner.namespace is not root_namespace or _is_external_machine(owner.node, evidence):
        return ""
    return owner.node


def _node_with_loopback(ip: str, evidence: Evidence) -> str:
    """Return the node of a routed network that has an address on ``lo``, or ""."""
    if evidence.topology.is_routed:
        for node in evidence.topology.of_kind("node"):
            if format_ip(node.loopback) == ip:
                return node.name
    return ""


def frontend_keys(service: Object) -> set[str | int]:
    """Return the addresses (strings) and the node ports (numbers) of a Service."""
    keys = {dig(service, "spec", "clusterIP"), *items(service, "spec", "clusterIPs")}
    keys.update(external_addresses(service))
    keys.update(port.get("nodePort") for port in ports_of(service))
    return keys - {None}


def _index_frontends(evidence: Evidence) -> Entries:
    return ((key, service) for service in evidence.all("Service") for key in frontend_keys(service))


def services_at(ip: str, evidence: Evidence) -> Sequence[Object]:
    """Return the Services that have an address as ClusterIP, external IP or load balancer."""
    return evidence.find(_index_frontends, ip)


def with_node_port(number: int, evidence: Evidence) -> Sequence[Object]:
    """Return the Services that have a node port, for any protocol."""
    return evidence.find(_index_frontends, number)


def frontend_of(exchange: Exchange, evidence: Evidence) -> Frontend | None:
    """Return the port of a Service to which a probe was addressed, or None."""
    ip = exchange.address
    probed_port = (exchange.port, exchange.protocol)
    for service in services_at(ip, evidence):
        for port in ports_of(service):
            if (port["port"], protocol_of(port)) != probed_port:
                continue
            if ip in external_addresses(service):
                return Frontend(service, port, "external")
            return Frontend(service, port, "cluster")
    if node_at(ip, evidence):
        for service in with_node_port(exchange.port, evidence):
            for port in ports_of(service):
                if (port.get("nodePort"), protocol_of(port)) == probed_port:
                    return Frontend(service, port, "node")
    return None


def about_address(kind: FindingKind, address: str, cause: str, remedy: str) -> Finding:
    """Return a finding about an address or a host name that belongs to no object."""
    return Finding(kind, Depth.SERVICE, cause, remedy, Subject("Address", address))


def not_routed(client: Client, ip: str, evidence: Evidence) -> Finding | None:
    """Explain that a machine outside the cluster cannot reach a pod's address or a ClusterIP."""
    if not is_outside(client, evidence):
        return None
    ranges = {"pods": evidence.pod_cidr, "ClusterIPs": evidence.service_cidr}
    for contents, cidr in ranges.items():
        if is_within(ip, cidr):
            return about_address(
                FindingKind.OUTSIDE_CLUSTER,
                ip,
                f"{client.node} is outside the cluster, where {contents} ({cidr}) are not routed",
                "Use a Service of type NodePort or LoadBalancer",
            )
    return None


def is_unused(ip: str, evidence: Evidence) -> bool:
    """Return whether no pod, machine or Service has an address."""
    return not machine_with(evidence, ip) and not services_at(ip, evidence)


def unused_address(ip: str, evidence: Evidence) -> Finding | None:
    """Explain that an address in a range of the cluster or on the Internet has no owner."""
    if not is_unused(ip, evidence):
        return None
    ranges = {"Service": evidence.service_cidr, "pod": evidence.pod_cidr}
    for noun, cidr in ranges.items():
        if is_within(ip, cidr):
            cause = f"No {noun} has the address {ip}, which is in the {noun} range ({cidr})"
            remedy = f"Use the name of a Service; a {noun}'s address changes when it is recreated"
            return about_address(FindingKind.UNUSED_ADDRESS, ip, cause, remedy)
    if ipaddress.ip_address(ip).is_global:
        cause = f"{ip} is an Internet address, and the cluster has no Internet access"
        return about_address(FindingKind.NO_INTERNET, ip, cause, "Run the server in the cluster")
    return None


def invalid_endpoint(service: Object, ip: str, evidence: Evidence) -> Finding | None:
    """Explain that a manually created endpoint has an address that cannot receive its traffic."""
    listing = listing_of(service, ip, evidence)
    if listing is None:
        return None
    if former := former_pod(listing, evidence):
        owner = label(evidence.pods_by_address[ip])
        predicate = f"was that of pod {former}, and now belongs to pod {owner}"
    elif is_unused(ip, evidence):
        owners = "pod" if is_within(ip, evidence.pod_cidr) else "pod or machine"
        predicate = f"belongs to no {owners}"
    elif is_within(ip, evidence.service_cidr):
        predicate = "is a ClusterIP, and kube-proxy does not forward from one Service to another"
    else:
        return None
    cause = f"{listing} gives Service {label(service)} the endpoint {ip}, which {predicate}"
    remedy = remove_listing(listing, service, evidence)
    return about_service(FindingKind.ENDPOINT_ADDRESS, service, cause, remedy)
