"""Explains why a node does not forward a Service's traffic to an existing endpoint."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.diagnosis.core.families import host_prefix
from podwire.emulator.diagnosis.core.finding import FindingKind
from podwire.emulator.diagnosis.core.objects import (
    about_service,
    endpoints_of,
    external_addresses,
    kubectl,
    label,
    last_warning,
    listed,
    machine_of,
    patch_service,
    quoted,
)
from podwire.emulator.diagnosis.core.places import is_router
from podwire.emulator.diagnosis.core.services.addresses import is_outside, is_within, node_at
from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.kube.client.announcements import (
    SEE_DIAGNOSE,
    addresses_of,
    announced_condition,
)

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.attempt import Client, Exchange
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.diagnosis.core.services.addresses import Frontend


def proxy_node(client: Client, exchange: Exchange, evidence: Evidence) -> str:
    """Return the node whose kube-proxy rules decide about a packet; "" if it reached none."""
    seen = [step["node"] for step in exchange.steps]
    if node := node_at(exchange.address, evidence):
        return node if node in seen else ""
    if not is_outside(client, evidence):
        return client.node
    others = (each for each in seen if each != client.node and not is_router(evidence, each))
    return next((each for each in others if each in evidence.nodes), "")


def source_not_allowed(frontend: Frontend, client: Client, address: str) -> Finding | None:
    """Explain that ``loadBalancerSourceRanges`` excludes the client."""
    service = frontend.service
    ranges = items(service, "spec", "loadBalancerSourceRanges")
    if frontend.kind != "external" or address in items(service, "spec", "externalIPs"):
        return None
    if not ranges or any(is_within(client.ip, each) for each in ranges):
        return None
    cause = (
        f"The loadBalancerSourceRanges of Service {label(service)} allow only {listed(ranges)}; "
        f"{client.label} has the address {client.ip}"
    )
    remedy = f"Add {host_prefix(client.ip)} to the ranges: {kubectl('edit', service, 'service')}"
    return about_service(FindingKind.SOURCE_RANGES, service, cause, remedy)


def no_local_endpoint(
    frontend: Frontend, client: Client, node: str, evidence: Evidence
) -> Finding | None:
    """Explain that a traffic policy is ``Local``, and that the node has no endpoint."""
    service = frontend.service
    is_internal = frontend.kind == "cluster"
    field = "internalTrafficPolicy" if is_internal else "externalTrafficPolicy"
    # The external policy does not apply to a node's own traffic, or to that of its pods.
    if service["spec"].get(field) != "Local" or (not is_internal and node == client.node):
        return None
    endpoints = endpoints_of(service, frontend.port, evidence)
    nodes = [machine_of(each.node, evidence) for each in endpoints if each.node]
    if node in nodes:
        return None
    cause = f"Service {label(service)} has {field} Local, and {node} has none of its endpoints"
    cause += f"; they are on {listed(nodes)}" if nodes else ""
    patch = patch_service(service, field, "Cluster")
    other = (
        f"Connect to {nodes[0]}" if nodes and frontend.kind == "node" else f"Run a pod on {node}"
    )
    return about_service(FindingKind.TRAFFIC_POLICY, service, cause, f"{other}, or: {patch}", node)


def pending_load_balancer(service: Object, evidence: Evidence) -> Finding | None:
    """Explain why a LoadBalancer Service gets no address, if one was refused or is not ours."""
    spec = service["spec"]
    if spec.get("type") != "LoadBalancer" or external_addresses(service):
        return None
    if name := spec.get("loadBalancerClass"):
        why = f"no controller has served its loadBalancerClass {name}"
        remedy = "Recreate the Service without loadBalancerClass"
    elif message := last_warning(service, evidence, "AllocationFailed"):
        why = quoted(message.partition('": ')[2])
        remedy = "Compare the Service with the pools: kubectl get ipaddresspools -A -o yaml"
    elif message := last_warning(service, evidence, "SyncLoadBalancerFailed"):
        why = quoted(message.rpartition("load balancer: ")[2])
        remedy = (
            "Request a free address of the cluster file's loadBalancerPool, or enlarge the pool"
        )
    else:
        return None
    cause = f"The load balancer address of Service {label(service)} is pending: {why}"
    return about_service(FindingKind.LOAD_BALANCER_PENDING, service, cause, remedy)


def unannounced_on_segment(service: Object, evidence: Evidence) -> Finding | None:
    """Explain why clients cannot reach a Service's address in a cluster without routers."""
    condition, topology = announced_condition(service), evidence.topology
    if topology.is_routed or not topology.of_kind("client") or condition.get("status") != "False":
        return None
    if condition.get("reason") == "NoEndpoints" or not (addresses := addresses_of(service)):
        return None
    why = condition.get("message", "").removesuffix(f"; {SEE_DIAGNOSE}")
    cause = f"No node announces Service {label(service)}'s address {addresses[0]} ({why})"
    remedy = (
        "Make an advertisement select the pool, an eligible node, and an interface or a peer of "
        "that node: kubectl get l2advertisements,bgpadvertisements -A -o yaml"
    )
    return about_service(FindingKind.NOT_ANNOUNCED, service, cause, remedy)
