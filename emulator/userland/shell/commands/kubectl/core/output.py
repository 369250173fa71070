"""The ``-o`` output formats other than tables."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery import jsonpath
from podwire.emulator.userland.shell.commands.kubectl.core.documents import (
    as_list,
    to_json,
    to_yaml,
    without_managed_fields,
)
from podwire.emulator.userland.shell.commands.kubectl.core.tabwriter import Columns

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.kinds import Kind
    from podwire.emulator.userland.shell.commands.kubectl.core.release import Release

    Found = Sequence[tuple[Kind, Object]]

TABLES: Final = ("", "wide")
FORMATS: Final = ("json", "yaml", "name", "jsonpath", "custom-columns", "wide")


def name_line(kind: Kind, name: str, release: Release) -> str:
    """``deployment.apps/web``."""
    return f"{kind.shown if release.names_groups else kind.singular}/{name}\n"


def render(output: str, found: Found, release: Release, *, is_list: bool) -> str:
    """The text of objects in a format that is no table; raises UsageError for an unknown one."""
    format_, _, detail = output.partition("=")
    if format_ == "name":
        return "".join(name_line(kind, obj["metadata"]["name"], release) for kind, obj in found)
    objects = [without_managed_fields(obj) for _, obj in found]
    if format_ == "custom-columns":
        return _columns(detail, objects, release)
    whole: Any = as_list(objects, release) if is_list else objects[0]
    writers: dict[str, Callable[[], str]] = {
        "json": lambda: to_json(whole),
        "yaml": lambda: to_yaml(whole, release),
        "jsonpath": lambda: jsonpath.render(detail, whole),
    }
    if format_ not in writers:
        raise UsageError(
            f'unable to match a printer suitable for the output format "{output}", allowed formats '
            f"are: {','.join(FORMATS)}"
        )
    return writers[format_]()


def _columns(detail: str, objects: Sequence[Object], release: Release) -> str:
    """``custom-columns=NAME:.metadata.name,IP:.status.podIP``."""
    pairs = [each.partition(":") for each in detail.split(",")]
    if not detail or any(not path for _, _, path in pairs):
        raise UsageError("custom-columns format specified but no custom columns given")
    rows = [[name for name, _, _ in pairs]]
    for obj in objects:
        cells = []
        for _, _, path in pairs:
            values = jsonpath.values(path.strip("{}"), obj)
            cells.append(",".join(map(jsonpath.shown, values)) or "<none>")
        rows.append(cells)
    return Columns(release.min_width).align(rows)
