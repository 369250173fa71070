"""What a run has changed in a cluster, and when that may be undone (pure)."""

from __future__ import annotations

from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.changes.runs import Record

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

NAMESPACES: Final = "/api/v1/namespaces"
DEFINITIONS: Final = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"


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


Entry = Record | StoredFaults | FailedMachine | KernelSetting
_TYPES: Final[dict[str, type[Entry]]] = {
    each.__name__: each for each in (StoredFaults, FailedMachine, KernelSetting)
}


def to_json(entry: Entry) -> dict[str, Any]:
    """Return an entry as a ledger stores it."""
    return {"type": type(entry).__name__, "fields": asdict(entry)}


def from_json(value: Any, run: str) -> Entry:
    """Read the result of ``to_json``; raises LookupError or TypeError for anything else."""
    fields = value["fields"]
    if value["type"] in ("Created", "Edited"):  # until 0.7.0, a ledger also had the records
        return Record(run=run, **{key: fields[key] for key in fields if key != "prefix"})
    return _TYPES[value["type"]](**fields)


def is_fault(entry: Entry) -> bool:
    """Return whether an entry is a fault; that includes a change to a Node, such as a cordon."""
    if isinstance(entry, Record):
        return entry.collection == "/api/v1/nodes" and not entry.is_created
    return True


def is_needed(entry: Entry, live: Iterable[Entry]) -> bool:
    """Return whether an entry must wait, because a run with the ``live`` entries relies on it."""
    return any(_relies_on(other, entry) for other in live)


def _relies_on(other: Entry, entry: Entry) -> bool:
    if isinstance(entry, Record) and isinstance(other, Record):
        if entry.is_created:
            return other.uid == entry.uid or _contains(entry, other.collection)
        # Undoing the later edit would bring this one back.
        return other.uid == entry.uid and other.at > entry.at and not other.is_created
    if isinstance(entry, FailedMachine) and isinstance(other, FailedMachine):
        return other.machine == entry.machine
    return False


def _contains(record: Record, collection: str) -> bool:
    """Return whether a record's object is the namespace or the definition of a collection."""
    if record.collection == NAMESPACES:
        return f"/namespaces/{record.name}/" in collection
    plural, _, group = record.name.partition(".")
    is_defined = collection.startswith(f"/apis/{group}/") and collection.endswith(f"/{plural}")
    return record.collection == DEFINITIONS and is_defined


def describe(entry: Entry) -> str:
    """Name an entry in a message."""
    match entry:
        case Record():
            parts = entry.collection.split("/")
            where = f" in namespace {parts[-2]}" if parts[-3] == "namespaces" else ""
            name = f"{parts[-1]}/{entry.name}{where}"
            return name if entry.is_created else f"the changes to {name}"
        case StoredFaults():
            return "the faults of links and programs"
        case FailedMachine():
            return f"the {entry.kind} fault of {entry.machine}"
        case KernelSetting():
            return f"the setting {entry.read[-1]} of {entry.node}"
