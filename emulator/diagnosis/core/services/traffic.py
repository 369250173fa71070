"""Explains why a Service's traffic reaches no node: its address is pending or not announced."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core.families import host_prefix, only
from podwire.emulator.diagnosis.core.finding import FindingKind, as_clause
from podwire.emulator.diagnosis.core.objects import (
    about_service,
    external_addresses,
    label,
    last_warning,
    punctuated,
    quoted,
    slices_of,
)
from podwire.emulator.diagnosis.core.obstacle import on_node
from podwire.emulator.diagnosis.core.places import is_router
from podwire.emulator.diagnosis.core.reasons import with_commands
from podwire.emulator.diagnosis.core.services.addresses import (
    is_outside,
    is_unused,
    is_within,
    node_at,
)
from podwire.emulator.kube.apimachinery.objects import dig, namespace_of
from podwire.emulator.kube.client.announcements import (
    SEE_DIAGNOSE,
    addresses_of,
    announced_condition,
    announcing_node,
)
from podwire.emulator.kube.client.meta import annotations_of
from podwire.emulator.kube.metallb import kinds
from podwire.emulator.kube.metallb.allocation import FALLBACK_REASON

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.diagnosis.core.attempt import Attempt, Client, Exchange
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.diagnosis.core.finding import Finding

# ``diagnose`` looks for the settings of so many Services; MetalLB decides again for each field.
MAX_EXPLAINED: Final = 16
ADVERTISEMENTS: Final = "kubectl get l2advertisements,bgpadvertisements -A -o yaml"
_POOLS: Final = "Compare the Service with the pools: kubectl get ipaddresspools -A -o yaml"


def proxy_node(client: Client, exchange: Exchange, evidence: Evidence) -> str:
    """Return the node whose kube-proxy rules decide about a packet; "" if it reached none."""
    seen = [step["node"] for step in exchange.steps]
    if node := node_at(exchange.address, evidence):
        return node if node in seen else ""
    if not is_outside(client, evidence):
        return client.node
    others = (each for each in seen if each != client.node and not is_router(evidence, each))
    return next((each for each in others if each in evidence.nodes), "")


def check_balancers(evidence: Evidence) -> Iterator[Finding]:
    """Yield the LoadBalancer Services without an address of MetalLB's, or without announcement."""
    services = (x for x in evidence.all("Service") if x["spec"].get("type") == "LoadBalancer")
    found = ((x, _unassigned(x, evidence) or _unannounced(x, evidence)) for x in services)
    for at, (service, finding) in enumerate((x, each) for x, each in found if each):
        yield with_setting(finding, service, evidence) if at < MAX_EXPLAINED else finding


def pending_load_balancer(service: Object, evidence: Evidence) -> Finding | None:
    """Explain why a LoadBalancer Service gets no address, if one was rejected or is not ours."""
    found = None if external_addresses(service) else _unassigned(service, evidence)
    return found and with_setting(found, service, evidence)


def unannounced_on_segment(service: Object, evidence: Evidence) -> Finding | None:
    """Explain why clients cannot reach a Service's address in a cluster without routers."""
    found = _unannounced(service, evidence)
    return found and with_setting(found, service, evidence)


