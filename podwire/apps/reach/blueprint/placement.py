"""Keeps the nodes that Podwire assumes or adds from stopping a pod; pure.

Manifests do not show how many nodes a cluster has, nor which other pods run there.  On assumed
nodes, a pod's requirements about other pods therefore become preferences: replicas still spread,
but they all run.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.apps.reach.blueprint.nodes import ADDED_TAINT, PREFERRED, REQUIRED
from podwire.emulator.kube.apimachinery.objects import dig, items

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

_HIGHEST_WEIGHT: Final = 100
# The scheduler's explanation, such as "0/3 nodes are available: 1 node(s) had …, 2 node(s) …."
_UNAVAILABLE: Final = re.compile(r"0/(\d+) nodes are available: (.*?)(?=\. |\.?$)")


def relax(spec: Object) -> None:
    """Turn the pod affinity, anti-affinity and spread that a spec requires into preferences."""
    for key in ("podAffinity", "podAntiAffinity"):
        rules = dig(spec, "affinity", key) or {}
        for term in rules.pop(REQUIRED, ()):
            preference = {"weight": _HIGHEST_WEIGHT, "podAffinityTerm": term}
            rules[PREFERRED] = [*items(rules, PREFERRED), preference]

    # A pod can have only one preference for each topology key.
    by_topology = {}
    for constraint in items(spec, "topologySpreadConstraints"):
        constraint.pop("minDomains", None)
        constraint["whenUnsatisfiable"] = "ScheduleAnyway"
        by_topology[constraint["topologyKey"]] = constraint
    if by_topology:
        spec["topologySpreadConstraints"] = list(by_topology.values())


def without_added_node(text: str) -> str:
    """Remove the node that was added for the API server from the scheduler's explanations."""

    def corrected(match: re.Match[str]) -> str:
        reasons = match[2].split(", ")
        kept = [reason for reason in reasons if ADDED_TAINT["key"] not in reason]
        if kept == reasons:
            return match[0]
        return f"0/{int(match[1]) - 1} nodes are available: {', '.join(kept)}"

    return _UNAVAILABLE.sub(corrected, text)
