"""Decides whether the files of a package, read as they are, give the objects that it deploys.

They do if the package lists exactly the manifests that are read, and changes none of them.
``Tolerance`` also accepts changes that affect no connection.
"""

from __future__ import annotations

from functools import cached_property
from typing import TYPE_CHECKING, Final

from podwire.apps.reach.inputs import (
    capacity,
    files,
    foreign,
    harmless,
    indirect,
    kinds,
    kustomizations,
)
from podwire.apps.reach.inputs.charts import Chart
from podwire.emulator.base.text.phrases import listed
from podwire.emulator.kube.manifests.cursor import ManifestError
from podwire.emulator.kube.manifests.reader import Reader

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterator
    from pathlib import Path

    from podwire.apps.reach.inputs.kustomizations import Kustomization
    from podwire.apps.reach.inputs.packages import Package
    from podwire.emulator.kube.apimachinery.objects import Object

# The fields of a kustomization that a message names.
MAX_NAMED: Final = 4


def listed_files(package: Package) -> set[Path]:
    """Return the real paths of the files from which a package takes its objects."""
    if isinstance(package, Chart):
        return set(map(files.real, package.templates()))
    paths = set()
    included = kustomizations.with_included(package)
    for kustomization in included.values():
        for entry in kustomization.entries:
            paths.add(files.real(kustomization.directory / entry))
    return paths - included.keys()


class Tolerance:
    """Leaves out the fields of kustomizations that change no connection, with a warning."""

    def __init__(self, read: Collection[Path], *, is_complete: bool, counts_replicas: bool) -> None:
        """``read`` has the real paths of the files; if ``is_complete``, they are all the input."""
        self.warnings: list[str] = []
        self._read = read
        self._is_complete = is_complete
        self._counts_replicas = counts_replicas

    def changes_of(self, kustomization: Kustomization) -> list[str]:
        """Return the fields that may change a connection, each with the responsible keys."""
        if not kustomization.changes:
            return []
        context = self._context(kustomization)
        remaining = []
        for field in kustomization.changes:
            is_patch = field in harmless.PATCH_FIELDS
            value = kustomization.patches(field) if is_patch else kustomization.fields.get(field)
            if keys := harmless.obstacles(field, value, context):
                named = listed((repr(key) for key in keys if key), MAX_NAMED)
                remaining.append(f"{field} for {named}" if named else field)
        self.warnings.append(
            f"{kustomization.file} is read without its {listed(kustomization.changes, MAX_NAMED)}, "
            "so findings can differ. Add --build (in Python, build=True) to apply everything."
        )
        return remaining

    def _context(self, kustomization: Kustomization) -> harmless.Context:
        objects, includes_all = None, False
        # Only labels need the objects, for which all files are parsed once more.
        if self._is_complete and {"labels", "commonLabels"} & {*kustomization.changes}:
            objects = [obj for of_file in self._objects.values() for obj in of_file]
            includes_all = self._objects.keys() <= listed_files(kustomization)
        return harmless.Context(objects, includes_all, self._counts_replicas)

    @cached_property
    def _objects(self) -> dict[Path, list[Object]]:
        """The objects of each file that has any."""
        found = {}
        for path in self._read:
            try:
                if objects := list(_relevant_objects(files.read_file(path, is_named=True))):
                    found[path] = objects
            except ManifestError:
                continue  # The error is reported when the file is read.
        return found


def difference(
    package: Package,
    read: Collection[Path],
    namespace: str,
    changes_of: Callable[[Kustomization], list[str]],
) -> str:
    """Return why a package must be built, or "".

    ``read`` has the real paths of the files that are read without building, and ``namespace`` is
    that of the objects without one.  ``changes_of`` returns the fields that need a build.
    """
    if isinstance(package, Chart):
        return _chart_difference(package, read)
    included = kustomizations.with_included(package)
    for kustomization in included.values():
        if changes := changes_of(kustomization):
            return f"{kustomization.file} has {listed(changes, MAX_NAMED)}"
        for entry in kustomization.entries:
            path = files.real(kustomization.directory / entry)
            if path not in read and path not in included:
                return f"{kustomization.file} includes {entry}, which is not among the files read"
    for kustomization in included.values():
        if _changes_namespace(kustomization, namespace):
            return f"{kustomization.file} sets the namespace"
    return ""


def _chart_difference(chart: Chart, read: Collection[Path]) -> str:
    if not chart.path.is_dir():
        return "it is an archive"
    for path in chart.templates():
        if files.real(path) not in read or "{{" in files.read_file(path, is_named=True).text:
            return f"{path} is a template"
    return "it includes other charts" if chart.has_dependencies else ""


def _changes_namespace(kustomization: Kustomization, default: str) -> bool:
    namespace = kustomization.fields.get("namespace")
    if not namespace:
        return False
    for path in listed_files(kustomization):
        try:
            for obj in _relevant_objects(files.read_file(path, is_named=True)):
                if not kustomizations.is_in_namespace(obj, str(namespace), default):
                    return True
        except ManifestError:
            continue  # The error is reported when the file is read.
    return False


def affects_report(file: files.File) -> bool:
    """Return whether it makes a difference if a file is read."""
    try:
        return any(_relevant_objects(file))
    except ManifestError:
        return files.looks_like_manifest(file.text)


def _relevant_objects(file: files.File) -> Iterator[Object]:
    """Yield the objects of a file that are not simply skipped; raises ManifestError."""
    for value, _ in Reader(file.text, capacity.new_budget()).entries():
        if not isinstance(value, dict) or not isinstance(value.get("metadata"), dict):
            continue
        if not isinstance(value.get("apiVersion"), str) or not isinstance(value.get("kind"), str):
            continue
        if _is_relevant(value):
            yield value


def _is_relevant(obj: Object) -> bool:
    # A directory often has an example of a Secret, which affects no connection.
    if obj["kind"] == "Secret":
        return False
    if obj["kind"].endswith(("Ingress", "Route")) or indirect.creates_workloads(obj):
        return True
    kind = kinds.kind_of(foreign.as_deployment(obj) or obj)
    return isinstance(kind, str) or (kind is not None and kind.read is not None)
