"""Selects the part of the journal in which the daemons look for the cause of a failure."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.changes.reading import ObjectJournal
from podwire.emulator.kube.changes.records import key_of, object_of

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.kube.changes.records import ObjectChange, ObjectKey

# Of the journal that a node receives; the oldest changes are left out.
MAX_CHANGES_SENT: Final = 256
MAX_CHARACTERS_SENT: Final = 1_000_000
_BUILT_IN_KINDS: Final = ("Node", "Namespace", "Service", "DaemonSet")
_SYSTEM_NAMESPACES: Final = ("kube-system", "kube-flannel")
_GROUPS: Final = ("projectcalico.org", "crd.projectcalico.org", "metallb.io")


def journal_of(evidence: Evidence) -> ObjectJournal:
    """Return the changes of objects, for a controller that decides in this process."""
    return ObjectJournal(evidence.object_changes, evidence.changed_objects, evidence.journal_time)


def journal_for_nodes(evidence: Evidence) -> Object | None:
    """Return the parameter ``journal`` of a request to a node; None if its daemons need none."""
    changes: list[ObjectChange] = []
    objects: dict[ObjectKey, Object] = {}
    size = 0
    for change in reversed(evidence.object_changes):
        key = key_of(object_of(change))
        if not _is_read_by_daemons(key):
            continue
        size += len(json.dumps(change))
        if len(changes) == MAX_CHANGES_SENT or size > MAX_CHARACTERS_SENT:
            break
        changes.append(change)
        if key in evidence.changed_objects:
            objects[key] = evidence.changed_objects[key]
    if not changes:
        return None
    changes.reverse()
    return {"changes": changes, "objects": list(objects.values()), "now": evidence.journal_time}


def _is_read_by_daemons(key: ObjectKey) -> bool:
    if key.kind in ("ConfigMap", "Secret"):
        return key.namespace in _SYSTEM_NAMESPACES
    return key.kind in _BUILT_IN_KINDS or key.group in _GROUPS
