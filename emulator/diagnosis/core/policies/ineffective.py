"""Finds policies that have no effect: they select no pod, or the network does not enforce them."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.agents.networkpolicy.core.flows import Flow
from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind, causing
from podwire.emulator.diagnosis.core.objects import label, listed, show, subject
from podwire.emulator.diagnosis.core.policies import rules
from podwire.emulator.diagnosis.core.policies.drops import end_at, is_allowed
from podwire.emulator.diagnosis.core.selectors import (
    WITH_PODS,
    candidates,
    pod_labels,
    selected,
)
from podwire.emulator.kube.apimachinery.objects import items, name_of, namespace_of

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.diagnosis.core.attempt import Attempt
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object


def check_policies(evidence: Evidence) -> Iterator[Finding]:
    """Yield the policies that have no effect."""
    policies = evidence.all("NetworkPolicy")
    if policies and _is_unenforced(evidence):
        verb = "has" if len(policies) == 1 else "have"
        yield _unenforced(policies, f"{verb} no effect, because", evidence)
        return
    for policy in policies:
        if _selects_nothing(policy, evidence):
            terms = rules.unmet(policy["spec"]["podSelector"], {})
            pods = candidates(namespace_of(policy), (v for e in terms for v in e.values), evidence)
            near = [each for each in pods if _is_near_miss(policy, each)]
            yield replace(_selects_no_pod(policy, near), is_note=not near)


def explain_not_blocked(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Explain why a policy that seems meant to block a successful attempt did not."""
    if any(each.failed for each in attempt.exchanges):
        return None
    for flow in _flows(attempt, evidence):
        pod = dict(flow.own.pod or {})
        selecting = rules.policies_of(pod, flow.direction, evidence)
        if selecting and _is_unenforced(evidence) and not is_allowed(flow, evidence):
            traffic = f"{flow.port_text} from {flow.source.name} to {flow.destination.name}"
            return _unenforced(selecting, f"would drop {traffic}, but", evidence)
        if selecting:
            continue  # policies only add permissions, so one more would block nothing
        for policy in evidence.all("NetworkPolicy"):
            denies_all = not items(policy, "spec", flow.direction)
            if (
                namespace_of(policy) == flow.own.namespace
                and flow.direction in rules.directions(policy)
                and (denies_all or _is_near_miss(policy, pod))
                and rules.ruling_of(policy, flow).action != "allow"
                and _selects_nothing(policy, evidence)
            ):
                return _selects_no_pod(policy, [pod])
    return None


def _flows(attempt: Attempt, evidence: Evidence) -> Iterator[Flow]:
    source = end_at(attempt.client.ip, 0, evidence)
    for each in attempt.exchanges:
        if each.purpose != "connect":
            continue
        target = end_at(each.endpoint or each.address, each.endpoint_port or each.port, evidence)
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


def _selects_nothing(policy: Object, evidence: Evidence) -> bool:
    """Whether a policy selects neither a pod nor those that a workload would create."""
    selector = policy["spec"].get("podSelector") or {}
    found = (selected(kind, namespace_of(policy), selector, evidence) for kind in WITH_PODS)
    return bool(rules.selector_text(selector)) and not any(map(any, found))


def _is_near_miss(policy: Object, pod: Object) -> bool:
    labels = pod_labels(pod)
    return rules.is_misspelled(rules.unmet(policy["spec"]["podSelector"], labels), labels)


def _selects_no_pod(policy: Object, near: Sequence[Object]) -> Finding:
    selector = policy["spec"]["podSelector"]
    cause = f"NetworkPolicy {label(policy)} selects no pod"
    so = f"it has no effect: its podSelector is {rules.selector_text(selector)}"
    if near:
        labels = pod_labels(near[0])
        has = rules.relevant_labels(rules.unmet(selector, labels), labels)
        so += f", and {name_of(near[0])} has {has}"
    remedy = (
        f"Correct its podSelector if it is for running pods; see: {show(policy, 'networkpolicy')}"
    )
    about = subject("NetworkPolicy", policy)
    found = Finding(FindingKind.POLICY_SELECTS_NO_POD, Depth.SERVICE, cause, remedy, about)
    return causing(found, so)
