"""The two entry points of the core: ``explain`` for a failed attempt, ``diagnose`` for a cluster.

Each layer of the core, such as DNS, policies or Services, contributes *explainers* and *checks*.
An explainer gets an attempt, and returns its cause if that lies in the layer.  A check gets only
the evidence, and returns all problems of the layer.

A layer sees only its own part: the one for Services may find that a pod is not ready, but not that
the pod's node has crashed.  Both entry points therefore compare their findings with the obstacles
of the ``survey``, and turn those that an obstacle explains into its effects.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core import reasons
from podwire.diagnosis.core.changes.before_opening import undo_instead, undoes_a_change
from podwire.diagnosis.core.datapath.checks import check_kernels, explain_anomaly
from podwire.diagnosis.core.datapath.service_duplicates import (
    check_service_duplicates,
    explain_service_duplicate,
)
from podwire.diagnosis.core.datapath.suspects import is_cleared
from podwire.diagnosis.core.dns.clients import check_clients
from podwire.diagnosis.core.dns.lookups import explain_lookup
from podwire.diagnosis.core.dns.names import check_aliases
from podwire.diagnosis.core.dns.server import check_server
from podwire.diagnosis.core.explainers.graph_losses import explain_in_graph
from podwire.diagnosis.core.explainers.kernel_losses import (
    explain_duplicate,
    explain_loss,
    explain_stopped,
)
from podwire.diagnosis.core.explainers.outdated_rules import (
    explain_outdated,
    explain_outdated_policy,
)
from podwire.diagnosis.core.explainers.provenance import explain_deviation
from podwire.diagnosis.core.explainers.service_failures import (
    explain_other_family,
    explain_services,
)
from podwire.diagnosis.core.journal.undoing import continued
from podwire.diagnosis.core.model.attempt import UNANSWERED
from podwire.diagnosis.core.model.families import version_of
from podwire.diagnosis.core.model.finding import (
    Depth,
    FindingKind,
    Subject,
    about_machine,
    remedy_in,
)
from podwire.diagnosis.core.model.merge import merged
from podwire.diagnosis.core.obstacles.attribution import root_of, with_session_fault
from podwire.diagnosis.core.obstacles.survey import (
    obstacles,
    survey,
    why_ambiguous,
    why_disconnected,
    why_unreachable,
)
from podwire.diagnosis.core.packets.journey import journey_of
from podwire.diagnosis.core.packets.unmasqueraded import unmasqueraded_in
from podwire.diagnosis.core.policies.drops import explain_drop
from podwire.diagnosis.core.policies.ineffective import check_policies, explain_not_blocked
from podwire.diagnosis.core.policies.side_effects import check_side_effects
from podwire.diagnosis.core.routing.registrations import check_registrations
from podwire.diagnosis.core.routing.sandboxes import check_cni_files
from podwire.diagnosis.core.routing.settings import check_unapplied
from podwire.diagnosis.core.servers.claims import explain_captured
from podwire.diagnosis.core.servers.conflicts import check_servers
from podwire.diagnosis.core.services.addresses import services_at
from podwire.diagnosis.core.services.checks import check as check_services
from podwire.diagnosis.core.services.gateways import check_gateways
from podwire.diagnosis.core.services.traffic import explain_lost_address
from podwire.diagnosis.core.views.objects import subject
from podwire.diagnosis.core.views.places import machine_with
from podwire.emulator.base.commands import suggest

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from podwire.diagnosis.core.model.attempt import Attempt, Exchange
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.diagnosis.core.packets.unmasqueraded import Unmasqueraded


def _explain_lookup(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Explain a lookup; an unanswered one in the IP version of its name server."""
    lookup = attempt.lookup
    if lookup and lookup.error in UNANSWERED and lookup.servers:
        version = version_of(lookup.servers[0])
        if version != evidence.version and version in evidence.versions:
            client = attempt.client.of_version(version)
            attempt = replace(attempt, client=client, exchanges=attempt.made_for("lookup"))
            evidence = evidence.of_version(version)
    return explain_lookup(attempt, evidence, explain)


