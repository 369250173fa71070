"""Reads files, directories, standard input and objects into ``Inputs``.

Users pass whole directories and shell patterns, so a file that is no manifest is skipped.  In a
manifest, however, every mistake is an error: a policy that is silently left out would give a wrong
report.  All errors are collected, so that the user can correct them together.
"""

from __future__ import annotations

import copy
import json
import os
from collections import Counter
from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.pod_network.manifests import Reading
from podwire.apps.reach.inputs import (
    capacity,
    files,
    foreign,
    gaps,
    indirect,
    kinds,
    placeholders,
)
from podwire.apps.reach.inputs.effects import effect_of
from podwire.apps.reach.inputs.model import Document, Inputs, Unenforced, group_of
from podwire.apps.reach.inputs.references import References
from podwire.apps.reach.inputs.sources import Sources
from podwire.apps.reach.inputs.tools import BuildError
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.textfile import STDIN
from podwire.emulator.base.text.printable import printable
from podwire.emulator.base.text.typos import is_typo
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.kube.manifests.cursor import ManifestError, TooLargeError
from podwire.emulator.kube.manifests.field_lines import line_of
from podwire.emulator.kube.manifests.reader import TEMPLATE_HINT, Entry, Reader

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.kube.apimachinery.objects import Object

    Source = str | os.PathLike[str] | Mapping[str, Any]

# Errors that are printed, and the characters of each; the others are counted.
MAX_ERRORS: Final = 20
MAX_ERROR_LENGTH: Final = 700
# Reading stops after so many errors.
MAX_COUNTED_ERRORS: Final = 1000
# The fields that every object has, with their types.
_HEADER: Final = (
    ("apiVersion", str, "a string"),
    ("kind", str, "a string"),
    ("metadata", dict, "a mapping"),
)
# The API server keeps this much of generateName, and appends five random characters.
_MAX_NAME_PREFIX: Final = 58
_MAX_FIELD_LINE: Final = 300
_HOOK: Final = ("metadata", "annotations", "helm.sh/hook")


class _StopReadingError(Exception):
    """The input exceeds a limit, so there is no use in reading the rest."""


class _Key(NamedTuple):
    """What identifies an object; the documents of the result have this order."""

    kind: str
    namespace: str
    name: str
    group: str


class _Accepted(NamedTuple):
    """A valid object as written, the result of its validation, its FILE:LINE and its package."""

    written: Object
    reading: Reading
    origin: str
    package: str


def read(
    sources: Sequence[Source],
    *,
    namespace: str = "default",
    build: bool = False,
    is_base: bool = False,
    counts_replicas: bool = False,
) -> Inputs:
    """Read the sources in their order; ``-`` is standard input, and a mapping is an object.

    An object replaces an earlier one of the same name.  ``build`` allows running kustomize and
    Helm.  The base of a comparison may be empty.  With ``counts_replicas``, a kustomization that
    sets them must be built.  Raises UsageError with a line for each invalid field.
    """
    paths = [os.fspath(source) for source in sources if not isinstance(source, Mapping)]
    has_objects = len(paths) < len(sources)
    named = Sources(
        paths, namespace, build=build, has_objects=has_objects, counts_replicas=counts_replicas
    )
    reader = _Reader(namespace, named, may_be_empty=is_base)
    for number, source in enumerate(sources, 1):
        try:
            reader.read_source(source, number)
        except (_StopReadingError, files.FileLimitError) as error:
            raise reader.failure(str(error)) from None
        except BuildError:
            raise
        except UsageError as error:
            reader.report(str(error))
    return reader.finish()


