"""Combines the explanations of all layers, and attributes them to deeper obstacles."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core import reasons
from podwire.emulator.diagnosis.core.attempt import UNANSWERED
from podwire.emulator.diagnosis.core.datapath.checks import check_kernels, explain_anomaly
from podwire.emulator.diagnosis.core.dns.clients import check_clients
from podwire.emulator.diagnosis.core.dns.lookups import explain_lookup
from podwire.emulator.diagnosis.core.dns.names import check_aliases
from podwire.emulator.diagnosis.core.dns.server import check_server
from podwire.emulator.diagnosis.core.explainers.kernel_losses import (
    explain_duplicate,
    explain_loss,
    explain_stopped,
)
from podwire.emulator.diagnosis.core.explainers.provenance import explain_deviation
from podwire.emulator.diagnosis.core.explainers.service_failures import (
    explain_other_family,
    explain_outdated,
    explain_outdated_policy,
    explain_services,
)
from podwire.emulator.diagnosis.core.families import version_of
from podwire.emulator.diagnosis.core.finding import Depth, FindingKind, Subject
from podwire.emulator.diagnosis.core.journey import journey_of
from podwire.emulator.diagnosis.core.objects import selected_pods, subject
from podwire.emulator.diagnosis.core.obstacle import API_SERVER, Breaks
from podwire.emulator.diagnosis.core.places import machine_with
from podwire.emulator.diagnosis.core.policies.drops import explain_drop
from podwire.emulator.diagnosis.core.policies.ineffective import check_policies, explain_not_blocked
from podwire.emulator.diagnosis.core.routing.settings import check_unapplied
from podwire.emulator.diagnosis.core.selectors import WORKLOADS, selected
from podwire.emulator.diagnosis.core.services.addresses import services_at
from podwire.emulator.diagnosis.core.services.checks import check as check_services
from podwire.emulator.diagnosis.core.services.gateways import check_gateways
from podwire.emulator.diagnosis.core.services.traffic import explain_lost_address
from podwire.emulator.diagnosis.core.survey import obstacles, survey, why_ambiguous, why_unreachable
from podwire.emulator.kube.apimachinery.objects import is_true

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from podwire.emulator.diagnosis.core.attempt import Attempt, Exchange
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.diagnosis.core.obstacle import Obstacle


def _explain_lookup(attempt: Attempt, evidence: Evidence) -> Finding | None:
    lookup = attempt.lookup
    if lookup and lookup.error in UNANSWERED and lookup.servers:
        # The name server may have another IP version than the target.
        version = version_of(lookup.servers[0])
        if version != evidence.version and version in evidence.versions:
            client = attempt.client.of_version(version)
            attempt = replace(attempt, client=client, exchanges=attempt.made_for("lookup"))
            evidence = evidence.of_version(version)
    return explain_lookup(attempt, evidence, explain)


def _explain_in_fabric(attempt: Attempt, evidence: Evidence) -> Finding | None:
    if not evidence.topology.is_routed or not (fabric := evidence.derived(survey)[0]):
        return None
    from podwire.emulator.diagnosis.core.explainers.fabric_losses import explain_in_fabric

    return explain_in_fabric(attempt, fabric)


# Each returns the cause of a failed or degraded attempt, or None if it is not in its layer.
EXPLAINERS: Final[tuple[Callable[[Attempt, Evidence], Finding | None], ...]] = (
    explain_other_family,
    explain_duplicate,
    explain_anomaly,
    _explain_lookup,
    explain_lost_address,
    explain_stopped,
    explain_deviation,
    explain_outdated,
    explain_outdated_policy,
    explain_drop,
    _explain_in_fabric,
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
    check_policies,
    check_unapplied,
    check_kernels,
)
# Cluster DNS has only the primary IP version.
_OF_PRIMARY: Final = (check_server, check_clients, check_aliases)
_PER_VERSION: Final = (Depth.FIREWALL, Depth.KERNEL, Depth.SESSION)
# A device serves both versions, even if only one of them reports its fault.
_OF_DEVICES: Final = (
    FindingKind.MTU,
    FindingKind.DEVICE_DOWN,
    FindingKind.POD_DETACHED,
    FindingKind.BRIDGE_MISSING,
    FindingKind.HAIRPIN_OFF,
)


def explain(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return the root cause of a failed or degraded attempt; None if it is unknown."""
    found = next(filter(None, (each(attempt, evidence) for each in EXPLAINERS)), None)
    # A daemon's decision explains what is missing in a kernel, but not a failed machine or link.
    is_fundamental = found is not None and found.depth < Depth.CONFIGURATION
    if not is_fundamental and (reason := reasons.explain(attempt, evidence, found)):
        return reason
    if found is None or found.depth is Depth.UNKNOWN:
        return _obstacle_between(attempt, evidence) or _checked(attempt, evidence) or found
    # Where the daemons' settings cannot work, routes and tunnels are bound to be wrong.
    between = _obstacle_between(attempt, evidence) if found.depth is Depth.KERNEL else None
    if between is not None and between.depth is Depth.CONFIGURATION:
        return between
    root = root_of(found, evidence, obstacles(evidence))
    if root is None:
        return found
    root.add_effects([found.cause])
    return root.finding