def _explain_in_fabric(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Explain a loss between routers; other clusters never import the code for that."""
    if not evidence.topology.is_routed:
        return None
    from podwire.diagnosis.core.explainers.fabric_losses import explain_in_fabric

    fabric = evidence.derived(survey).fabric
    assert fabric is not None
    return explain_in_fabric(attempt, fabric)


def _explain_forwarding(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Explain a custom network's routes; the built-in daemons report why theirs are wrong."""
    if not evidence.has_custom_network:
        return None
    from podwire.diagnosis.core.explainers.forwarding_mistakes import explain_forwarding

    return explain_forwarding(attempt, evidence)


# Each returns the cause of a failed or degraded attempt, or None if it is not in its layer.
# The first one with a result decides.
EXPLAINERS: Final[tuple[Callable[[Attempt, Evidence], Finding | None], ...]] = (
    explain_other_family,
    explain_duplicate,
    explain_captured,
    explain_anomaly,
    _explain_lookup,
    explain_lost_address,
    explain_stopped,
    explain_service_duplicate,
    explain_deviation,
    explain_outdated,
    explain_outdated_policy,
    explain_drop,
    _explain_in_fabric,
    _explain_forwarding,
    explain_in_graph,
    explain_services,
    explain_not_blocked,
    explain_loss,
)

# Each returns the problems of its layer, without a probe; ``diagnose`` adds those of routing.
CHECKS: Final[tuple[Callable[[Evidence], Iterable[Finding]], ...]] = (
    check_server,
    check_clients,
    check_aliases,
    check_services,
    check_gateways,
    check_servers,
    check_policies,
    check_side_effects,
    check_unapplied,
    check_cni_files,
    check_registrations,
    check_kernels,
    check_service_duplicates,
)
# Cluster DNS has only the primary IP version.
_OF_PRIMARY: Final = (check_server, check_clients, check_aliases)


def explain(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return the root cause of a failed or degraded attempt; None if it is unknown."""
    finding = _root_cause(attempt, evidence)
    request = unmasqueraded_in(attempt, evidence)
    return _with_masquerading(finding, request, evidence) if request else finding


def _with_masquerading(
    found: Finding | None, request: Unmasqueraded, evidence: Evidence
) -> Finding | None:
    """Return the cause of a request that has kept its pod's address, and whose reply is lost."""
    setting = reasons.explain_unmasqueraded(request, evidence)
    if found is None or found.depth is Depth.UNKNOWN:
        return setting or _without_masquerading(request)
    # A router that never had a route to pods is not at fault.
    is_of_router = found.kind == FindingKind.ROUTE_MISSING and found.node == request.unrouted
    if setting and is_of_router and not undoes_a_change(found):
        return setting
    if found.kind == FindingKind.RULES_MISMATCH and request.clause not in found.cause:
        return continued(found, request.clause)
    return found


def _without_masquerading(request: Unmasqueraded) -> Finding:
    """Return the finding for a request that no known rule or setting has exempted."""
    problem = f"No rule of {request.node} masquerades packets to {request.server}"
    rules = suggest("exec", request.node, "--", "iptables-save", "-t", "nat")
    remedy = f"Masquerade them, or add a route back to the pods; '{rules}' shows the rules."
    kind = FindingKind.ROUTE_MISSING
    return about_machine(kind, Depth.KERNEL, request.node, problem, remedy, so=request.clause)


def _root_cause(attempt: Attempt, evidence: Evidence) -> Finding | None:
    finding = _first_explanation(attempt, evidence)
    if finding is not None and (change := undo_instead(finding, attempt, evidence)):
        return change

    # A daemon's decision explains what is missing in a kernel, but not a failed machine or link.
    is_fundamental = finding is not None and finding.depth < Depth.CONFIGURATION
    if not is_fundamental and (decision := reasons.explain(attempt, evidence, finding)):
        return decision

    if finding is None or finding.depth is Depth.UNKNOWN:
        return _obstacle_between(attempt, evidence) or _related_check(attempt, evidence) or finding

    if finding.depth is Depth.KERNEL:
        # Where the daemons' settings cannot work, routes and tunnels are bound to be wrong.
        between = _obstacle_between(attempt, evidence)
        if between is not None and between.depth is Depth.CONFIGURATION:
            return between

    root = root_of(finding, evidence, obstacles(evidence))
    if root is None:
        return finding
    root.absorb(finding)
    return root.finding


def _first_explanation(attempt: Attempt, evidence: Evidence) -> Finding | None:
    # ``explain_deviation`` weighs the trials; what it clears must not return as an obstacle.
    are_tried = False
    for explainer in EXPLAINERS:
        finding = explainer(attempt, evidence)
        if finding and not (are_tried and is_cleared(finding, attempt, evidence)):
            return finding
        are_tried = are_tried or explainer is explain_deviation
    return None


def _obstacle_between(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return the obstacle between the client's node and the node of an unreachable target."""
    for exchange in attempt.made_for("connect"):
        address = exchange.endpoint or exchange.address
        if exchange.failed and (shared_subnet := why_ambiguous(evidence, address)):
            return shared_subnet
        if exchange.failed and (disconnected := why_disconnected(evidence, address)):
            return disconnected
        if exchange.result not in (*UNANSWERED, "not-sent"):
            continue
        target_node = machine_with(evidence, address)
        if not target_node:
            continue
        has_crossed = any(step["node"] == target_node for step in exchange.steps)
        finding = why_unreachable(evidence, attempt.client.node, target_node, has_crossed)
        if finding and not is_cleared(finding, attempt, evidence):
            return finding
    return None


def _related_check(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return the first finding of ``diagnose`` about something that a failed attempt involves."""
    # A failure of TLS shows that the network works.
    failed = [
        exchange for exchange in attempt.exchanges if exchange.failed and not exchange.tls_reason
    ]
    has_lookup_failed = attempt.lookup and attempt.lookup.error
    if not failed and not has_lookup_failed:
        return None
    subjects = _involved(attempt, failed, evidence)
    for finding in diagnose(evidence):
        if finding.subject in subjects and not is_cleared(finding, attempt, evidence):
            return finding
    return None


def _involved(attempt: Attempt, failed: Sequence[Exchange], evidence: Evidence) -> set[Subject]:
    """Return the objects at the ends of failed exchanges, and the machines that lost them."""
    target = attempt.destination
    subjects = {Subject(target.kind, target.name, target.namespace)}
    for exchange in failed:
        for service in services_at(exchange.address, evidence):
            subjects.add(subject("Service", service))
        if pod := evidence.pods_by_address.get(exchange.endpoint):
            subjects.add(subject("Pod", pod))
        if last_step := journey_of(exchange).end:
            subjects.add(Subject("Network", evidence.network))
            subjects.add(Subject("Machine", last_step["node"]))
            subjects.add(Subject("Node", last_step["node"]))
    return subjects


def diagnose(evidence: Evidence) -> list[Finding]:
    """Return the problems of a cluster, the most likely root cause first.

    Some may be transient; see ``lasting``.
    """
    return [finding for finding in examine(evidence) if not finding.is_note]


def examine(evidence: Evidence) -> list[Finding]:
    """Return the problems of ``diagnose``, and the notes."""
    all_versions = evidence.origin or evidence
    return list(all_versions.derived(_examine))


def _examine(evidence: Evidence) -> list[Finding]:
    by_version = {version: _check(evidence.of_version(version)) for version in evidence.versions}
    return ranked(merged(by_version))


def _check(evidence: Evidence) -> list[Finding]:
    """Return the findings of one IP version: its obstacles, and what they do not explain."""
    is_primary = evidence.version == evidence.versions[0]
    roots = obstacles(evidence)
    unexplained = []
    # By the ``id`` of a root.  Adding effects copies a finding, so it is done once for each root.
    effects: dict[int, list[Finding]] = {}
    for check in CHECKS:
        if check in _OF_PRIMARY and not is_primary:
            continue
        for finding in check(evidence):
            root = root_of(finding, evidence, roots)
            if root is None:
                unexplained.append(with_session_fault(finding, evidence, roots))
            else:
                effects.setdefault(id(root), []).append(finding)

    for root in roots:
        root.absorb(*effects.get(id(root), ()))
    return [root.finding for root in roots] + unexplained


def ranked(findings: Iterable[Finding]) -> list[Finding]:
    """Return the most fundamental findings first.

    At one depth, those that a change explains come first, and then those that explain more.  What
    may be closed on purpose comes after all other known causes.
    """

    def rank(finding: Finding) -> tuple[Depth, bool, bool, int]:
        opens = remedy_in(finding).purpose == "opening"
        depth = Depth.SERVICE if opens else finding.depth
        return depth, opens, not undoes_a_change(finding), -len(finding.effects)

    return sorted(findings, key=rank)


def lasting(findings: Iterable[Finding], earlier: Iterable[Finding]) -> list[Finding]:
    """Omit the findings that a converging cluster can have, unless ``earlier`` has them too.

    A fault can change its kind while its consequence lasts: a route that has replaced a daemon's
    becomes a stray one when the daemon notices it.
    """
    seen_before = {symptom for finding in earlier for symptom in _symptoms_of(finding)}
    confirmed = []
    for finding in findings:
        may_be_transient = finding.depth >= Depth.KERNEL
        if not may_be_transient or _symptoms_of(finding) & seen_before:
            confirmed.append(finding)
    return confirmed


def _symptoms_of(finding: Finding) -> set[object]:
    """Return the values by which a later look recognizes the fault of a finding."""
    return {(finding.subject, each) for each in (finding.kind, finding.consequence) if each}