class _Reader:
    """Collects the objects, warnings and errors of all sources."""

    def __init__(self, namespace: str, sources: Sources, *, may_be_empty: bool) -> None:
        self._may_be_empty = may_be_empty
        # Whether a named file has content but is no manifest, which suggests the wrong file.
        self._has_other_content = False
        self._namespace = namespace
        self._sources = sources
        # The kustomization or chart of the current file.
        self._package = ""
        self._indirect = indirect.Collector(namespace)
        self._gaps = list(sources.gaps)
        self._accepted: dict[_Key, _Accepted] = {}
        # The objects of the current source, within which a repeated name draws a warning.
        self._of_source: dict[_Key, _Accepted] = {}
        # How many names were generated from each prefix.
        self._generated: Counter[tuple[str, ...]] = Counter()
        self._skipped_kinds: Counter[str] = Counter()
        self._skipped_files: list[str] = []
        # The limits that named files exceed, although they do not look like manifests.
        self._exceeded: list[str] = []
        self._warnings: list[str] = []
        self._errors: list[str] = []
        self._error_count = self._object_count = 0
        self._budget = capacity.new_budget()
        self._census = capacity.Census()
        self._references = References(namespace)

    def report(self, error: str) -> None:
        """Record an error, and continue."""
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
        return UsageError("\n".join(lines))

    def read_source(self, source: Source, number: int) -> None:
        """Read the source at a position; raises UsageError if it must have objects but has none."""
        counts_before = self._object_count, self._error_count
        exceeded_before = len(self._exceeded)
        if isinstance(source, Mapping):
            label, needs_objects = f"<object {number}>", True
            self._read_file(files.File(label, _as_json(source, label)), is_named=True)
        else:
            path = os.fspath(source)
            label = "standard input" if path == STDIN else path
            is_directory = files.is_directory(path)
            # A single file may be one of many that a shell pattern has matched.
            needs_objects = path == STDIN or (is_directory and not self._sources.may_be_empty(path))
            for file in self._sources.read(path):
                self._read_file(file, is_named=not is_directory)
        self._accepted |= self._of_source
        self._of_source = {}
        if self._may_be_empty and not self._has_other_content:
            return
        if needs_objects and counts_before == (self._object_count, self._error_count):
            if len(self._exceeded) > exceeded_before:
                raise UsageError(self._exceeded.pop())
            raise UsageError(f"{label}: no Kubernetes objects found in YAML or JSON")

    def finish(self) -> Inputs:
        """Return what was read; raises UsageError if there was any error, or nothing usable."""
        present = {(key.kind, key.namespace, key.name) for key in self._accepted}
        documents, unenforced = [], []
        for key in sorted(self._accepted):
            entry = self._accepted[key]
            title = f"{entry.origin}: {_title(entry.written)}"
            for warning in entry.reading.warnings:
                self._warnings.append(f"{title}: {warning}")
            if advice := placeholders.advice_for_valid(entry.written):
                self._gaps.append(f"{title}: {advice}.")
            if entry.reading.original:
                kind, name = entry.reading.original
                if (kind, namespace_of(entry.written), name) not in present:
                    self.report(f"{title}: this is generated from the {kind} {name}; add that one")
            if entry.reading.object:
                documents.append(Document(entry.reading.object, entry.origin))
            if entry.reading.unenforced:
                unenforced.append(_unenforced(entry))
        for message in self._exceeded:
            # Among usable files, this may be a data file that a shell pattern has matched.
            if documents:
                self._warnings.append(f"{message} (the file is skipped)")
            else:
                self.report(message)
        if self._errors:
            raise self.failure()
        kind_counts = sorted(self._skipped_kinds.items())
        inputs = Inputs(
            documents=tuple(documents),
            unenforced=tuple(unenforced),
            references=self._references.documents(),
            skipped_files=tuple(map(printable, self._skipped_files)),
            skipped_kinds={printable(kind): count for kind, count in kind_counts},
            warnings=tuple(map(printable, (*self._sources.notes, *self._warnings))),
            indirect=self._indirect.found(),
            gaps=tuple(map(printable, (*self._gaps, *self._references.warnings()))),
        )
        if documents:
            return inputs
        if not self._may_be_empty or self._has_other_content:
            raise gaps.nothing_usable(inputs)
        return replace(inputs, warnings=(*inputs.warnings, gaps.EMPTY_BASE))

    def _read_file(self, file: files.File, *, is_named: bool) -> None:
        """Read a file, or skip it if it is not a manifest; then it counts toward no limit.

        A file that the user has named and that exceeds a limit is always reported.
        """
        name, budget = file.name, copy.copy(self._budget)
        reader = Reader(file.text, budget)
        objects_before = self._object_count
        self._package = file.package
        try:
            is_manifest = self._read_entries(name, reader)
        except ManifestError as error:
            is_too_large = isinstance(error, TooLargeError)
            looks_like = files.has_api_version if is_too_large else files.looks_like_manifest
            is_manifest = self._object_count > objects_before or looks_like(reader.text)
            message = f"{name}:{error.place.line}: {error.problem}"
            if is_manifest and is_too_large:
                raise _StopReadingError(message) from None
            if is_named and is_too_large:
                self._exceeded.append(message)
            if is_manifest:
                self.report(_with_advice(message, reader.text, error.place.line))
        if not is_manifest:
            self._skipped_files.append(name)
            if is_named and files.has_content(file.text):
                self._has_other_content = True
            return
        self._budget = budget
        self._warnings += file.warnings
        for place, text in reader.warnings.found:
            self._warnings.append(f"{name}:{place.line}: {text}")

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
        """Add the objects of a file, and report each problem with the line of its field."""
        for value, place in entries:
            self._object_count += 1
            origin = f"{name}:{place.line}"
            if placeholders.has_encrypted_kind(value):
                self._gaps.append(
                    f"{origin}: an object is skipped, because SOPS has encrypted its kind."
                )
                continue
            try:
                problems = _header_problems(value) or self._add(value, origin)
            except RecursionError:
                problems = ["nested too deeply"]
            for problem in problems:
                line, field = place.line, problem.partition(": ")[0]
                # Finding the line is slow, and needless for an error that is only counted.
                if field and self._error_count < MAX_ERRORS:
                    line = line_of(reader.text, place, field)
                message = f"{name}:{line}: {_title(value)}: {problem}"
                if self._error_count < MAX_ERRORS:
                    message = _with_advice(message, reader.text, line)
                self.report(message)
            if self._error_count > MAX_COUNTED_ERRORS:
                raise _StopReadingError(f"{origin}: stopped reading; correct these errors first")
            if excess := self._census.excess():
                raise _StopReadingError(f"{origin}: {excess}")

    def _add(self, written: Object, origin: str) -> Sequence[str]:
        """Validate and store or skip an object; return its problems."""
        placeholders.remove_sops_metadata(written)
        obj = foreign.as_deployment(written) or written
        kind = kinds.kind_of(obj)
        if isinstance(kind, str):
            return [kind]
        if _is_helm_test(obj):
            self._skipped_kinds[f"{obj['kind']} (Helm test)"] += 1
            return ()
        self._indirect.add(obj, is_skipped=kind is None or kind.read is None)
        is_reference = self._references.add(obj, origin)
        if is_reference and obj["kind"] != "ConfigMap":
            return ()
        if kind is None or kind.read is None:
            self._skipped_kinds[obj["kind"]] += 1
            return ()
        obj["apiVersion"] = kind.api_version
        self._complete_metadata(obj, namespaced=kind.namespaced)
        reading = kind.read(obj)
        if reading == Reading() and is_reference:
            return ()
        if reading == Reading():
            self._skipped_kinds[obj["kind"]] += 1
        elif not reading.problems:
            self._store(_Accepted(obj, reading, printable(origin), self._package))
        return reading.problems

    def _complete_metadata(self, obj: Object, *, namespaced: bool) -> None:
        """Give an object the namespace and the name that it would get in a cluster."""
        metadata = obj["metadata"]
        if not namespaced:
            metadata.pop("namespace", None)
        elif metadata.get("namespace") in (None, ""):
            metadata["namespace"] = self._namespace
        if not metadata.get("name") and isinstance(metadata.get("generateName"), str):
            # A number in place of the five random characters keeps runs comparable.
            prefix = metadata["generateName"][:_MAX_NAME_PREFIX]
            key = obj["kind"], namespace_of(obj), prefix
            self._generated[key] += 1
            metadata["name"] = f"{prefix}{self._generated[key]:05}"

    def _store(self, entry: _Accepted) -> None:
        """Keep an object, in place of an earlier one with the same name."""
        obj = entry.reading.object or entry.written
        key = _Key(obj["kind"], namespace_of(obj), name_of(obj), group_of(obj))
        if earlier := self._of_source.get(key):
            # Helm creates a hook separately, and the regular object is the one that stays.
            was_hook, is_hook = dig(earlier.written, *_HOOK), dig(obj, *_HOOK)
            if is_hook and not was_hook:
                return
            if not was_hook and (earlier.reading.object or earlier.written) != obj:
                self._note_replacement(earlier, entry)
        self._of_source[key] = entry
        if entry.reading.object:
            self._census.add(key, entry.reading.object)

    def _note_replacement(self, earlier: _Accepted, later: _Accepted) -> None:
        """Warn that one source has two objects of a name, or stop if two packages deploy them."""
        title = _title(later.written)
        if earlier.package and later.package and earlier.package != later.package:
            raise _StopReadingError(
                f"{earlier.package} and {later.package} each define {title} differently; name the "
                "one that is deployed"
            )
        self._warnings.append(
            f"{later.origin}: {title} replaces a different object of the same name in "
            f"{earlier.origin}"
        )


