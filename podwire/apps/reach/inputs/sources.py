"""Turns the paths that the user has named into the texts of what they deploy.

A kustomization or a chart deploys something other than its files.  It is built if the user has
asked for that, and otherwise rejected, unless building it would change no connection.
"""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from podwire.apps.reach.inputs import files, kustomizations, packages, tools
from podwire.apps.reach.inputs.charts import Chart
from podwire.apps.reach.inputs.packages import Layout, is_within, path_of, territory_of
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.textfile import STDIN
from podwire.emulator.base.text.printable import printable
from podwire.emulator.kube.apimachinery.release import VERSION

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.apps.reach.inputs.packages import Package


class _Source(NamedTuple):
    """The files of one named path, and its packages."""

    is_directory: bool
    paths: list[Path]
    layout: Layout


class Sources:
    """The named paths of one input, which are examined together: one may include another."""

    def __init__(
        self,
        names: Sequence[str],
        namespace: str,
        *,
        build: bool,
        has_objects: bool,
        counts_replicas: bool,
    ) -> None:
        """Raises UsageError if the paths are ambiguous, or need to be built without ``build``.

        ``has_objects`` is true if the input also has objects that were passed as mappings.
        """
        self._is_complete = not has_objects and STDIN not in names
        self._counts_replicas = counts_replicas
        self._namespace = namespace
        # How each package was built.
        self.notes: list[str] = []
        # What was left out of kustomizations that are not built.
        self.gaps: list[str] = []
        self._sources: dict[str, _Source] = {}
        for name in names:
            if name not in (STDIN, ""):
                self._sources[name] = _examine(name)
        self._covered = self._covered_sources()
        # The package that lists each file, by the file's real path.
        self._listed_by: dict[Path, Package] = {}
        self._is_built = False
        if difference := self._first_difference(is_exact=build):
            if not build:
                raise _advice(*difference, namespace)
            self._is_built = True

    def _covered_sources(self) -> set[str]:
        """Return the names that are part of a package with another name, as after ``DIR/*``."""
        around_named_files: set[Path] = set()
        included: set[Path] = set()
        for source in self._sources.values():
            if not source.is_directory:
                around_named_files |= source.layout.territory
            for package in source.layout.deployed:
                if not isinstance(package, Chart):
                    included.update(list(kustomizations.with_included(package))[1:])
        covered = set()
        for name, source in self._sources.items():
            is_package_file = not source.is_directory and source.layout.territory
            if not is_package_file and is_within(Path(name), around_named_files):
                covered.add(name)
            if files.real(Path(name)) in included:
                covered.add(name)
        return covered

    def _first_difference(self, *, is_exact: bool) -> tuple[Package, str] | None:
        """Return a package that deploys something other than the files, with the reason."""
        deployed: list[Package] = []
        territory: set[Path] = set()
        for name, source in self._sources.items():
            territory |= source.layout.territory
            if name not in self._covered:
                deployed += source.layout.deployed
        if not deployed:
            return None
        from podwire.apps.reach.inputs import unbuilt

        read: dict[Path, Path] = {}
        for source in self._sources.values():
            for path in source.paths:
                if files.is_read(path, is_named=not source.is_directory):
                    read[files.real(path)] = path
        tolerance = unbuilt.Tolerance(
            read, is_complete=self._is_complete, counts_replicas=self._counts_replicas
        )

        def changes_of(kustomization: kustomizations.Kustomization) -> list[str]:
            return kustomization.changes if is_exact else tolerance.changes_of(kustomization)

        for package in deployed:
            if reason := unbuilt.difference(package, read, self._namespace, changes_of):
                return package, reason
            self._listed_by |= dict.fromkeys(unbuilt.listed_files(package), package)
        for real_path, path in read.items():
            if real_path in self._listed_by or not is_within(path, territory):
                continue
            if unbuilt.affects_report(files.read_file(path, is_named=True)):
                around = [each for each in deployed if is_within(path, territory_of(path_of(each)))]
                return (around or deployed)[0], f"it does not include {path}"
        self.gaps = tolerance.warnings
        return None

    def read(self, name: str) -> Iterator[files.File]:
        """Yield the texts of a named path; raises UsageError."""
        source = self._sources.get(name)
        if source is None:
            yield (
                files.read_standard_input()
                if name == STDIN
                else files.read_file(name, is_named=True)
            )
            return
        if self._is_built and name in self._covered:
            self.notes.append(
                f"{name} is read only through the kustomization or chart that has it."
            )
            return
        territory = source.layout.territory if self._is_built else set()
        for path in source.paths:
            if is_within(path, territory):
                continue
            as_written = path if source.is_directory else name
            file = files.read_file(as_written, is_named=not source.is_directory)
            if self._listed_by and (package := self._listed_by.get(files.real(path))):
                file = file._replace(package=str(path_of(package)))
            yield file
        if self._is_built:
            yield from map(self._build, source.layout.deployed)

    def may_be_empty(self, name: str) -> bool:
        """Return whether the objects of a named directory may be read under another name."""
        if self._is_built:
            return name in self._covered
        return bool(self._sources[name].layout.deployed)

    def _build(self, package: Package) -> files.File:
        path = path_of(package)
        if isinstance(package, Chart):
            built = tools.helm(path, package.release, self._namespace)
            note = (
                f"{path} was rendered with {built.tool} as the release {package.release} in the "
                f"namespace {self._namespace}, with the chart's default values, for "
                f"Kubernetes {VERSION}."
            )
        elif package.is_component and package.changes:
            raise _unusable_component(path)
        else:
            built = tools.kustomize(path)
            note = f"{path} was built with {built.tool}."
        self.notes.append(note)
        return files.decode(built.output, f"<{built.tool} {path}>")._replace(package=str(path))


def _examine(name: str) -> _Source:
    try:
        is_directory = files.is_directory(name)
        paths = files.walk(Path(name)) if is_directory else [Path(name)]
        return _Source(is_directory, paths, packages.layout_of(Path(name), paths))
    except OSError as error:
        raise UsageError(printable(f"{error.filename or name}: {error.strerror}")) from None
    except UsageError as error:
        raise UsageError(printable(str(error))) from None


def _advice(package: Package, reason: str, namespace: str) -> UsageError:
    """Return the error for a package that is not built, with a command that is safe to paste."""
    path = path_of(package)
    # Without the dot, a tool could take the path for an option, a URL or a repository.
    argument = str(path) if path.is_absolute() or path.parts[:1] in ((), ("..",)) else f"./{path}"
    if isinstance(package, Chart):
        problem = f"{path}: this Helm chart must be rendered first: {reason}"
        command = ["helm", "template", package.release, argument, f"--namespace={namespace}"]
    elif package.is_component and package.changes:
        return _unusable_component(path)
    else:
        problem = f"{path}: this kustomization must be built first: {reason}"
        command = ["kubectl", "kustomize", argument]
    lines = (
        problem,
        "Add --build (in Python, build=True), or pass the output of this command instead:",
        f"  {shlex.join(command)}",
    )
    return UsageError("\n".join(map(printable, lines)))


def _unusable_component(path: Path) -> UsageError:
    return UsageError(
        f"{printable(str(path))}: a kustomize Component changes the objects of another "
        "kustomization; name the one that includes it, and add --build"
    )
