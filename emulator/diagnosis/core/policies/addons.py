"""Reports the policies of add-ons such as Cilium, that the pod network does not enforce."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind
from podwire.emulator.diagnosis.core.objects import label, listed, subject
from podwire.emulator.kube.client.addon_kinds import NOT_ENFORCED, is_unenforced_policy

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.diagnosis.core.evidence import Evidence


def check_addon_policies(evidence: Evidence) -> Iterator[Finding]:
    """Yield one finding for each such kind that has objects."""
    for qualified, policies in evidence.objects.items():
        kind, _, group = qualified.partition(".")
        if policies and is_unenforced_policy(group, kind, evidence.network_groups):
            verb = "has" if len(policies) == 1 else "have"
            cause = f"{kind} {listed(map(label, policies))} ({group}) {verb} no effect"
            remedy = "Use a NetworkPolicy of networking.k8s.io, or Calico and its own policies."
            about = subject(qualified, policies[0])
            cause += f": {NOT_ENFORCED}."
            yield Finding(FindingKind.POLICY_UNENFORCED, Depth.SERVICE, cause, remedy, about)
