"""Asks MetalLB's controllers why a Service's address is pending or not announced."""

from __future__ import annotations

from dataclasses import replace
from itertools import islice
from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core.finding import Depth, as_clause
from podwire.emulator.diagnosis.core.objects import last_warning, slices_of
from podwire.emulator.diagnosis.core.places import is_router
from podwire.emulator.diagnosis.core.reasons import finding_of
from podwire.emulator.diagnosis.core.services import addresses
from podwire.emulator.kube.apimachinery.objects import dig, namespace_of
from podwire.emulator.kube.client.announcements import addresses_of, is_unannounced, speaker_fails
from podwire.emulator.kube.client.meta import annotations_of
from podwire.emulator.kube.metallb import kinds
from podwire.emulator.kube.metallb.allocation import FALLBACK_REASON

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.diagnosis.core.attempt import Attempt, Client, Exchange
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.host.control.node_state import BalancerSettings

# ``diagnose`` reports so many Services; for each, MetalLB decides again without each field.
MAX_EXPLAINED: Final = 16


def proxy_node(client: Client, exchange: Exchange, evidence: Evidence) -> str:
    """Return the node whose kube-proxy rules decide about a packet; "" if it reached none."""
    seen = [step["node"] for step in exchange.steps]
    if node := addresses.node_at(exchange.address, evidence):
        return node if node in seen else ""
    if not addresses.is_outside(client, evidence):
        return client.node
    others = (each for each in seen if each != client.node and not is_router(evidence, each))
    return next((each for each in others if each in evidence.nodes), "")


def check_balancers(evidence: Evidence) -> Iterator[Finding]:
    """Yield the Services without an address of MetalLB's, or unannounced on the only segment."""
    services, topology = evidence.all("Service"), evidence.topology
    yield from islice(filter(None, (unassigned(x, evidence) for x in services)), MAX_EXPLAINED)
    is_flat = bool(topology.of_kind("client")) and not topology.is_routed
    silent = (x for x in services if speaker_fails(x) or (is_flat and is_unannounced(x)))
    yield from islice(filter(None, (unannounced(x, evidence) for x in silent)), MAX_EXPLAINED)


def explain_lost_address(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Explain that an external client uses an address which a LoadBalancer may have lost."""
    ip = next((x.address for x in attempt.exchanges if x.failed and x.purpose == "connect"), "")
    if (
        not ip
        or not addresses.is_outside(attempt.client, evidence)
        or not addresses.is_unused(ip, evidence)
    ):
        return None
    if addresses.unused_address(ip, evidence) or not (
        found := next(check_balancers(evidence), None)
    ):
        return None
    cause = f"No machine or Service has the address {ip}, and {as_clause(found.cause)}"
    return replace(found, cause=cause)


def unassigned(service: Object, evidence: Evidence) -> Finding | None:
    """Explain why a Service has no address of MetalLB's, if one was rejected or is not ours."""
    spec, others = service["spec"], evidence.all("Service")
    if spec.get("type") != "LoadBalancer" or not (settings := _settings(evidence)):
        return None
    if addresses_of(service):
        is_affected = FALLBACK_REASON in annotations_of(service)
    else:
        warning = last_warning(service, evidence, "AllocationFailed", "SyncLoadBalancerFailed")
        is_affected = not spec.get("externalIPs") and bool(warning or spec.get("loadBalancerClass"))
    if not is_affected:
        return None
    from podwire.agents.controllers.loadbalancer.reasons import why_unassigned

    labels = dig(evidence.get("Namespace", namespace_of(service)), "metadata", "labels") or {}
    machines = evidence.topology.by_address
    reason = why_unassigned(service, others, _objects(evidence), settings, labels, machines)
    return reason and replace(finding_of("", reason), depth=Depth.SERVICE)


def unannounced(service: Object, evidence: Evidence) -> Finding | None:
    """Explain why clients do not learn a Service's address; call it only if they do not."""
    from podwire.agents.controllers.announcer.reasons import Inputs, why_unannounced

    if not (settings := _settings(evidence)):
        return None
    objects = slices_of(service, evidence), evidence.all("Node"), _objects(evidence)
    reason = why_unannounced(Inputs(service, *objects, settings, evidence.topology, evidence.all))
    return reason and replace(finding_of("", reason), depth=Depth.SERVICE)


def _settings(evidence: Evidence) -> BalancerSettings | None:
    states = (evidence.nodes.get(each.name) for each in evidence.topology.of_kind("node"))
    return next((each["balancer"] for each in states if each and "balancer" in each), None)


def _objects(evidence: Evidence) -> list[Object]:
    return [x for each in kinds.RESOURCES for x in evidence.all(f"{each.kind}.{each.group}")]
