"""Finds policies that are not enforced, select no pod, or forget one IP version."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.agents import networks
from podwire.agents.networkpolicy.core.flows import End, Flow
from podwire.agents.networkpolicy.core.model import Block, Policy
from podwire.agents.networkpolicy.core.rulings import is_near_miss, relevant_labels, ruling_of
from podwire.agents.networkpolicy.core.verdicts import admission
from podwire.emulator.diagnosis.core.families import DEFAULT_ROUTES
from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind, Subject, causing
from podwire.emulator.diagnosis.core.objects import label, listed, show, subject
from podwire.emulator.diagnosis.core.policies.drops import end_at, is_allowed, policies_of, rulings
from podwire.emulator.diagnosis.core.selectors import (
    WITH_PODS,
    candidates,
    pod_labels,
    selected,
)
from podwire.emulator.kube.apimachinery.labels import format_label_selector
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.addon_kinds import NOT_ENFORCED, is_unenforced_policy

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.diagnosis.core.attempt import Attempt
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object


def check_addon_policies(evidence: Evidence) -> Iterator[Finding]:
    """Yield the network's findings, and one for each unenforced kind of an add-on like Cilium."""
    network = networks.find(evidence.network) if evidence.network else None
    for e in network.policy_problems(evidence.objects) if network else ():
        problem, about = FindingKind(e.kind), Subject(*e.subject)
        yield Finding(problem, Depth.SERVICE, e.cause, e.remedy, about, is_note=e.is_note)
    for qualified, policies in evidence.objects.items():
        kind, _, group = qualified.partition(".")
        if policies and is_unenforced_policy(group, kind, evidence.network_groups):
            verb = "has" if len(policies) == 1 else "have"
            cause = f"{kind} {listed(map(label, policies))} ({group}) {verb} no effect"
            remedy = "Use a NetworkPolicy of networking.k8s.io, or Calico and its own policies."
            about = subject(qualified, policies[0])
            cause += f": {NOT_ENFORCED}."
            yield Finding(FindingKind.POLICY_UNENFORCED, Depth.SERVICE, cause, remedy, about)


def check_policies(evidence: Evidence) -> Iterator[Finding]:
    """Yield the policies that do not have their intended effect."""
    yield from check_addon_policies(evidence)
    policies = evidence.all("NetworkPolicy")
    if policies and _is_unenforced(evidence):
        verb = "has" if len(policies) == 1 else "have"
        yield _unenforced(policies, f"{verb} no effect, because", evidence)
        return
    for obj, policy in zip(policies, map(Policy, policies), strict=True):
        if _selects_nothing(policy, evidence):
            values = (value for term in policy.pods.unmet({}) for value in term.values)
            pods = candidates(policy.namespace, values, evidence)
            near = [each for each in pods if is_near_miss(policy, pod_labels(each))]
            yield replace(_selects_no_pod(obj, near), is_note=not near)
        elif len(evidence.versions) > 1:
            yield from _for_one_version(obj, policy, evidence)


def _for_one_version(obj: Object, policy: Policy, evidence: Evidence) -> Iterator[Finding]:
    """Yield a finding if a policy allows the other version's addresses, but none of this one's."""
    version, other = (6, 4) if evidence.version == 6 else (4, 6)
    for direction in policy.directions:
        peers = (peer for rule in policy.rules(direction) for peer in rule.peers)
        if not any(isinstance(e, Block) and e.cidr == DEFAULT_ROUTES[other] for e in peers):
            continue
        pods = selected("Pod", policy.namespace, dict(policy.pods.written), evidence)
        if not all(_has_block(End("", "", pod=each), direction, evidence) for each in pods):
            word = "from" if direction == "ingress" else "to"
            cause = (
                f"NetworkPolicy {label(obj)} allows {direction} {word} {DEFAULT_ROUTES[other]} but "
                f"has no IPv{version} ipBlock, and an IPv{other} ipBlock matches no IPv{version} "
                "address."
            )
            remedy = f"If that is not intended, add one for {DEFAULT_ROUTES[version]}"
            yield _about(FindingKind.POLICY_FAMILY, obj, cause, remedy)


def _has_block(pod: End, direction: str, evidence: Evidence) -> bool:
    """Whether a pod's policies allow a range of this IP version, or all traffic."""
    rules = (rule for e in policies_of(pod, direction, evidence) for rule in e.rules(direction))
    return any(
        peer.version == evidence.version if isinstance(peer, Block) else not (peer or rule.ports)
        for rule in rules
        for peer in rule.peers
    )


