"""Explains why traffic from outside does not reach a LoadBalancer Service.

Such a Service needs two things from MetalLB: an address from a pool, and a node that announces the
address by ARP or BGP.  The controllers that decide this can also explain their decisions, so this
module only selects the Services and collects the controllers' inputs from the evidence.  It imports
the controllers on demand, because most clusters never need them.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import islice
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.journal.daemon_journal import journal_of
from podwire.diagnosis.core.model.finding import (
    Depth,
    FindingKind,
    as_clause,
    remedy_in,
    with_effect,
)
from podwire.diagnosis.core.reasons import finding_of
from podwire.diagnosis.core.services import addresses
from podwire.diagnosis.core.services.former_ranges import why_in_no_pool
from podwire.diagnosis.core.views.objects import (
    about_service,
    external_addresses,
    label,
    last_warning,
    machine_of,
    slices_of,
)
from podwire.diagnosis.core.views.places import is_router
from podwire.emulator.kube.apimachinery.objects import namespace_of
from podwire.emulator.kube.client.announcements import (
    addresses_of,
    announcing_node,
    is_unannounced,
    speaker_fails,
)
from podwire.emulator.kube.client.meta import annotations_of
from podwire.emulator.kube.metallb import kinds
from podwire.emulator.kube.metallb.allocation import FALLBACK_REASON
from podwire.emulator.net.faults import SPEAKER

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.agents.controllers.announcer.reasons import Inputs
    from podwire.diagnosis.core.model.attempt import Attempt, Client, Exchange
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.emulator.host.control.node_state import BalancerSettings
    from podwire.emulator.host.control.reasons import Reason
    from podwire.emulator.kube.metallb.installation import Installation

# ``diagnose`` reports this many Services without an address, and as many unannounced ones.  An
# explanation is expensive, because MetalLB decides again without each field of its objects.
MAX_EXPLAINED: Final = 16


def proxy_node(client: Client, exchange: Exchange, evidence: Evidence) -> str:
    """Return the node whose kube-proxy rules decide about a packet; "" if it reached none."""
    visited = [step["node"] for step in exchange.steps]
    if addressed_node := addresses.node_at(exchange.address, evidence):
        return addressed_node if addressed_node in visited else ""
    if not addresses.is_outside(client, evidence):
        return client.node
    # A packet from outside meets the rules of the first node on its path.
    for machine in visited:
        if (
            machine != client.node
            and machine in evidence.nodes
            and not is_router(evidence, machine)
        ):
            return machine
    return ""


def check_balancers(evidence: Evidence) -> Iterator[Finding]:
    """Yield the Services that get no address from MetalLB, or whose address is not announced."""
    pending = filter(None, (unassigned(service, evidence) for service in evidence.all("Service")))
    yield from _one_per_change(islice(pending, MAX_EXPLAINED))
    yield from _one_per_change(islice(_unannounced_services(evidence), MAX_EXPLAINED))


def _one_per_change(findings: Iterable[Finding]) -> list[Finding]:
    """Make the further Services that one undo repairs the effects of the first one's finding."""
    distinct: dict[object, Finding] = {}
    for finding in findings:
        key = finding.remedy if remedy_in(finding).purpose == "undo" else finding.subject
        distinct[key] = with_effect(distinct[key], finding.cause) if key in distinct else finding
    return list(distinct.values())


def _unannounced_services(evidence: Evidence) -> Iterator[Finding]:
    # Without a client, nothing needs the announcement.  In a routed network, the simulated
    # connections find the routers that lack the route.
    topology = evidence.topology
    has_clients_on_segment = bool(topology.of_kind("client")) and not topology.is_routed
    for service in evidence.all("Service"):
        is_suspect = speaker_fails(service) or (has_clients_on_segment and is_unannounced(service))
        if is_suspect and (finding := unannounced(service, evidence)):
            yield finding


