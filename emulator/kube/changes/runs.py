"""What the run of an attached test has done to one object (pure).

A run's token names it, so the control plane knows which writes are the run's, whatever the client.
It keeps one ``Record`` for each run and object.  The ID of a run begins with that of its process.
"""

from __future__ import annotations

import hashlib
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.changes.merge import merged

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object

LAST_APPLIED: Final = "kubectl.kubernetes.io/last-applied-configuration"
# The metadata that users control.
METADATA: Final = ("labels", "annotations", "finalizers", "ownerReferences")
# Annotations in which controllers count rollouts.
COUNTERS: Final = ("deployment.kubernetes.io/revision", "deprecated.daemonset.template.generation")


def process_of(run: str) -> str:
    """Return the ID of a run's process."""
    return run.partition("-")[0]


@dataclass(frozen=True)
class Record:
    """An object in the collection with that URL path, first written at the Unix time ``at``."""

    at: float
    collection: str
    name: str
    uid: str
    run: str = ""
    # The fields that differ without the run's writes, and with them; None if the run created it.
    before: Object | None = None
    after: Object | None = None
    # The object's ``managedFields`` before the run.
    managers: Sequence[Object] = ()
    # Those of its ``marks_of`` that the run has caused.
    writes: Mapping[str, str] = field(default_factory=dict)

    @property
    def is_created(self) -> bool:
        """Whether the run has created the object."""
        return self.before is None

    def followed_by(self, old: Object | None, new: Object) -> Record:
        """Return the record after another write, given as the object before and after it.

        Undoing the earlier writes in ``old`` gives the object without the run, including the
        changes that others have made in between.
        """
        earlier = marks_of(old or {})
        caused = {key: mark for key, mark in marks_of(new).items() if earlier.get(key) != mark}
        record = replace(self, writes={**self.writes, **caused})
        if self.is_created or old is None:
            return record
        before, after = _differing(_editable(self.undone(old)), _editable(new))
        return replace(record, before=before, after=after)

    def undone(self, current: Object) -> Object:
        """Return today's object without the run's edits; later changes by others stay."""
        restored: Object = merged(self.after, self.before, current)
        return restored


def marks_of(obj: Object) -> dict[str, str]:
    """Return, for each writer of an object, a value that differs after each of its writes.

    A key is ``MANAGER/OPERATION/SUBRESOURCE``, or ``LAST_APPLIED``.
    """
    marks = {}
    for each in items(obj, "metadata", "managedFields"):
        if each.get("subresource") != "status":
            writer = "/".join(each.get(key, "") for key in ("manager", "operation", "subresource"))
            marks[writer] = each.get("time", "")
    if manifest := dig(obj, "metadata", "annotations", LAST_APPLIED):
        marks[LAST_APPLIED] = hashlib.sha256(manifest.encode(errors="replace")).hexdigest()
    return marks


def _editable(obj: Object) -> Object:
    """Return the part of an object whose changes are undone."""
    metadata = {key: obj["metadata"].get(key) for key in METADATA}
    annotations = metadata["annotations"] or {}
    metadata["annotations"] = {key: annotations[key] for key in annotations if key not in COUNTERS}
    fields = {key: value for key, value in obj.items() if key != "status"}
    return fields | {"metadata": {key: value for key, value in metadata.items() if value}}


def _differing(one: Any, other: Any) -> tuple[Any, Any]:
    """Return two values without the fields in which they agree."""
    if not (isinstance(one, dict) and isinstance(other, dict)):
        return one, other
    pairs = {
        key: _differing(one.get(key), other.get(key))
        for key in one | other
        if one.get(key) != other.get(key)
    }
    return (
        {key: pair[0] for key, pair in pairs.items() if key in one},
        {key: pair[1] for key, pair in pairs.items() if key in other},
    )
