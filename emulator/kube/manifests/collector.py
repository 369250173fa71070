"""Gathers all objects of some manifests, for those who apply them to a cluster."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.yaml_limits import MIB, Budget
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.manifests import lists
from podwire.emulator.kube.manifests.cursor import ITEMS, ManifestError
from podwire.emulator.kube.manifests.decoding import decode_manifest
from podwire.emulator.kube.manifests.reader import Reader

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from podwire.emulator.kube.apimachinery.objects import Object

# Of all files together, which are in memory before the first object is sent.  Large operators,
# with their definitions of custom resources, have a few hundred objects and 200,000 values.
MAX_OBJECTS: Final = 50_000
MAX_VALUES: Final = 2_000_000
MAX_BYTES: Final = 128 * MIB


def new_budget() -> Budget:
    """Return the budget of a command that applies objects."""
    advice = "apply fewer objects at a time"
    return Budget(
        max_objects=MAX_OBJECTS, max_values=MAX_VALUES, max_bytes=MAX_BYTES, advice=advice
    )


class Collector:
    """Reads the files of one command within common limits."""

    def __init__(self, warn: Callable[[str], None]) -> None:
        """``warn`` gets a line, which begins with the file's name, for each value that is lost."""
        self._warn = warn
        self._budget = new_budget()

    def read(self, content: str | bytes, name: str) -> list[Object]:
        """Return the objects of a file; raises UsageError that begins with ``name``."""
        text = content if isinstance(content, str) else decode_manifest(content, name, self._warn)
        reader = Reader(text, self._budget)
        objects = []
        try:
            for entry in reader.entries():
                if problem := _outline_problem(entry.value):
                    raise ManifestError(entry.place, problem)
                objects.append(entry.value)
        except ManifestError as error:
            raise UsageError(f"{name}: {error}") from None
        for place, warning in reader.warnings.found:
            self._warn(f"{name}: {place}: {warning}")
        return objects


def objects_of(values: Iterable[Any], name: str) -> list[Object]:
    """Return the objects among a program's mappings, which may be lists of objects or None.

    Raises UsageError that begins with ``name``.
    """
    return [obj for value in values for obj in _flatten(value, name, {})]


def _flatten(value: Any, name: str, inherited: Object) -> list[Object]:
    if value is None:
        return []
    if not isinstance(value, Mapping):
        raise UsageError(f"{name}: expected a Kubernetes object, found {type(value).__name__}")
    mapping = dict(value)
    # ``is_list`` looks into dictionaries only.
    if isinstance(mapping.get("metadata"), Mapping):
        mapping["metadata"] = dict(mapping["metadata"])
    if not lists.is_list(mapping):
        return [inherited | mapping]
    of_items = lists.inherited_by_items(mapping)
    return [obj for item in mapping.get(ITEMS) or () for obj in _flatten(item, name, of_items)]


def _outline_problem(value: Any) -> str:
    """Return why a value cannot be sent to the API server, which checks the rest; else ""."""
    if not isinstance(value, dict):
        return "this is not a Kubernetes object; expected a mapping with apiVersion and kind"
    for field in ("apiVersion", "kind"):
        if not isinstance(value.get(field) or "", str):
            return f"{field} must be a string"
    if not isinstance(value.get("metadata") or {}, dict):
        return "metadata must be a mapping"
    for field in ("name", "namespace"):
        if isinstance(dig(value, "metadata", field), bool):
            return f"metadata.{field} must be a string, not a boolean; put it in quotes"
    return ""
