"""Merges the findings that have the same cause, also across the IP versions of a cluster.

A dual-stack cluster is examined once for each version.  A crashed node is then found twice and
reported once, while a route that only IPv6 lacks gets the prefix "IPv6: ".
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.model.finding import Depth, FindingKind, replacing

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping

    from podwire.diagnosis.core.model.finding import Finding

# Each IP version has its own firewall, routes and sessions.
_PER_VERSION: Final = (Depth.FIREWALL, Depth.KERNEL, Depth.SESSION)
# A device serves both versions, even if only one of them reports its fault.
_OF_DEVICES: Final = (
    FindingKind.MTU,
    FindingKind.DEVICE_DOWN,
    FindingKind.POD_DETACHED,
    FindingKind.BRIDGE_MISSING,
    FindingKind.HAIRPIN_OFF,
)


def merged(findings_by_version: Mapping[int, Iterable[Finding]]) -> list[Finding]:
    """Return one finding for each cause, with the effects of all findings that have it."""
    is_dual_stack = len(findings_by_version) > 1
    distinct: dict[tuple[str, str], Finding] = {}
    versions: dict[tuple[str, str], set[int]] = {}
    for version, findings in findings_by_version.items():
        for finding in findings:
            if is_dual_stack and finding.depth is Depth.FIREWALL:
                # Equal rules in both firewalls are two faults, each with its own command.
                key = finding.cause, finding.remedy
            elif finding.kind == FindingKind.WRONG_INTERFACE:
                # One setting chooses the interfaces of all nodes.
                key = "", finding.remedy
            else:
                key = finding.cause, ""
            first = distinct.get(key, finding)
            others = () if finding.cause == first.cause else (finding.cause,)
            effects = dict.fromkeys((*first.effects, *others, *finding.effects))
            distinct[key] = replacing(replace(first, effects=tuple(effects)), finding)
            versions.setdefault(key, set()).add(version)
    if not is_dual_stack:
        return list(distinct.values())

    all_effects: set[str] = set()
    for finding in distinct.values():
        all_effects.update(finding.effects)
    for key, finding in distinct.items():
        # What is a root cause in one version can be an effect in the other, so both have it.
        if finding.cause not in all_effects:
            distinct[key] = _with_version(finding, versions[key])
    return list(distinct.values())


def _with_version(finding: Finding, versions: Collection[int]) -> Finding:
    """Name the IP version of a fault that only one of two versions has."""
    if len(versions) > 1 or finding.kind in _OF_DEVICES or finding.depth not in _PER_VERSION:
        return finding
    (version,) = versions
    label = f"IPv{version}"
    if label in finding.cause:
        return finding
    return replace(finding, cause=f"{label}: {finding.cause}")