def explain_lost_address(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Explain that an external client uses an address which a LoadBalancer may have lost."""
    ip = next((x.address for x in attempt.exchanges if x.failed and x.purpose == "connect"), "")
    if not ip or not is_outside(attempt.client, evidence) or not is_unused(ip, evidence):
        return None
    is_internal = is_within(ip, evidence.pod_cidr) or is_within(ip, evidence.service_cidr)
    findings = (x for each in evidence.versions for x in check_balancers(evidence.of_version(each)))
    if is_internal or (found := next(findings, None)) is None:
        return None
    cause = f"No machine or Service has the address {ip}, and {as_clause(found.cause)}"
    return punctuated(replace(found, cause=cause))


def with_setting(finding: Finding, service: Object, evidence: Evidence) -> Finding:
    """Add the setting for which MetalLB does not assign or announce a Service's address."""
    from podwire.agents.controllers.announcer.reasons import Inputs, why_unannounced
    from podwire.agents.controllers.loadbalancer.reasons import why_unassigned

    machines = (each.name for each in evidence.topology.of_kind("node"))
    node = next((each for each in machines if "balancer" in evidence.nodes.get(each, ())), None)
    if node is None:
        return finding
    settings, topology = evidence.nodes[node]["balancer"], evidence.topology
    objects = [x for each in kinds.RESOURCES for x in evidence.all(f"{each.kind}.{each.group}")]
    if finding.kind in (FindingKind.LOAD_BALANCER_PENDING, FindingKind.LOAD_BALANCER_FALLBACK):
        labels = dig(evidence.get("Namespace", namespace_of(service)), "metadata", "labels") or {}
        others = evidence.all("Service")
        reason = why_unassigned(service, others, objects, settings, labels, topology.by_address)
    else:
        slices, nodes = slices_of(service, evidence), evidence.all("Node")
        reason = why_unannounced(Inputs(service, slices, nodes, objects, settings, topology), node)
    if reason is None:
        return finding
    cause = f"{finding.cause.removesuffix('.')}; {reason.cause}."
    remedy = with_commands(reason.remedy, reason.commands) or finding.remedy
    return replace(finding, cause=cause, remedy=remedy)


def _unassigned(service: Object, evidence: Evidence) -> Finding | None:
    name, remedy = label(service), _POOLS
    if addresses_of(service) and (why := annotations_of(service).get(FALLBACK_REASON)):
        cause = (
            f"Service {name} uses the cluster file's loadBalancerPool; MetalLB would leave it "
            f"pending: {why}"
        )
        return about_service(FindingKind.LOAD_BALANCER_FALLBACK, service, cause, remedy)
    if service["spec"].get("type") != "LoadBalancer" or external_addresses(service):
        return None
    if other := service["spec"].get("loadBalancerClass"):
        why = f"no controller has served its loadBalancerClass {other}"
        remedy = "Recreate the Service without loadBalancerClass"
    elif message := last_warning(service, evidence, "AllocationFailed"):
        why = quoted(message.partition('": ')[2])
    elif message := last_warning(service, evidence, "SyncLoadBalancerFailed"):
        why = quoted(message.rpartition("load balancer: ")[2])
        remedy = (
            "Request a free address of the cluster file's loadBalancerPool, or enlarge the pool"
        )
    else:
        return None
    cause = f"The load balancer address of Service {name} is pending: {why}"
    return about_service(FindingKind.LOAD_BALANCER_PENDING, service, cause, remedy)


def _unannounced(service: Object, evidence: Evidence) -> Finding | None:
    condition, topology = announced_condition(service), evidence.topology
    if topology.is_routed or not topology.of_kind("client"):
        return None
    if condition.get("status") != "False":
        return _off_link(service, evidence) if announcing_node(service) else None
    if condition.get("reason") == "NoEndpoints" or not (addresses := addresses_of(service)):
        return None
    why = condition.get("message", "").removesuffix(f"; {SEE_DIAGNOSE}")
    cause = f"No node announces Service {label(service)}'s address {addresses[0]} ({why})"
    remedy = f"Make an advertisement select the pool and a node: {ADVERTISEMENTS}"
    return about_service(FindingKind.NOT_ANNOUNCED, service, cause, remedy)


def _off_link(service: Object, evidence: Evidence) -> Finding | None:
    """Explain that a client sends the packets for an address to its gateway instead of a node."""
    ip = next(iter(only(addresses_of(service), evidence.version)), "")
    for client in (
        x for x in evidence.topology.of_kind("client") if ip and x.name in evidence.nodes
    ):
        routes = evidence.nodes[client.name]["namespaces"][0]["routes"]
        if not any(is_within(ip, x["dst"]) for x in routes if not x["dst"].endswith("/0")):
            cause = (
                f"{announcing_node(service)} announces Service {label(service)}'s address {ip} in "
                f"layer 2, but it is outside the subnet of {client.name}, which uses its gateway"
            )
            route = on_node(client.name, [f"ip route add {host_prefix(ip)} dev {client.nic.name}"])
            remedy = f"Take the pool's addresses from that subnet, or add a route: {route}"
            return about_service(FindingKind.LAYER_2_BEHIND_ROUTER, service, cause, remedy)
    return None
