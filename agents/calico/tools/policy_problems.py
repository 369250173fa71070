"""Finds the policies whose place in the order of evaluation, or whose effect, is unclear."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.agents.calico.felix.core.entities import policy_selector
from podwire.agents.calico.kubecontrollers.core.cluster_policies import origin_of
from podwire.agents.calico.resources.kinds import labels_of, name_of, namespace_of, spec_of
from podwire.agents.calico.tools.policy_rulings import described, label_sets, policies_with_tiers
from podwire.agents.networkpolicy.core.flows import End, PolicyProblem
from podwire.emulator.base.text.phrases import listed
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.cluster_policy.kinds import GROUP, PEERS, RESOURCES
from podwire.emulator.kube.cluster_policy.validation import unenforced

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.agents.calico.resources.tiers import Tier
    from podwire.agents.calico.tools.policy_rulings import Objects

    Policy = dict[str, Any]

MAX_LISTED: Final = 3


def problems(objects: Objects) -> Iterator[PolicyProblem]:
    """Yield peers that are not emulated, tiers that do not exist, and equal priorities."""
    for kind in (each.kind for each in RESOURCES):
        for policy in objects.get(f"{kind}.{GROUP}", ()):
            if found := unenforced(policy):
                cause = f"{kind} {name_of(policy)}: {'; '.join(found[:MAX_LISTED])}."
                remedy = "Select these peers by their addresses, with networks."
                yield PolicyProblem("policy-unenforced", cause, remedy, (kind, name_of(policy), ""))
    peers: dict[tuple[Tier, int], list[Policy]] = {}
    for policy, tier in policies_with_tiers(objects):
        if tier.is_missing:
            cause = (
                f"{described(policy, tier)} is in tier {tier.name}, which does not exist, so it is "
                "evaluated after all other tiers."
            )
            remedy = f"Create the Tier {tier.name}, or correct spec.tier of the policy."
            yield PolicyProblem("policy-tier-missing", cause, remedy, _subject(policy, tier))
        elif origin_of(name_of(policy)):
            peers.setdefault((tier, spec_of(policy).get("order", 0)), []).append(policy)
    ties = {key: policies for key, policies in peers.items() if len(policies) > 1}
    pods = [*_pods(objects)] if ties else []
    for (tier, priority), policies in ties.items():
        if overlap := _overlap(policies, pods):
            pod, direction, tied = overlap
            names = listed((str(described(each, tier)) for each in tied), MAX_LISTED)
            cause = (
                f"{names} have the same priority {priority} in tier {tier.name} and {direction} "
                f"rules for {pod}, so Kubernetes does not define which applies first."
            )
            remedy = "Give each a different priority; Calico evaluates them by kind and name."
            is_harmless = len(_actions(tied, direction)) == 1
            yield PolicyProblem(
                "policy-overlap", cause, remedy, _subject(tied[0], tier), is_harmless
            )


def _subject(policy: Policy, tier: Tier) -> tuple[str, str, str]:
    ruling = described(policy, tier)
    return ruling.kind.split()[-1], ruling.name, ruling.namespace


def _pods(objects: Objects) -> Iterator[tuple[str, Mapping[str, str]]]:
    """Yield the name and the endpoint's labels of each pod that policies can select."""
    spaces = {name_of(each): labels_of(each) for each in objects.get("Namespace", ())}
    for pod in objects.get("Pod", ()):
        is_finished = dig(pod, "status", "phase") in ("Succeeded", "Failed")
        if not (is_finished or pod["spec"].get("hostNetwork")):
            end = End("", "", 0, pod, spaces.get(namespace_of(pod)))
            yield f"{namespace_of(pod)}/{name_of(pod)}", next(label_sets(end, objects))


def _actions(policies: Sequence[Policy], direction: str) -> set[str]:
    return {rule["action"] for each in policies for rule in spec_of(each)[direction]}


def _overlap(
    policies: Sequence[Policy], pods: Sequence[tuple[str, Mapping[str, str]]]
) -> tuple[str, str, list[Policy]] | None:
    """Return a pod and direction with several of the policies, preferably with several actions."""
    selectors = [(each, policy_selector(spec_of(each), "")) for each in policies]
    harmless = None
    for name, labels in pods:
        selecting = [each for each, selector in selectors if selector.matches(labels)]
        for direction in PEERS:
            tied = [each for each in selecting if spec_of(each).get(direction)]
            if len(tied) > 1 and len(_actions(tied, direction)) > 1:
                return name, direction, tied
            if len(tied) > 1:
                harmless = harmless or (name, direction, tied)
    return harmless