def explain_lost_address(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Explain that an external client uses an address which a LoadBalancer may have lost."""
    failed = [exchange for exchange in attempt.made_for("connect") if exchange.failed]
    ip = failed[0].address if failed else ""
    if not ip or not addresses.is_outside(attempt.client, evidence):
        return None
    is_gateway = attempt.destination.kind in ("Gateway", "HTTPRoute")
    if is_gateway and (finding := _pending_gateway(attempt.client, ip, evidence)):
        return finding
    # An address in the cluster's own ranges or on the Internet has a simpler explanation.
    if not addresses.is_unused(ip, evidence) or addresses.unused_address(ip, evidence):
        return None
    finding = next(check_balancers(evidence), None) or why_in_no_pool(ip, evidence)
    if finding is None:
        return None
    cause = f"No machine or Service has the address {ip}, and {as_clause(finding.cause)}"
    return replace(finding, cause=cause)


def _pending_gateway(client: Client, ip: str, evidence: Evidence) -> Finding | None:
    """Explain that a Gateway was traced at its ClusterIP, because its load balancer is pending."""
    for service in addresses.services_at(ip, evidence):
        if not external_addresses(service) and (finding := unassigned(service, evidence)):
            cause = (
                f"The Gateway has only the ClusterIP {ip}, which {client.node} cannot reach, "
                f"because {as_clause(finding.cause)}"
            )
            return replace(finding, cause=cause)
    return None


def unassigned(service: Object, evidence: Evidence) -> Finding | None:
    """Explain why a LoadBalancer Service has no address from one of MetalLB's pools."""
    if service["spec"].get("type") != "LoadBalancer":
        return None
    settings = _balancer_settings(evidence)
    if not settings or not _was_denied_address(service, evidence):
        return None
    from podwire.agents.controllers.loadbalancer.reasons import why_unassigned
    from podwire.emulator.kube.metallb.trial_allocation import Allocation

    name, topology = namespace_of(service), evidence.topology
    reason = why_unassigned(
        service,
        allocation=Allocation.of(service, evidence.all("Service"), settings, topology.by_address),
        objects=_metallb_objects(evidence),
        namespace=evidence.get("Namespace", name) or {"metadata": {"name": name}},
        journal=journal_of(evidence),
        node=topology.of_kind("node")[0].name,
    )
    return _finding_for(reason)


def _was_denied_address(service: Object, evidence: Evidence) -> bool:
    """Return whether MetalLB has rejected or ignores a Service, rather than not seen it yet."""
    if addresses_of(service):
        # If no pool can serve it, a Service gets an address from the cluster file's range.
        return FALLBACK_REASON in annotations_of(service)
    if service["spec"].get("externalIPs"):
        return False
    warning = last_warning(service, evidence, "AllocationFailed", "SyncLoadBalancerFailed")
    return bool(warning or service["spec"].get("loadBalancerClass"))


def unannounced(service: Object, evidence: Evidence) -> Finding | None:
    """Explain why clients do not learn a Service's address; call it only if they do not."""
    from podwire.agents.controllers.announcer.reasons import why_unannounced

    if finding := _failed_speaker(service, evidence):
        return finding
    inputs = _announcer_inputs(service, evidence)
    return _finding_for(why_unannounced(inputs)) if inputs else None


def _failed_speaker(service: Object, evidence: Evidence) -> Finding | None:
    """Report that the speakers of all nodes that may answer ARP for a Service have failed.

    ``attribution`` turns the finding into an effect of the speaker's fault on its ``node``.
    """
    from podwire.agents.controllers.announcer.reasons import layer_2_nodes

    failed = set()
    for name, node in evidence.nodes.items():
        for fault in node["daemon_faults"]:
            if fault["daemon"] == SPEAKER and fault["state"] != "slow":
                failed.add(name)
    inputs = _announcer_inputs(service, evidence) if failed else None
    if inputs is None:
        return None
    eligible = {machine_of(name, evidence) for name in layer_2_nodes(inputs)}
    # A failed speaker keeps its addresses until memberlist notices it.
    owner = machine_of(announcing_node(service), evidence)
    culprits = eligible if eligible <= failed else failed & {owner}
    if not culprits:
        return None
    cause = f"No speaker answers ARP or NDP for the address of Service {label(service)}."
    remedy = f"Restore the speaker of {min(culprits)}."
    finding = about_service(FindingKind.NOT_ANNOUNCED, service, cause, remedy)
    return replace(finding, node=min(culprits))


def _announcer_inputs(service: Object, evidence: Evidence) -> Inputs | None:
    settings = _balancer_settings(evidence)
    if not settings:
        return None
    from podwire.agents.controllers.announcer.reasons import Inputs

    return Inputs(
        service=service,
        slices=slices_of(service, evidence),
        nodes=evidence.all("Node"),
        objects=_metallb_objects(evidence),
        settings=settings,
        topology=evidence.topology,
        list_kind=evidence.all,
        why_no_speaker=lambda installation: _why_no_speaker(installation, evidence),
        journal=journal_of(evidence),
    )


def _why_no_speaker(installation: Installation, evidence: Evidence) -> Reason | None:
    """Return the change that has deleted the speakers' DaemonSet, or keeps it from a node."""
    from podwire.agents.controllers.daemonset.reasons import why_absent, why_no_pod

    journal, namespace = journal_of(evidence), installation.namespace
    daemon_set = evidence.get("DaemonSet", installation.daemon_set, namespace)
    if daemon_set is None:
        return why_absent(namespace, SPEAKER, evidence.topology.of_kind("node")[0].name, journal)
    for node in evidence.all("Node"):
        # Speakers are often confined to some nodes on purpose, so a guess would mislead.
        if reason := why_no_pod(daemon_set, node, journal, may_guess=False):
            return reason
    return None


def _finding_for(reason: Reason | None) -> Finding | None:
    if reason is None:
        return None
    return replace(finding_of(node="", reason=reason), depth=Depth.SERVICE)


def _balancer_settings(evidence: Evidence) -> BalancerSettings | None:
    """Return the cluster file's settings for load balancers, from the first node that responds."""
    for node in evidence.topology.of_kind("node"):
        if state := evidence.nodes.get(node.name):
            return state["balancer"]
    return None


def _metallb_objects(evidence: Evidence) -> list[Object]:
    objects: list[Object] = []
    for resource in kinds.RESOURCES:
        objects += evidence.all(f"{resource.kind}.{resource.group}")
    return objects
