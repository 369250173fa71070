"""What a run has changed in a cluster, and when that may be undone (pure)."""

from __future__ import annotations

from dataclasses import asdict, dataclass, field, replace
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.changes.merge import merged
from podwire.emulator.kube.client.meta import created_at, uid_of
from podwire.testing.attached.writers import with_write, writes_between

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.testing.attached.writers import Writes

# An object whose creation was never confirmed is the run's only if it appeared within this time.
CREATION_S: Final = 5.0
NAMESPACES: Final = "/api/v1/namespaces"
DEFINITIONS: Final = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
_EDITABLE_METADATA: Final = ("labels", "annotations", "finalizers", "ownerReferences")
# Controllers count rollouts in these annotations.
_COUNTERS: Final = ("deployment.kubernetes.io/revision", "deprecated.daemonset.template.generation")


@dataclass(frozen=True)
class Created:
    """An object of the run, in the collection with that URL path.  ``at`` is a Unix time.

    Until the API server has responded, it has no ``uid``, and may have a ``prefix`` instead of a
    ``name``.
    """

    at: float
    collection: str
    name: str
    uid: str = ""
    prefix: str = ""
    writes: Writes = field(default_factory=dict)

    def followed_by(self, before: Object, after: Object) -> Created:
        """Add another write, given as the object before and after it."""
        return replace(self, writes=with_write(self.writes, before, after))

    def find(self, candidates: Iterable[Object]) -> Object | None:
        """Return the run's object; None if it is absent, or could be somebody else's."""
        found = [*filter(self._matches, candidates)]
        return found[0] if len(found) == 1 else None

    def _matches(self, obj: Object) -> bool:
        if self.uid:
            return uid_of(obj) == self.uid
        if self.name:
            has_name = name_of(obj) == self.name
        else:
            has_name = obj["metadata"].get("generateName") == self.prefix
        # Timestamps have whole seconds.
        return has_name and int(self.at) <= created_at(obj) <= self.at + CREATION_S

    def contains(self, collection: str) -> bool:
        """Return whether this is the namespace or the definition of a collection."""
        if self.collection == NAMESPACES:
            return f"/namespaces/{self.name}/" in collection
        plural, _, group = self.name.partition(".")
        is_defined = collection.startswith(f"/apis/{group}/") and collection.endswith(f"/{plural}")
        return self.collection == DEFINITIONS and is_defined


@dataclass(frozen=True)
class Edited:
    """Somebody else's object: its ``editable`` part without the run's writes, and with them.

    ``managers`` are its original ``managedFields``.
    """

    at: float
    collection: str
    name: str
    uid: str
    before: Object
    after: Object
    managers: Sequence[Object] = ()
    writes: Writes = field(default_factory=dict)

    def followed_by(self, before: Object, after: Object) -> Edited:
        """Add another write, given as the object before and after it."""
        writes = {**self.writes, **writes_between(before, after)}
        return replace(
            self, before=editable(self.undone(before)), after=editable(after), writes=writes
        )

    def undone(self, current: Object) -> Object:
        """Return today's object without the run's writes; later changes by others stay."""
        restored: Object = merged(self.after, self.before, current)
        return restored


@dataclass(frozen=True)
class StoredFaults:
    """The fault store may have faults of links and programs with this ``owner``."""

    at: float
    owner: str


@dataclass(frozen=True)
class FailedMachine:
    """The fault of a whole machine."""

    at: float
    machine: str
    kind: str
    delay_s: float


@dataclass(frozen=True)
class KernelSetting:
    """A node's setting: while the command ``read`` prints ``words``, ``restore`` undoes it."""

    at: float
    node: str
    read: Sequence[str]
    words: str
    restore: Sequence[str]

    def is_in(self, output: str) -> bool:
        """Return whether the output of ``read`` still has the run's value."""
        return f" {' '.join(self.words.split())} " in f" {' '.join(output.split())} "


Entry = Created | Edited | StoredFaults | FailedMachine | KernelSetting
_TYPES: Final[dict[str, type[Entry]]] = {
    each.__name__: each for each in (Created, Edited, StoredFaults, FailedMachine, KernelSetting)
}


def to_json(entry: Entry) -> dict[str, Any]:
    """Return an entry as a ledger stores it."""
    return {"type": type(entry).__name__, "fields": asdict(entry)}


def from_json(value: Any) -> Entry:
    """Read the result of ``to_json``; raises LookupError or TypeError for anything else."""
    return _TYPES[value["type"]](**value["fields"])


def editable(obj: Object) -> Object:
    """Return the part of an object whose changes are undone."""
    metadata = {key: obj["metadata"].get(key) for key in _EDITABLE_METADATA}
    annotations = metadata["annotations"] or {}
    metadata["annotations"] = {key: annotations[key] for key in annotations if key not in _COUNTERS}
    fields = {key: value for key, value in obj.items() if key != "status"}
    return fields | {"metadata": {key: value for key, value in metadata.items() if value}}


def is_fault(entry: Entry) -> bool:
    """Return whether an entry is a fault; that includes a change to a Node, such as a cordon."""
    if isinstance(entry, Edited):
        return entry.collection == "/api/v1/nodes"
    return not isinstance(entry, Created)


def is_needed(entry: Entry, live: Iterable[Entry]) -> bool:
    """Return whether an entry must wait, because a run with the ``live`` entries relies on it."""
    return any(_relies_on(other, entry) for other in live)


def _relies_on(other: Entry, entry: Entry) -> bool:
    if isinstance(entry, Created) and isinstance(other, Created | Edited):
        return (bool(entry.uid) and other.uid == entry.uid) or entry.contains(other.collection)
    if isinstance(entry, Edited) and isinstance(other, Edited):
        # Undoing the later edit would bring this one back.
        return other.uid == entry.uid and other.at > entry.at
    if isinstance(entry, FailedMachine) and isinstance(other, FailedMachine):
        return other.machine == entry.machine
    return False


def undo_order(entry: Entry) -> tuple[int, float]:
    """Return the key that sorts entries into the order in which they can be undone."""
    collection = entry.collection if isinstance(entry, Created | Edited) else ""
    steps = (
        # A machine that is cut off does not become ready, and a failed one runs no command.
        isinstance(entry, StoredFaults),
        isinstance(entry, FailedMachine),
        isinstance(entry, KernelSetting),
        # A webhook whose server has ended with the run would reject the other writes.
        collection.startswith(("/apis/admissionregistration.k8s.io/", "/apis/apiregistration.")),
        # The garbage collector would delete an object that still has an owner from the run.
        isinstance(entry, Edited),
        collection not in (NAMESPACES, DEFINITIONS),
        True,
    )
    return steps.index(True), -entry.at


def describe(entry: Entry) -> str:
    """Name an entry in a message."""
    match entry:
        case Created() | Edited():
            parts = entry.collection.split("/")
            where = f" in namespace {parts[-2]}" if parts[-3] == "namespaces" else ""
            name = f"{parts[-1]}/{entry.name}{where}"
            return name if isinstance(entry, Created) else f"the changes to {name}"
        case StoredFaults():
            return "the faults of links and programs"
        case FailedMachine():
            return f"the {entry.kind} fault of {entry.machine}"
        case KernelSetting():
            return f"the setting {entry.read[-1]} of {entry.node}"
