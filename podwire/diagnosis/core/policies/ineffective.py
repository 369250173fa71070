"""Finds policies that are not enforced, select no pod, or forget one IP version.

The first two mistakes make no connection fail, so they are easily missed.  ``check_policies`` finds
them for ``podwire diagnose``, and ``explain_not_blocked`` after a trace that succeeded although a
policy seems meant to block it.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.agents import networks
from podwire.agents.networkpolicy.core.flows import End, Flow
from podwire.agents.networkpolicy.core.model import Block, Policy
from podwire.agents.networkpolicy.core.rulings import is_near_miss, relevant_labels, ruling_of
from podwire.agents.networkpolicy.core.verdicts import admission
from podwire.diagnosis.core.model.attempt import first_failed
from podwire.diagnosis.core.model.families import DEFAULT_ROUTES
from podwire.diagnosis.core.model.finding import (
    Depth,
    Finding,
    FindingKind,
    Subject,
    causing,
)
from podwire.diagnosis.core.policies.evaluation import (
    end_at,
    is_allowed,
    policies_of,
    rulings,
)
from podwire.diagnosis.core.views.objects import label, listed, show, subject
from podwire.diagnosis.core.views.selectors import (
    ANY_NAMESPACE,
    WITH_PODS,
    candidates,
    pod_labels,
    selected,
)
from podwire.emulator.base.commands import advise
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.kube.apimachinery.labels import format_label_selector
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.addon_kinds import NOT_ENFORCED, is_unenforced_policy

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.agents.networkpolicy.core.model import Rule
    from podwire.diagnosis.core.model.attempt import Attempt
    from podwire.diagnosis.core.model.evidence import Evidence, Object


def check_policies(evidence: Evidence) -> Iterator[Finding]:
    """Yield the policies that do not have their intended effect."""
    yield from check_addon_policies(evidence)
    objects = evidence.all("NetworkPolicy")
    if objects and _is_unenforced(evidence):
        yield _unenforced(objects, f"{_has_no_effect(objects)}, because", evidence)
        return
    for obj in objects:
        policy = Policy(obj)
        if _selects_nothing(policy, evidence):
            pod = _narrowly_missed_pod(policy, evidence)
            finding = _selects_no_pod(obj, pod or _pod_in_other_namespace(policy, evidence))
            # Without a sign of a typo, the policy's pods may just not exist yet.
            yield replace(finding, is_note=pod is None)
        elif len(evidence.versions) > 1:
            yield from _check_ip_version(obj, evidence)


def check_addon_policies(evidence: Evidence) -> Iterator[Finding]:
    """Yield the problems of other kinds of policies than NetworkPolicy.

    The pod network checks its own kinds.  Those of other add-ons, such as Cilium, are not enforced.
    """
    if evidence.network:
        for problem in networks.find(evidence.network).policy_problems(evidence.objects):
            yield Finding(
                FindingKind(problem.kind),
                Depth.SERVICE,
                problem.cause,
                problem.remedy,
                Subject(*problem.subject),
                is_note=problem.is_note,
            )
    for qualified_kind, objects in evidence.objects.items():
        kind, _, group = qualified_kind.partition(".")
        if objects and is_unenforced_policy(group, kind, evidence.network_groups):
            names = listed(map(label, objects))
            cause = f"{kind} {names} ({group}) {_has_no_effect(objects)}: {NOT_ENFORCED}."
            remedy = "Use a NetworkPolicy of networking.k8s.io, or Calico and its own policies."
            about = subject(qualified_kind, objects[0])
            yield Finding(FindingKind.POLICY_UNENFORCED, Depth.SERVICE, cause, remedy, about)


def _has_no_effect(policies: Sequence[Object]) -> str:
    return "has no effect" if len(policies) == 1 else "have no effect"


# Policies that forget one IP version


def _check_ip_version(obj: Object, evidence: Evidence) -> Iterator[Finding]:
    """Yield a finding if a policy allows all addresses of the other version, and none of this."""
    policy = Policy(obj)
    version = evidence.version
    other_version = 4 if version == 6 else 6
    everywhere = DEFAULT_ROUTES[other_version]
    for direction in policy.directions:
        if not any(block.cidr == everywhere for block in _blocks(policy.rules(direction))):
            continue
        pods = selected("Pod", policy.namespace, dict(policy.pods.written), evidence)
        if all(_allows_own_version(pod, direction, evidence) for pod in pods):
            continue
        preposition = "from" if direction == "ingress" else "to"
        cause = (
            f"NetworkPolicy {label(obj)} allows {direction} {preposition} {everywhere} but has no "
            f"IPv{version} ipBlock, and an IPv{other_version} ipBlock matches no IPv{version} "
            "address."
        )
        advice = f"If that is not intended, add one for {DEFAULT_ROUTES[version]}"
        yield _about_policy(FindingKind.POLICY_FAMILY, obj, cause, advice)


def _blocks(rules: Sequence[Rule]) -> Iterator[Block]:
    """Yield the ipBlocks of rules."""
    for rule in rules:
        for peer in rule.peers:
            if isinstance(peer, Block):
                yield peer


def _allows_own_version(pod: Object, direction: str, evidence: Evidence) -> bool:
    """Return whether a pod's policies allow a range of the evidence's version, or everything."""
    for policy in policies_of(End(name="", ip="", pod=pod), direction, evidence):
        rules = policy.rules(direction)
        if any(block.version == evidence.version for block in _blocks(rules)):
            return True
        # The peer None is any address.
        if any(None in rule.peers and not rule.ports for rule in rules):
            return True
    return False


# Traces that succeed


def explain_not_blocked(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Explain why a policy that seems meant to block a successful attempt did not."""
    if first_failed(attempt.exchanges):
        return None
    for flow in _flows(attempt, evidence):
        if isolating := policies_of(flow.own, flow.direction, evidence):
            # Policies only add permissions, so one more for this pod would block nothing.
            finding = _denied_but_unenforced(flow, isolating, evidence)
        else:
            finding = _missed_by_selector(flow, evidence)
        if finding:
            return finding
    return None