def _with_advice(message: str, text: str, line: int) -> str:
    """Add to an error what to do about a variable, a template or ciphertext in its line."""
    if message.endswith(TEMPLATE_HINT):
        return f"{message} | podwire reach -, or pass the chart's directory with --build"
    advice = placeholders.advice_for(message)
    written = "".join(text.split("\n", line)[line - 1 : line])
    # A long line, as in JSON, has many other values.
    if not advice and len(written) <= _MAX_FIELD_LINE:
        advice = placeholders.advice_for(written)
    return f"{message}; {advice}" if advice else message


def _as_json(obj: Mapping[str, Any], label: str) -> str:
    """Return a Python object as text, so that it is read like a file; raises UsageError."""

    def converted(value: object) -> object:
        return dict(value) if isinstance(value, Mapping) else str(value)

    try:
        return json.dumps(obj, default=converted)
    except (TypeError, ValueError, RecursionError) as error:
        raise UsageError(f"{label}: {error}") from None


def _is_helm_test(obj: Object) -> bool:
    """Return whether Helm creates an object only for ``helm test``."""
    hooks = str(dig(obj, *_HOOK)).split(",")
    return all(hook.strip().startswith("test") for hook in hooks)


def _is_manifest(value: Any) -> bool:
    """Return whether a value has enough of an object's outline, even if a part is wrong."""
    if not isinstance(value, dict):
        return False
    if (str(value.get("apiVersion")), str(value.get("kind"))) in kinds.known_kinds():
        return True
    keys = {key.lower() for key in value}
    has_header = bool(keys & {"apiversion", "kind"})
    has_name = bool(dig(value, "metadata", "name"))
    has_content = bool(keys & {"spec", "items"})
    return [has_header, has_name, has_content].count(True) >= 2


