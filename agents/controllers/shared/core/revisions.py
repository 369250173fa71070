"""ControllerRevisions: the templates that a DaemonSet or StatefulSet had; pure."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from podwire.agents.controllers.shared.core.actions import Action, Create, Delete, Patch
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import annotations_of, labels_of, owner_reference, uid_of
from podwire.emulator.kube.client.resource import CONTROLLERREVISIONS, STATEFULSETS

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource

REVISION_HASH = "controller-revision-hash"
# The label that a StatefulSet's revisions have instead.
STATEFUL_HASH = "controller.kubernetes.io/hash"


def revision_actions(
    owner: Object,
    resource: Resource,
    revisions: Sequence[Object],
    used: Iterable[str],
    hash_: str,
) -> list[Action]:
    """Keep one ControllerRevision per template (for ``rollout history`` and ``undo``).

    ``hash_`` is that of today's template, ``used`` has those that pods were made from.
    """
    ordered = sorted(revisions, key=lambda r: int(r.get("revision") or 0))
    newest = int(ordered[-1].get("revision") or 0) if ordered else 0
    actions: list[Action] = []
    current = next((r for r in ordered if _hash_of(r) == hash_), None)
    if current is None:
        actions.append(Create(CONTROLLERREVISIONS, _revision(owner, resource, hash_, newest + 1)))
    elif current is not ordered[-1]:
        body = {"revision": newest + 1}
        actions.append(Patch(CONTROLLERREVISIONS, namespace_of(owner), name_of(current), body))
    limit = owner["spec"].get("revisionHistoryLimit")
    keep = 10 if limit is None else int(limit)
    if keep < 0:  # a StatefulSet's way to keep all revisions
        return actions
    live = {*used, hash_}
    idle = [r for r in ordered if _hash_of(r) not in live]
    # Old revisions that pods still use count against a DaemonSet's limit, but not a StatefulSet's.
    counted = idle if resource == STATEFULSETS else [r for r in ordered if r is not current]
    for revision in idle[: max(0, len(counted) - keep)]:
        name = name_of(revision)
        actions.append(Delete(CONTROLLERREVISIONS, namespace_of(owner), name, uid_of(revision)))
    return actions


def _hash_of(revision: Object) -> str | None:
    """Return a revision's hash; stored revisions of a StatefulSet may have either label."""
    labels = labels_of(revision)
    return labels.get(STATEFUL_HASH) or labels.get(REVISION_HASH)


def _revision(owner: Object, resource: Resource, hash_: str, number: int) -> Object:
    # Clients compare the bytes with their own of the owner's template: keys are in order.
    template = owner["spec"].get("template") or {}
    meta = template.get("metadata") or {}
    saved = {**template, "$patch": "replace", "metadata": {"creationTimestamp": None, **meta}}
    data = json.loads(json.dumps({"spec": {"template": saved}}, sort_keys=True))
    labels = dict(meta.get("labels") or {})
    labels[STATEFUL_HASH if resource == STATEFULSETS else REVISION_HASH] = hash_
    annotations = {
        k: v
        for k, v in annotations_of(owner).items()
        if k != "kubectl.kubernetes.io/last-applied-configuration"
    }
    return {
        "apiVersion": CONTROLLERREVISIONS.api_version,
        "kind": CONTROLLERREVISIONS.kind,
        "metadata": {
            "name": f"{name_of(owner)}-{hash_}",
            "namespace": namespace_of(owner),
            "labels": labels,
            "annotations": annotations,
            "ownerReferences": [owner_reference(owner, resource)],
        },
        "data": data,
        "revision": number,
    }
