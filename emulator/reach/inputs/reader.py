"""Reads files, directories, standard input and objects into ``Inputs``."""

from __future__ import annotations

import json
import os
from collections import Counter
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.pod_network.manifests import Reading
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.textfile import STDIN
from podwire.emulator.base.text.printable import printable
from podwire.emulator.base.text.typos import is_typo
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.reach.inputs import files, foreign, kinds
from podwire.emulator.reach.inputs.model import Document, Inputs, Unenforced, group_of
from podwire.emulator.reach.inputs.syntax import Parsed, Place

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object

    Source = str | os.PathLike[str] | Mapping[str, Any]

# The objects of all inputs, of any kind.  Kubernetes supports 150,000 pods in a cluster.
MAX_OBJECTS: Final = 200_000
# Errors that are printed, and the characters of each; the others are counted.
MAX_ERRORS: Final = 20
MAX_ERROR_LENGTH: Final = 700
_HEADER: Final = {"apiVersion": str, "kind": str, "metadata": dict}
_HOOK: Final = ("metadata", "annotations", "helm.sh/hook")


class _Entry(NamedTuple):
    written: Object
    reading: Reading
    origin: str


def read(sources: Sequence[Source], *, namespace: str = "default") -> Inputs:
    """Read the sources in their order; ``-`` is standard input, and a mapping is an object.

    An object replaces an earlier one of the same name.  Raises UsageError with a line for each
    invalid field.
    """
    reader = _Reader(namespace)
    for number, source in enumerate(sources, 1):
        try:
            reader.read_source(source, number)
        except UsageError as error:
            reader.report(str(error))
    return reader.finish()


class _Reader:
    def __init__(self, namespace: str) -> None:
        self._namespace = namespace
        self._entries: dict[tuple[str, ...], _Entry] = {}
        self._of_source: dict[tuple[str, ...], _Entry] = {}
        self._generated: Counter[tuple[str, ...]] = Counter()
        self._skipped_kinds: Counter[str] = Counter()
        self._skipped_files: list[str] = []
        self._warnings: list[str] = []
        self._errors: list[str] = []
        self._error_count = self._objects = 0

    def report(self, error: str) -> None:
        self._error_count += 1
        if len(self._errors) < MAX_ERRORS:
            self._errors.append(printable(error[:MAX_ERROR_LENGTH]))

    def read_source(self, source: Source, number: int) -> None:
        before = self._objects, self._error_count
        if isinstance(source, Mapping):
            label, needs_objects = f"<object {number}>", True
            self._read_file(label, _as_json(source, label))
        else:
            path = os.fspath(source)
            label = "standard input" if path == STDIN else path
            # A single file may be one of many that a shell pattern has matched.
            needs_objects = path == STDIN or files.is_directory(path)
            for name, text in files.texts(path):
                self._read_file(name, text)
        self._entries |= self._of_source
        self._of_source = {}
        if needs_objects and before == (self._objects, self._error_count):
            raise UsageError(f"{label}: no Kubernetes objects found in YAML or JSON")

    def finish(self) -> Inputs:
        entries = [self._entries[key] for key in sorted(self._entries)]
        present = {key[:3] for key in self._entries}
        for each in entries:
            title = f"{each.origin}: {_title(each.written)}"
            self._warnings += [f"{title}: {warning}" for warning in each.reading.warnings]
            if each.reading.original:
                kind, name = each.reading.original
                if (kind, namespace_of(each.written), name) not in present:
                    self.report(f"{title}: this is generated from the {kind} {name}; add that one")
        if self._errors:
            if self._error_count > MAX_ERRORS:
                self._errors.append(f"and {self._error_count - MAX_ERRORS} more errors")
            if any("kustomization.y" in name for name in self._skipped_files):
                self._errors.append("to apply patches: kubectl kustomize DIR | podwire reach -")
            raise UsageError("\n".join(self._errors))
        documents = [Document(e.reading.object, e.origin) for e in entries if e.reading.object]
        if not documents:
            raise UsageError("the input has no workload, Service or policy that Podwire can use")
        return Inputs(
            tuple(documents),
            tuple(_unenforced(each) for each in entries if each.reading.unenforced),
            tuple(map(printable, self._skipped_files)),
            {printable(kind): count for kind, count in sorted(self._skipped_kinds.items())},
            tuple(map(printable, self._warnings)),
        )

    def _read_file(self, name: str, text: str) -> None:
        try:
            parsed = Parsed(name, text)
        except UsageError as error:
            if files.looks_like_manifest(text):
                self.report(str(error))
            else:
                self._skipped_files.append(name)
            return
        if not any(_is_manifest(value) for value, _ in parsed.documents):
            self._skipped_files.append(name)
            return
        for document, start in parsed.documents:
            for value, place in _flatten(parsed, document, start, {}):
                self._objects += 1
                if self._objects > MAX_OBJECTS:
                    raise UsageError(f"{name}: more than {MAX_OBJECTS} objects; export fewer")
                try:
                    problems = _header_problems(value) or self._add(value, f"{name}:{place.line}")
                except RecursionError:
                    problems = ["nested too deeply"]
                for problem in problems:
                    field = problem.partition(": ")[0] if self._error_count < MAX_ERRORS else ""
                    line = parsed.line_of(place, field) if field else place.line
                    self.report(f"{name}:{line}: {_title(value)}: {problem}")

    def _add(self, written: Object, origin: str) -> Sequence[str]:
        """Validate and store or skip an object; return its problems."""
        obj = foreign.as_deployment(written) or written
        kind = kinds.kind_of(obj)
        if isinstance(kind, str):
            return [kind]
        hooks = str(dig(obj, *_HOOK)).split(",")
        is_test = all(hook.strip().startswith("test") for hook in hooks)
        if kind is None or kind.read is None or is_test:
            self._skipped_kinds[obj["kind"] + (" (Helm test)" if is_test else "")] += 1
            if not is_test and items(obj, "spec", "template", "spec", "containers"):
                self._warnings.append(f"{origin}: the pods of {_title(obj)} are left out")
            return ()
        obj["apiVersion"] = kind.api_version
        self._complete_metadata(obj, namespaced=kind.namespaced)
        reading = kind.read(obj)
        if reading == Reading():
            self._skipped_kinds[obj["kind"]] += 1
        elif not reading.problems:
            self._store(_Entry(obj, reading, printable(origin)))
        return reading.problems

    def _complete_metadata(self, obj: Object, *, namespaced: bool) -> None:
        metadata = obj["metadata"]
        if not namespaced:
            metadata.pop("namespace", None)
        elif metadata.get("namespace") in (None, ""):
            metadata["namespace"] = self._namespace
        if not metadata.get("name") and isinstance(prefix := metadata.get("generateName"), str):
            # A number in place of the five random characters keeps runs comparable.
            key = obj["kind"], namespace_of(obj), prefix[:58]
            self._generated[key] += 1
            metadata["name"] = f"{key[2]}{self._generated[key]:05}"

    def _store(self, entry: _Entry) -> None:
        obj = entry.reading.object or entry.written
        key = obj["kind"], namespace_of(obj), name_of(obj), group_of(obj)
        if earlier := self._of_source.get(key):
            # Helm creates a hook separately, and the regular object is the one that stays.
            was_hook, is_hook = dig(earlier.written, *_HOOK), dig(obj, *_HOOK)
            if is_hook and not was_hook:
                return
            if not was_hook and (earlier.reading.object or earlier.written) != obj:
                self._warnings.append(
                    f"{entry.origin}: {_title(entry.written)} replaces a different object of the "
                    f"same name in {earlier.origin}"
                )
        self._of_source[key] = entry