def _checked(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return a finding of the checks about an end of a failed attempt, or the place of its loss."""
    failed = [each for each in attempt.exchanges if each.failed and not each.tls_reason]
    if not failed and not (attempt.lookup and attempt.lookup.error):
        return None
    subjects = _involved(attempt, failed, evidence)
    return next((each for each in diagnose(evidence) if each.subject in subjects), None)


def diagnose(evidence: Evidence) -> list[Finding]:
    """Return the problems of a cluster, the most likely root cause first.

    Some may be transient; see ``lasting``.
    """
    return [each for each in examine(evidence) if not each.is_note]


def examine(evidence: Evidence) -> list[Finding]:
    """Return the problems of ``diagnose``, and the notes."""
    return [*(evidence.origin or evidence).derived(_examine)]


def _examine(evidence: Evidence) -> list[Finding]:
    merged: dict[tuple[str, str], Finding] = {}
    versions: dict[tuple[str, str], set[int]] = {}
    is_dual = len(evidence.versions) > 1
    for version in evidence.versions:
        for finding in _findings(evidence.of_version(version)):
            # Each version has its own firewall, so equal rules in both are two faults.
            is_rule = is_dual and finding.depth is Depth.FIREWALL
            key = finding.cause, finding.remedy if is_rule else ""
            known = merged.get(key, finding)
            effects = tuple(dict.fromkeys((*known.effects, *finding.effects)))
            merged[key] = replace(known, effects=effects)
            versions.setdefault(key, set()).add(version)
    # What is a root cause in one version can be an effect in the other.
    consequent = {effect for each in merged.values() for effect in each.effects}
    found = [
        _with_family(each, versions[key]) if is_dual and each.cause not in consequent else each
        for key, each in merged.items()
    ]
    return ranked(found)


def ranked(findings: Iterable[Finding]) -> list[Finding]:
    """Return the most fundamental findings first; at one depth, those that explain more."""
    return sorted(findings, key=lambda finding: (finding.depth, -len(finding.effects)))


def _with_family(finding: Finding, versions: set[int]) -> Finding:
    """Name the IP version of a fault that only one of two versions has."""
    family = f"IPv{min(versions)}"
    is_shared = len(versions) > 1 or finding.kind in _OF_DEVICES
    if is_shared or finding.depth not in _PER_VERSION or family in finding.cause:
        return finding
    return replace(finding, cause=f"{family}: {finding.cause}")


def _findings(evidence: Evidence) -> list[Finding]:
    is_primary = evidence.version == evidence.versions[0]
    checks = [each for each in CHECKS if is_primary or each not in _OF_PRIMARY]
    roots = obstacles(evidence)
    others: list[Finding] = []
    effects: dict[int, list[str]] = {}
    for finding in (finding for check in checks for finding in check(evidence)):
        if (root := root_of(finding, evidence, roots)) is not None:
            effects.setdefault(id(root), []).append(finding.cause)
        else:
            others.append(finding)
    for root in roots:
        root.add_effects(effects.get(id(root), ()))
    return [*(root.finding for root in roots), *others]


def lasting(findings: Iterable[Finding], earlier: Iterable[Finding]) -> list[Finding]:
    """Omit the findings that a converging cluster can have, unless ``earlier`` has them too."""
    seen = {(each.kind, each.subject) for each in earlier}
    return [
        each for each in findings if each.depth < Depth.KERNEL or (each.kind, each.subject) in seen
    ]


def root_of(finding: Finding, evidence: Evidence, found: Sequence[Obstacle]) -> Obstacle | None:
    """Return the obstacle that disables all pods that a finding is about, if there is one."""
    suspects = [each for each in found if each.pods or Breaks.KUBELET in each.breaks]
    # A wrong port or selector remains wrong when the node is back.
    if not suspects or finding.depth < Depth.WORKLOAD:
        return None
    pods = _pods_of(finding.subject, evidence)

    def root_for(pod: Object) -> Obstacle | None:
        return next((each for each in suspects if _disables(each, pod, evidence)), None)

    roots = [*map(root_for, pods)]
    return roots[0] if roots and all(roots) else None


def _obstacle_between(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return the obstacle between the client's node and the node of an unreachable target."""
    for exchange in attempt.made_for("connect"):
        address = exchange.endpoint or exchange.address
        if exchange.failed and (sharing := why_ambiguous(evidence, address)):
            return sharing
        if exchange.result in UNANSWERED:
            far = machine_with(evidence, address)
            has_crossed = any(step["node"] == far for step in exchange.steps)
            if far and (found := why_unreachable(evidence, attempt.client.node, far, has_crossed)):
                return found
    return None


def _involved(attempt: Attempt, failed: Sequence[Exchange], evidence: Evidence) -> set[Subject]:
    """Return the objects at the ends of failed exchanges, and the machines that lost them."""
    target = attempt.destination
    found = {Subject(target.kind, target.name, target.namespace)}
    for exchange in failed:
        found.update(subject("Service", each) for each in services_at(exchange.address, evidence))
        if pod := evidence.pods_by_address.get(exchange.endpoint):
            found.add(subject("Pod", pod))
        if end := journey_of(exchange).end:
            found.add(Subject("Network", evidence.network))
            found.update(Subject(kind, end["node"]) for kind in ("Machine", "Node"))
    return found


def _pods_of(topic: Subject, evidence: Evidence) -> Sequence[Object]:
    about = evidence.get(*topic)
    if about is None or topic.kind == "Pod":
        return [about] if about else []
    if topic.kind in WORKLOADS:
        return [*selected("Pod", topic.namespace, about["spec"]["selector"], evidence)]
    return selected_pods(about, evidence) if topic.kind == "Service" else []


def _disables(obstacle: Obstacle, pod: Object, evidence: Evidence) -> bool:
    if obstacle.pods:
        return (pod["metadata"].get("namespace"), pod["metadata"]["name"]) in obstacle.pods
    name = pod["spec"].get("nodeName", "")
    if not obstacle.separates(name, API_SERVER) or (obstacle.daemon and name not in obstacle.nodes):
        return False
    is_ready = is_true(evidence.get("Node", name) or {}, "Ready")
    return not is_ready or pod.get("status", {}).get("phase") == "Pending"
