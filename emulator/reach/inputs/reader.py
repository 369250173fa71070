"""Reads files, directories, standard input and objects into ``Inputs``."""

from __future__ import annotations

import copy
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
from podwire.emulator.kube.manifests.cursor import ManifestError, TooLargeError
from podwire.emulator.kube.manifests.field_lines import line_of
from podwire.emulator.kube.manifests.reader import TEMPLATE_HINT, Entry, Reader
from podwire.emulator.reach.inputs import capacity, files, foreign, kinds
from podwire.emulator.reach.inputs.model import Document, Inputs, Unenforced, group_of

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.kube.apimachinery.objects import Object

    Source = str | os.PathLike[str] | Mapping[str, Any]

# Errors that are printed, and the characters of each; the others are counted.
MAX_ERRORS: Final = 20
MAX_ERROR_LENGTH: Final = 700
# Reading stops after so many errors.
MAX_COUNTED_ERRORS: Final = 1000
_HEADER: Final = {"apiVersion": str, "kind": str, "metadata": dict}
_HOOK: Final = ("metadata", "annotations", "helm.sh/hook")


class _StopReadingError(Exception):
    """The input exceeds a limit, so there is no use in reading the rest."""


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
        except (_StopReadingError, files.FileLimitError) as error:
            raise reader.failure(str(error)) from None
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
        # The limits that named files exceed, although they do not look like manifests.
        self._exceeded: list[str] = []
        self._warnings: list[str] = []
        self._errors: list[str] = []
        self._error_count = self._objects = 0
        self._budget = capacity.new_budget()
        self._census = capacity.Census()

    def report(self, error: str) -> None:
        self._error_count += 1
        if len(self._errors) < MAX_ERRORS:
            self._errors.append(printable(error[:MAX_ERROR_LENGTH]))

    def failure(self, reason_to_stop: str = "") -> UsageError:
        """Return the errors so far as one exception."""
        lines = list(self._errors)
        if self._error_count > MAX_ERRORS:
            lines.append(f"and {self._error_count - MAX_ERRORS} more errors")
        if reason_to_stop:
            lines.append(printable(reason_to_stop))
        if self._errors and any("kustomization.y" in name for name in self._skipped_files):
            lines.append("to apply patches: kubectl kustomize DIR | podwire reach -")
        return UsageError("\n".join(lines))

    def read_source(self, source: Source, number: int) -> None:
        before = self._objects, self._error_count
        exceeded_before = len(self._exceeded)
        if isinstance(source, Mapping):
            label, needs_objects = f"<object {number}>", True
            self._read_file(files.File(label, _as_json(source, label)), is_named=True)
        else:
            path = os.fspath(source)
            label = "standard input" if path == STDIN else path
            is_directory = files.is_directory(path)
            # A single file may be one of many that a shell pattern has matched.
            needs_objects = path == STDIN or is_directory
            for file in files.read(path):
                self._read_file(file, is_named=not is_directory)
        self._entries |= self._of_source
        self._of_source = {}
        if needs_objects and before == (self._objects, self._error_count):
            reason = f"{label}: no Kubernetes objects found in YAML or JSON"
            is_too_large = len(self._exceeded) > exceeded_before
            raise UsageError(self._exceeded.pop() if is_too_large else reason)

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
        documents = [Document(e.reading.object, e.origin) for e in entries if e.reading.object]
        for message in self._exceeded:
            # Among usable files, this may be a data file that a shell pattern has matched.
            if documents:
                self._warnings.append(f"{message} (the file is skipped)")
            else:
                self.report(message)
        if self._errors:
            raise self.failure()
        if not documents:
            raise UsageError("the input has no workload, Service or policy that Podwire can use")
        return Inputs(
            tuple(documents),
            tuple(_unenforced(each) for each in entries if each.reading.unenforced),
            tuple(map(printable, self._skipped_files)),
            {printable(kind): count for kind, count in sorted(self._skipped_kinds.items())},
            tuple(map(printable, self._warnings)),
        )

    def _read_file(self, file: files.File, *, is_named: bool) -> None:
        """Read a file, or skip it if it is not a manifest; then it counts toward no limit.

        A file that the user has named and that exceeds a limit is always reported.
        """
        name, budget = file.name, copy.copy(self._budget)
        reader = Reader(file.text, budget)
        objects_before = self._objects
        try:
            is_manifest = self._read_entries(name, reader)
        except ManifestError as error:
            is_too_large = isinstance(error, TooLargeError)
            looks_like = files.has_api_version if is_too_large else files.looks_like_manifest
            is_manifest = self._objects > objects_before or looks_like(reader.text)
            message = f"{name}:{error.place.line}: {error.problem}"
            if is_manifest and is_too_large:
                raise _StopReadingError(message) from None
            if is_named and is_too_large:
                self._exceeded.append(message)
            if is_manifest:
                self.report(message.replace(TEMPLATE_HINT, f"{TEMPLATE_HINT} | podwire reach -"))
        if not is_manifest:
            self._skipped_files.append(name)
            return
        self._budget = budget
        self._warnings += file.warnings
        self._warnings += [f"{name}:{place.line}: {text}" for place, text in reader.warnings.found]

    def _read_entries(self, name: str, reader: Reader) -> bool:
        """Check and store a file's objects; return whether it is a manifest."""
        # What comes before the first object is an error only in a manifest.
        pending: list[Entry] = []
        is_manifest = False
        for entry in reader.entries():
            pending.append(entry)
            is_manifest = is_manifest or _is_manifest(entry.value)
            if is_manifest:
                self._check_all(name, reader, pending)
                pending.clear()
        if reader.has_lists:
            self._check_all(name, reader, pending)
        return is_manifest or reader.has_lists

    def _check_all(self, name: str, reader: Reader, entries: Sequence[Entry]) -> None:
        for value, place in entries:
            self._objects += 1
            origin = f"{name}:{place.line}"
            try:
                problems = _header_problems(value) or self._add(value, origin)
            except RecursionError:
                problems = ["nested too deeply"]
            for problem in problems:
                field = problem.partition(": ")[0] if self._error_count < MAX_ERRORS else ""
                line = line_of(reader.text, place, field) if field else place.line
                self.report(f"{name}:{line}: {_title(value)}: {problem}")
            if self._error_count > MAX_COUNTED_ERRORS:
                raise _StopReadingError(f"{origin}: stopped reading; correct these errors first")
            if excess := self._census.excess():
                raise _StopReadingError(f"{origin}: {excess}")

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
        if entry.reading.object:
            self._census.add(key, entry.reading.object)


def _as_json(obj: Mapping[str, Any], label: str) -> str:
    try:
        return json.dumps(obj, default=lambda v: dict(v) if isinstance(v, Mapping) else str(v))
    except (TypeError, ValueError, RecursionError) as error:
        raise UsageError(f"{label}: {error}") from None


def _is_manifest(value: Any) -> bool:
    """Return whether a value has enough of an object's outline, even if a part is wrong."""
    if not isinstance(value, dict):
        return False
    keys = {key.lower() for key in value}
    header = len(keys & {"apiversion", "kind"})
    body = bool(dig(value, "metadata", "name")) + bool(keys & {"spec", "items"})
    is_known = (str(value.get("apiVersion")), str(value.get("kind"))) in kinds.known_kinds()
    return is_known or (body > 0 and header + body > 1)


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