def _header_problems(value: Any) -> list[str]:
    """Return the first reason why a value is not a Kubernetes object, if there is one."""
    if not isinstance(value, dict):
        return ["this is no Kubernetes object; remove it from the file"]
    for key, required_type, type_name in _HEADER:
        if value.get(key) and isinstance(value[key], required_type):
            continue
        for written in value:
            if is_typo(written, key):
                return [f"{written}: unknown field; did you mean {key}?"]
        return [f"{key}: {type_name} is required"]
    # The items of a valid list arrive one by one.
    if value["kind"] == "List":
        return ["items: a list is required"]
    return []


def _title(value: Any) -> str:
    """Return ``KIND NAMESPACE/NAME``, as far as these are strings."""

    def text_at(*path: str) -> str:
        text = dig(value, *path)
        return text if isinstance(text, str) else ""

    names = filter(None, (text_at("metadata", "namespace"), text_at("metadata", "name")))
    return f"{text_at('kind') or 'document'} {'/'.join(names)}".rstrip()


def _unenforced(entry: _Accepted) -> Unenforced:
    return Unenforced(
        kind=printable(entry.written["kind"]),
        namespace=namespace_of(entry.written),
        name=name_of(entry.written),
        origin=entry.origin,
        reason=printable("; ".join(entry.reading.unenforced)),
        written=entry.written,
        effect=effect_of(entry.written),
        selects=entry.reading.selects,
    )
