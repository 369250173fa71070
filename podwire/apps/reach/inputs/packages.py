"""Finds the kustomizations and charts of an input that are deployed; both are packages here.

A package at the top of a directory is the only one: it decides what the files below it mean.
Otherwise, each package that no other includes is deployed, together with the files that belong to
no package.  That is ambiguous if two of them are overlays of one base, or one lies within another.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.apps.reach.inputs import charts, files, kustomizations
from podwire.apps.reach.inputs.charts import Chart
from podwire.apps.reach.inputs.kustomizations import Kustomization
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.text.phrases import listed

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence
    from pathlib import Path

Package = Kustomization | Chart
# The packages that an error names.
MAX_NAMED: Final = 5


class Layout(NamedTuple):
    """The packages of an input that are deployed, and the paths of all of its packages."""

    deployed: list[Package]
    territory: set[Path]


def path_of(package: Package) -> Path:
    """Return what the tool is given: a directory, or a chart's archive."""
    return package.path if isinstance(package, Chart) else package.directory


def is_within(path: Path, territory: Collection[Path]) -> bool:
    """Return whether a path is one of a territory's paths, or lies below one."""
    if not territory:
        return False
    for spelling in territory_of(path):
        if spelling in territory or any(parent in territory for parent in spelling.parents):
            return True
    return False


def territory_of(path: Path) -> set[Path]:
    """Return an absolute path with and without links; a link belongs to the directory it is in."""
    return {files.shortened(path.absolute()), files.real(path)}


def layout_of(source: Path, paths: Sequence[Path]) -> Layout:
    """Return the layout of an input with these files; raises UsageError if it is ambiguous."""
    found: list[Package] = []
    chart_paths: set[Path] = set()
    for path in paths:
        if chart := charts.load(path):
            found.append(chart)
            chart_paths.add(files.real(chart.path))
    for path in paths:
        if path.name not in kustomizations.FILE_NAMES:
            continue
        # A chart can have a template of this name.
        if is_within(files.real(path.parent).parent, chart_paths):
            continue
        if kustomization := kustomizations.load(path):
            found.append(kustomization)
    territory: set[Path] = set()
    for package in found:
        territory |= territory_of(path_of(package))

    at_top = [package for package in found if path_of(package) == source]
    if len(at_top) > 1:
        names = listed(map(_file_name, at_top))
        raise UsageError(f"{source}: has {names}; name the file that is deployed, and add --build")
    if at_top:
        return Layout(at_top, territory)
    overlays = _outermost([each for each in found if isinstance(each, Kustomization)], source)
    releases = _releases([each for each in found if isinstance(each, Chart)])
    deployed: list[Package] = [*overlays, *releases]
    _reject_nested(deployed, source)
    return Layout(deployed, territory)


def _file_name(package: Package) -> str:
    return charts.FILE_NAME if isinstance(package, Chart) else package.file.name


def _outermost(found: Sequence[Kustomization], source: Path) -> list[Kustomization]:
    """Return the kustomizations that no other includes; raises UsageError if they share a base."""
    # A component that nothing includes is switched off, unless there is nothing else.
    candidates = [each for each in found if not each.is_component] or found
    bases_of: dict[Path, dict[Path, Kustomization]] = {}
    included: set[Path] = set()
    for candidate in candidates:
        bases = kustomizations.with_included(candidate)
        del bases[files.real(candidate.directory)]
        bases_of[candidate.file] = bases
        included.update(bases)
    outermost = [each for each in candidates if files.real(each.directory) not in included]
    if candidates and not outermost:
        raise UsageError(f"{source}: its kustomizations include each other in a cycle")

    overlays_of: dict[Path, list[Path]] = {}
    for overlay in outermost:
        for directory, base in bases_of[overlay.file].items():
            if not base.is_component:
                overlays_of.setdefault(directory, []).append(overlay.directory)
    for overlays in overlays_of.values():
        if len(overlays) > 1:
            raise UsageError(
                f"{source}: {listed(overlays, MAX_NAMED)} are overlays of the same base; name the "
                "one that is deployed, and add --build"
            )
    return outermost


def _releases(found: Sequence[Chart]) -> list[Chart]:
    """Return the charts that are not part of another chart."""
    chart_paths = {files.real(chart.path) for chart in found}
    dependencies: set[Path] = set()
    for chart in found:
        dependencies.update(chart.local_dependencies)
    releases = []
    for chart in found:
        path = files.real(chart.path)
        is_subchart = path in dependencies or is_within(path.parent, chart_paths)
        if not is_subchart and not chart.is_library:
            releases.append(chart)
    return releases


def _reject_nested(deployed: Sequence[Package], source: Path) -> None:
    """Raise UsageError if a package lies in another that does not include it."""
    by_path = {files.real(path_of(package)): package for package in deployed}
    for package in deployed:
        path = files.real(path_of(package))
        for directory in (path, *path.parents):
            outer = by_path.get(directory, package)
            if outer is not package:
                raise UsageError(
                    f"{source}: {path_of(outer)} does not include {path_of(package)}, which lies "
                    "within it; name each kustomization or chart that is deployed, and add --build"
                )