def explain_not_blocked(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Explain why a policy that seems meant to block a successful attempt did not."""
    if any(each.failed for each in attempt.exchanges):
        return None
    for flow in _flows(attempt, evidence):
        names = {each.name for each in policies_of(flow.own, flow.direction, evidence)}
        own = [e for e in evidence.all("NetworkPolicy") if namespace_of(e) == flow.own.namespace]
        if names and _is_unenforced(evidence) and not is_allowed(flow, evidence):
            traffic = f"{flow.port_text} from {flow.source.name} to {flow.destination.name}"
            selecting = [each for each in own if name_of(each) in names]
            return _unenforced(selecting, f"would drop {traffic}, but", evidence)
        # Policies only add permissions, so one more would block nothing.
        for obj in () if names else own:
            policy, pod = Policy(obj), dict(flow.own.pod or {})
            if (
                flow.direction in policy.directions
                and (not policy.rules(flow.direction) or is_near_miss(policy, flow.own.labels))
                and ruling_of(policy, flow).action != "allow"
                and _selects_nothing(policy, evidence)
            ):
                return _selects_no_pod(obj, [pod])
    return None


def policy_notes(attempt: Attempt, evidence: Evidence) -> Iterator[str]:
    """Yield the rules of tiers that allow an attempt, and the policies whose effect is unclear."""
    if not any(each.failed for each in attempt.exchanges):
        found = (admission(each, rulings(each, evidence)) for each in _flows(attempt, evidence))
        yield from filter(None, dict.fromkeys(found))
    yield from (each.cause for each in check_addon_policies(evidence) if not each.is_note)


def _flows(attempt: Attempt, evidence: Evidence) -> Iterator[Flow]:
    source = end_at(attempt.client.ip, 0, evidence)
    for each in attempt.made_for("connect"):
        target = end_at(*each.receiver, evidence)
        # Policies do not apply between a pod and its own node.
        nodes = {
            evidence.owners[end.ip].node for end in (source, target) if end.ip in evidence.owners
        }
        if source.ip == target.ip or (len(nodes) == 1 and not (source.pod and target.pod)):
            continue
        if target.pod is not None:
            yield Flow("ingress", each.protocol, source, target)
        if source.pod is not None:
            yield Flow("egress", each.protocol, source, target)


def _is_unenforced(evidence: Evidence) -> bool:
    nodes = evidence.nodes.values()
    return bool(nodes) and not any(each["enforces_policies"] for each in nodes)


def _unenforced(policies: Sequence[Object], predicate: str, evidence: Evidence) -> Finding:
    kind = "NetworkPolicy" if len(policies) == 1 else "NetworkPolicies"
    cause = (
        f"{kind} {listed(map(label, policies))} {predicate} the pod network {evidence.network} "
        "does not enforce policies"
    )
    remedy = "Use Calico, Weave, or flannel with 'networkPolicies: true' in the cluster file"
    about = subject("NetworkPolicy", policies[0])
    return Finding(FindingKind.POLICY_UNENFORCED, Depth.SERVICE, cause, remedy, about)


def _selects_nothing(policy: Policy, evidence: Evidence) -> bool:
    """Whether a policy selects neither a pod nor those that a workload would create."""
    found = (selected(e, policy.namespace, dict(policy.pods.written), evidence) for e in WITH_PODS)
    return bool(policy.pods.parsed.requirements) and not any(map(any, found))


def _selects_no_pod(obj: Object, near: Sequence[Object]) -> Finding:
    selector, cause = Policy(obj).pods, f"NetworkPolicy {label(obj)} selects no pod"
    so = f"it has no effect: its podSelector is {format_label_selector(selector.written)}"
    if near:
        so += f", and {name_of(near[0])} has {relevant_labels(selector, pod_labels(near[0]))}"
    remedy = "Correct its podSelector if it is for running pods"
    return causing(_about(FindingKind.POLICY_SELECTS_NO_POD, obj, cause, remedy), so)


def _about(kind: FindingKind, policy: Object, cause: str, advice: str) -> Finding:
    remedy = f"{advice}; see: {show(policy, 'networkpolicy')}"
    return Finding(kind, Depth.SERVICE, cause, remedy, subject("NetworkPolicy", policy))