def _denied_but_unenforced(
    flow: Flow, isolating: list[Policy], evidence: Evidence
) -> Finding | None:
    """Explain a flow that the policies of its pod deny, on a network that does not enforce them."""
    if not _is_unenforced(evidence) or is_allowed(flow, evidence):
        return None
    names = {policy.name for policy in isolating}
    objects = [obj for obj in _policies_in(flow.own.namespace, evidence) if name_of(obj) in names]
    traffic = f"{flow.port_text} from {flow.source.name} to {flow.destination.name}"
    return _unenforced(objects, f"would drop {traffic}, but", evidence)


def _missed_by_selector(flow: Flow, evidence: Evidence) -> Finding | None:
    """Find a policy that selects no pod, but would block a flow if it selected the flow's pod."""
    for obj in _policies_in(flow.own.namespace, evidence):
        policy = Policy(obj)
        if flow.direction not in policy.directions:
            continue
        # A policy without rules can only be meant to block something.
        seems_meant = not policy.rules(flow.direction) or is_near_miss(policy, flow.own.labels)
        would_block = seems_meant and ruling_of(policy, flow).action != "allow"
        if would_block and _selects_nothing(policy, evidence):
            return _selects_no_pod(obj, dict(flow.own.pod or {}))
    return None


def _policies_in(namespace: str, evidence: Evidence) -> list[Object]:
    return [obj for obj in evidence.all("NetworkPolicy") if namespace_of(obj) == namespace]


def policy_notes(attempt: Attempt, evidence: Evidence) -> Iterator[str]:
    """Yield a trace's notes: which rules of other tiers allow it, and the add-ons' problems."""
    if not first_failed(attempt.exchanges):
        notes = [admission(flow, rulings(flow, evidence)) for flow in _flows(attempt, evidence)]
        yield from filter(None, dict.fromkeys(notes))
    for finding in check_addon_policies(evidence):
        if not finding.is_note:
            yield finding.cause