def _as_json(obj: Mapping[str, Any], label: str) -> str:
    try:
        return json.dumps(obj, default=lambda v: dict(v) if isinstance(v, Mapping) else str(v))
    except (TypeError, ValueError, RecursionError) as error:
        raise UsageError(f"{label}: {error}") from None


def _is_manifest(value: Any) -> bool:
    """Return whether a document has enough of an object's outline, even if a part is wrong."""
    if isinstance(value, list):
        return any(_is_manifest(each) for each in value if isinstance(each, dict))
    if not isinstance(value, dict):
        return False
    keys = {key.lower() for key in value}
    header = len(keys & {"apiversion", "kind"})
    body = bool(dig(value, "metadata", "name")) + bool(keys & {"spec", "items"})
    is_known = (str(value.get("apiVersion")), str(value.get("kind"))) in kinds.known_kinds()
    return is_known or (body > 0 and header + body > 1)


def _flatten(
    parsed: Parsed, value: Any, place: Place, inherited: Object
) -> Iterator[tuple[Any, Place]]:
    """Yield the objects of a document, which may be a list of them."""
    if isinstance(value, list):
        for item in value:
            yield from _flatten(parsed, item, parsed.places.get(id(item), place), inherited)
    elif isinstance(value, dict) and "items" in value and not dig(value, "metadata", "name"):
        kind = str(value.get("kind") or "").removesuffix("List")
        of_items = {"apiVersion": value.get("apiVersion"), "kind": kind} if kind else {}
        yield from _flatten(parsed, value["items"], place, of_items)
    elif value not in (None, {}):
        yield inherited | value if isinstance(value, dict) else value, place


def _header_problems(value: Any) -> list[str]:
    if not isinstance(value, dict):
        return ["this is no Kubernetes object; remove it from the file"]
    for key, wanted in _HEADER.items():
        if not value.get(key) or not isinstance(value[key], wanted):
            typo = next((each for each in value if is_typo(each, key)), None)
            expected = f"{key}: {'a string' if wanted is str else 'a mapping'} is required"
            return [f"{typo}: unknown field; did you mean {key}?" if typo else expected]
    return ["items: a list is required"] if value["kind"] == "List" else []


def _title(value: Any) -> str:
    """Return ``KIND NAMESPACE/NAME``, as far as these are strings."""
    parts = dig(value, "kind"), dig(value, "metadata", "namespace"), dig(value, "metadata", "name")
    kind, *names = (each if isinstance(each, str) else "" for each in parts)
    return f"{kind or 'document'} {'/'.join(filter(None, names))}".rstrip()


def _unenforced(entry: _Entry) -> Unenforced:
    obj, reason = entry.written, printable("; ".join(entry.reading.unenforced))
    kind, selects = printable(obj["kind"]), entry.reading.selects
    return Unenforced(kind, namespace_of(obj), name_of(obj), entry.origin, reason, selects)
