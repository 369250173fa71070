"""Volumes whose only node was removed by ``podwire nodes remove``; pure.

Such a volume is Failed and its claim Lost until a node of that name exists again.  Deleting only
the Node object changes nothing, as in Kubernetes.
"""

from __future__ import annotations

from typing import Final

from podwire.agents.controllers.shared.core.actions import Action, Emit, Patch, Plan
from podwire.emulator.kube.apimachinery.objects import Object, name_of
from podwire.emulator.kube.client.meta import annotations_of, is_deleting, object_reference, uid_of
from podwire.emulator.kube.client.resource import PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES

# An annotation of a volume: the name of the node that had its files when it was removed.
FILES_ON_NODE: Final = "podwire.dev/files-on-node"
REASON: Final = "NodeRemoved"


def node_with_files(volume: Object) -> str:
    """The node that the volume needs, if that was ever removed; else ""."""
    return annotations_of(volume).get(FILES_ON_NODE, "")


def plan_without_node(volume: Object, claim: Object) -> Plan | None:
    """Mark a volume whose node is missing, and its claim; None unless they are bound."""
    if is_deleting(claim) or (volume["spec"].get("claimRef") or {}).get("uid") != uid_of(claim):
        return None
    text = (
        f"node {node_with_files(volume)} was removed; the files of volume {name_of(volume)} are "
        "kept and become available when the node is added again"
    )
    actions: list[Action] = []
    if _status(volume).get("phase") != "Failed":
        failed = {"phase": "Failed", "reason": REASON, "message": text}
        actions.append(Patch.status(PERSISTENTVOLUMES, volume, failed))
    if _status(claim).get("phase") != "Lost":
        actions += (
            Patch.status(PERSISTENTVOLUMECLAIMS, claim, {"phase": "Lost"}),
            Emit(object_reference(claim, PERSISTENTVOLUMECLAIMS), "Warning", "ClaimLost", text),
        )
    return Plan(tuple(actions))


def plan_stale_reason(volume: Object) -> Plan | None:
    """Remove the explanation from a volume that is no longer Failed; None if it has none."""
    if _status(volume).get("reason") != REASON or _status(volume).get("phase") == "Failed":
        return None
    return Plan((Patch.status(PERSISTENTVOLUMES, volume, {"reason": None, "message": None}),))


def _status(obj: Object) -> Object:
    return obj.get("status") or {}