def _flows(attempt: Attempt, evidence: Evidence) -> Iterator[Flow]:
    """Yield the flows of an attempt's connections to which policies apply."""
    source = end_at(attempt.client.ip, port=0, evidence=evidence)
    for exchange in attempt.made_for("connect"):
        ip, port = exchange.receiver
        destination = end_at(ip, port, evidence)
        if _is_exempt(source, destination, evidence):
            continue
        if destination.pod is not None:
            yield Flow("ingress", exchange.protocol, source, destination)
        if source.pod is not None:
            yield Flow("egress", exchange.protocol, source, destination)


def _is_exempt(source: End, destination: End, evidence: Evidence) -> bool:
    """Return whether policies ignore a connection: that between a pod and itself or its node."""
    if source.ip == destination.ip:
        return True
    if source.pod and destination.pod:
        return False
    nodes = set()
    for end in (source, destination):
        if owner := evidence.owners.get(end.ip):
            nodes.add(owner.node)
    return len(nodes) == 1


# Policies that are not enforced, or select no pod


def _is_unenforced(evidence: Evidence) -> bool:
    """Return whether some nodes have responded, and none of them enforces NetworkPolicies."""
    nodes = evidence.nodes.values()
    return bool(nodes) and not any(node["enforces_policies"] for node in nodes)


def _unenforced(policies: Sequence[Object], predicate: str, evidence: Evidence) -> Finding:
    """Return the finding that policies are not enforced; ``predicate`` ends with a conjunction."""
    kind = "NetworkPolicy" if len(policies) == 1 else "NetworkPolicies"
    cause = (
        f"{kind} {listed(map(label, policies))} {predicate} the pod network {evidence.network} "
        "does not enforce policies"
    )
    remedy = advise(
        "Use Calico, Weave, or flannel or gossip with 'networkPolicies: true' in the cluster file",
        in_browser="Start a cluster with Calico or Weave",
    )
    about = subject("NetworkPolicy", policies[0])
    return Finding(FindingKind.POLICY_UNENFORCED, Depth.SERVICE, cause, remedy, about)


def _selects_nothing(policy: Policy, evidence: Evidence) -> bool:
    """Return whether a policy selects neither a pod nor those that a workload would create."""
    if not policy.pods.parsed.requirements:
        # An empty selector cannot be wrong.
        return False
    for kind in WITH_PODS:
        if any(selected(kind, policy.namespace, dict(policy.pods.written), evidence)):
            return False
    return True


def _narrowly_missed_pod(policy: Policy, evidence: Evidence) -> Object | None:
    """Return a pod that a policy would select but for typos."""
    values: list[str] = []
    for term in policy.pods.unmet(labels={}):
        values += term.values
    for pod in candidates(policy.namespace, values, evidence):
        if is_near_miss(policy, pod_labels(pod)):
            return pod
    return None


def _pod_in_other_namespace(policy: Policy, evidence: Evidence) -> Object | None:
    """Return a pod that a policy without pods would select but for its namespace."""
    # A selector that only excludes labels matches unrelated pods everywhere.
    if not policy.pods.unmet(labels={}):
        return None
    return next(selected("Pod", ANY_NAMESPACE, dict(policy.pods.written), evidence), None)


def _selects_no_pod(obj: Object, intended_pod: Object | None) -> Finding:
    """Return the finding that a policy selects no pod, with the labels of one that it may mean."""
    selector = Policy(obj).pods
    consequence = f"it has no effect: its podSelector is {format_label_selector(selector.written)}"
    if intended_pod is not None:
        labels = relevant_labels(selector, pod_labels(intended_pod))
        if namespace_of(intended_pod) != namespace_of(obj):
            labels = f"such labels in namespace {namespace_of(intended_pod)}"
        consequence += f", and {name_of(intended_pod)} has {labels}"
    finding = _about_policy(
        FindingKind.POLICY_SELECTS_NO_POD,
        obj,
        cause=f"NetworkPolicy {label(obj)} selects no pod",
        advice="Correct its podSelector if it is for running pods",
    )
    return causing(finding, consequence)


def _about_policy(kind: FindingKind, obj: Object, cause: str, advice: str) -> Finding:
    """Return a finding about a NetworkPolicy, whose remedy shows it."""
    remedy = Remedy(f"{advice}; see", show(obj, "networkpolicy"))
    return Finding(kind, Depth.SERVICE, cause, remedy, subject("NetworkPolicy", obj))
