"""Finds policies that have no effect: they select no pod, or the network does not enforce them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.networkpolicy.core.flows import Flow
from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind, causing
from podwire.emulator.diagnosis.core.objects import kubectl, label, listed, subject
from podwire.emulator.diagnosis.core.policies import rules
from podwire.emulator.diagnosis.core.policies.drops import end_at, is_allowed
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.diagnosis.core.attempt import Attempt
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object

# The path from each kind of object to the metadata of its pods.
_POD_METADATA: Final = {
    "Pod": ("metadata",),
    **dict.fromkeys(("Deployment", "StatefulSet", "DaemonSet"), ("spec", "template", "metadata")),
    "CronJob": ("spec", "jobTemplate", "spec", "template", "metadata"),
}


def check_policies(evidence: Evidence) -> Iterator[Finding]:
    """Yield the policies that have no effect."""
    policies = evidence.all("NetworkPolicy")
    if policies and _is_unenforced(evidence):
        verb = "has" if len(policies) == 1 else "have"
        yield _unenforced(policies, f"{verb} no effect, because", evidence)
        return
    for policy in policies:
        if _selects_nothing(policy, evidence):
            pods = [each for each in evidence.all("Pod") if _is_near_miss(policy, each)]
            yield _selects_no_pod(policy, pods[0] if pods else None)


def explain_not_blocked(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Explain why a policy that seems meant to block a successful attempt did not."""
    if any(each.failed for each in attempt.exchanges):
        return None
    for flow in _flows(attempt, evidence):
        covering = [each for each in evidence.all("NetworkPolicy") if rules.covers(each, flow)]
        selecting = [each for each in covering if rules.applies(each, flow)]
        if selecting and _is_unenforced(evidence) and not is_allowed(flow, evidence):
            traffic = f"{flow.port_text} from {flow.source.name} to {flow.destination.name}"
            return _unenforced(selecting, f"would drop {traffic}, but", evidence)
        if selecting:
            continue  # policies only add permissions, so one more would block nothing
        for policy in covering:
            pod = dict(flow.own.pod or {})
            denies_all = not items(policy, "spec", flow.direction)
            if (
                (denies_all or _is_near_miss(policy, pod))
                and rules.ruling_of(policy, flow).action != "allow"
                and _selects_nothing(policy, evidence)
            ):
                return _selects_no_pod(policy, pod)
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
    return bool(rules.selector_text(selector)) and all(
        rules.unmet(selector, dig(each, *path, "labels") or {})
        for kind, path in _POD_METADATA.items()
        for each in evidence.all(kind)
        if namespace_of(each) == namespace_of(policy)
    )


def _is_near_miss(policy: Object, pod: Object) -> bool:
    labels = pod["metadata"].get("labels") or {}
    terms = rules.unmet(policy["spec"]["podSelector"], labels)
    return namespace_of(pod) == namespace_of(policy) and rules.is_misspelled(terms, labels)


def _selects_no_pod(policy: Object, pod: Object | None) -> Finding:
    selector = policy["spec"]["podSelector"]
    cause = f"NetworkPolicy {label(policy)} selects no pod"
    so = f"it has no effect: its podSelector is {rules.selector_text(selector)}"
    if pod is not None:
        labels = pod["metadata"].get("labels") or {}
        has = rules.relevant_labels(rules.unmet(selector, labels), labels)
        so += f", and {name_of(pod)} has {has}"
    remedy = f"Correct its podSelector: {kubectl('edit', policy, 'networkpolicy')}"
    about = subject("NetworkPolicy", policy)
    found = Finding(FindingKind.POLICY_SELECTS_NO_POD, Depth.SERVICE, cause, remedy, about)
    return causing(found, so)
