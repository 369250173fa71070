"""Finds policies of a dual-stack cluster that allow all addresses of only one IP version."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core.families import DEFAULT_ROUTES, only
from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind
from podwire.emulator.diagnosis.core.objects import label, show, subject
from podwire.emulator.diagnosis.core.policies import rules
from podwire.emulator.diagnosis.core.selectors import selected
from podwire.emulator.kube.apimachinery.objects import items, namespace_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.diagnosis.core.evidence import Evidence, Object

_PEERS: Final = {"ingress": "from", "egress": "to"}


def check_blocks(evidence: Evidence) -> Iterator[Finding]:
    """Yield the policies that allow the other version's addresses, but none of this one's."""
    version, other = (6, 4) if evidence.version == 6 else (4, 6)
    is_enforced = any(each["enforces_policies"] for each in evidence.nodes.values())
    if other not in evidence.versions or not is_enforced:
        return
    for direction, word in _PEERS.items():
        for policy in evidence.all("NetworkPolicy"):
            is_isolating = direction in rules.directions(policy)
            if not is_isolating or DEFAULT_ROUTES[other] not in _blocks(policy, direction):
                continue
            selector = policy["spec"].get("podSelector") or {}
            pods = selected("Pod", namespace_of(policy), selector, evidence)
            if not all(_has_block(pod, direction, evidence) for pod in pods):
                cause = (
                    f"NetworkPolicy {label(policy)} allows {direction} {word} "
                    f"{DEFAULT_ROUTES[other]} but has no IPv{version} ipBlock, and an IPv{other} "
                    f"ipBlock matches no IPv{version} address."
                )
                see = show(policy, "networkpolicy")
                remedy = (
                    f"If that is not intended, add one for {DEFAULT_ROUTES[version]}; see: {see}"
                )
                about = subject("NetworkPolicy", policy)
                yield Finding(FindingKind.POLICY_FAMILY, Depth.SERVICE, cause, remedy, about)


def _has_block(pod: Object, direction: str, evidence: Evidence) -> bool:
    policies = rules.policies_of(pod, direction, evidence)
    return any(only(_blocks(each, direction), evidence.version) for each in policies)


def _blocks(policy: Object, direction: str) -> list[str]:
    """Return the ranges that a policy allows; a rule without peers or ports allows all."""
    found: list[str] = []
    for rule in items(policy, "spec", direction):
        peers = items(rule, _PEERS[direction])
        found += (each["ipBlock"]["cidr"] for each in peers if each.get("ipBlock"))
        if not peers and not items(rule, "ports"):
            found += DEFAULT_ROUTES.values()
    return found
