"""Finds policies of a dual-stack cluster that allow all addresses of only one IP version."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core.families import DEFAULT_ROUTES, only
from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind
from podwire.emulator.diagnosis.core.objects import kubectl, label, subject
from podwire.emulator.diagnosis.core.policies import rules
from podwire.emulator.kube.apimachinery.objects import items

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
        policies = [e for e in evidence.all("NetworkPolicy") if direction in rules.directions(e)]
        allowing = [each for each in policies if only(_blocks(each, direction), version)]
        for policy in policies:
            if DEFAULT_ROUTES[other] not in _blocks(policy, direction):
                continue
            pods = (pod for pod in evidence.pods_by_address.values() if rules.selects(policy, pod))
            if not all(_is_selected(pod, allowing) for pod in pods):
                cause = (
                    f"NetworkPolicy {label(policy)} allows {direction} {word} "
                    f"{DEFAULT_ROUTES[other]} but has no IPv{version} ipBlock, and an IPv{other} "
                    f"ipBlock matches no IPv{version} address."
                )
                edit = kubectl("edit", policy, "networkpolicy")
                remedy = f"Add an ipBlock for {DEFAULT_ROUTES[version]}: {edit}"
                about = subject("NetworkPolicy", policy)
                yield Finding(FindingKind.POLICY_FAMILY, Depth.SERVICE, cause, remedy, about)


def _is_selected(pod: Object, policies: list[Object]) -> bool:
    return any(rules.selects(each, pod) for each in policies)


def _blocks(policy: Object, direction: str) -> list[str]:
    """Return the ranges that a policy allows; a rule without peers or ports allows all."""
    found: list[str] = []
    for rule in items(policy, "spec", direction):
        peers = items(rule, _PEERS[direction])
        found += (each["ipBlock"]["cidr"] for each in peers if each.get("ipBlock"))
        if not peers and not items(rule, "ports"):
            found += DEFAULT_ROUTES.values()
    return found
