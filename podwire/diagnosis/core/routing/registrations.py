"""Finds the running nodes without a Node object; a kubelet registers only when it starts."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.diagnosis.core.model.finding import Depth, FindingKind, about_machine
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.remedy import Remedy

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding


def check_registrations(evidence: Evidence) -> Iterator[Finding]:
    """Yield a finding for each working kubelet whose Node object is missing."""
    for name in evidence.nodes:
        if not is_unregistered(evidence, name):
            continue
        yield about_machine(
            FindingKind.NODE_UNREGISTERED,
            Depth.DAEMON,
            name,
            problem=f"{name} is running, but its Node object no longer exists",
            so="no pod is scheduled there",
            remedy=how_to_register(name),
        )


def is_unregistered(evidence: Evidence, name: str) -> bool:
    """Return whether a node that has responded has a working kubelet, but no Node object."""
    if evidence.api_error or "Node" not in evidence.objects:
        return False
    node_name = evidence.node_names.get(name)
    if not node_name or name in evidence.starting or evidence.get("Node", node_name):
        return False
    return all(fault["daemon"] != "kubelet" for fault in evidence.nodes[name]["daemon_faults"])


def how_to_register(name: str) -> str:
    """Return the remedy for a node without a Node object."""
    # Restarting only the kubelet would not restore what the pod network has deleted.
    restart = suggest("crash", name), suggest("heal", name)
    return Remedy("Restart the node, so that it registers again", *restart)
