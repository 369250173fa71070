"""The ``-o`` output formats other than tables."""

from __future__ import annotations

import base64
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
FORMATS: Final = (
    *("custom-columns", "go-template", "go-template-file", "json", "jsonpath", "jsonpath-as-json"),
    *("jsonpath-file", "name", "template", "templatefile", "wide", "yaml"),
)


def name_line(kind: Kind, name: str, release: Release) -> str:
    """``deployment.apps/web``."""
    return f"{kind.shown if release.names_groups else kind.singular}/{name}\n"


def check_format(output: str) -> None:
    """Raise UsageError for an unknown format."""
    if output and output.partition("=")[0] not in FORMATS:
        raise UsageError(
            f'unable to match a printer suitable for the output format "{output}", allowed formats '
            f"are: {','.join(FORMATS)}"
        )


def render(
    output: str, found: Found, release: Release, *, is_list: bool, managed_fields: bool = False
) -> str:
    """Return the text of objects in a format that is no table; raise UsageError."""
    format_, _, detail = output.partition("=")
    if format_ == "name":
        return "".join(name_line(kind, obj["metadata"]["name"], release) for kind, obj in found)
    objects = [obj if managed_fields else without_managed_fields(obj) for _, obj in found]
    if format_ == "custom-columns":
        return _columns(detail, objects, release)
    return render_document(output, as_list(objects, release) if is_list else objects[0], release)


def render_document(output: str, document: Any, release: Release) -> str:
    """Return a document as JSON or YAML, or through a template; raise UsageError."""
    check_format(output)
    format_, _, template = output.partition("=")
    match format_:
        case "json":
            return to_json(document)
        case "yaml":
            return to_yaml(document, release)
        case "jsonpath":
            return jsonpath.render(template, document)
        case "jsonpath-as-json":
            return to_json(jsonpath.values(template.strip().strip("{}"), document))
        case "go-template":
            return _go_template(template, document)
    raise UsageError(f'the output format "{format_}" is not available for this command')


def _go_template(template: str, document: Any) -> str:
    from podwire.emulator.base.go.templates import execution, syntax

    functions: dict[str, Callable[..., Any]] = {"base64decode": _base64decode, "exists": _exists}
    try:
        return execution.render(
            template, document, name="output", functions=functions, allows_missing_keys=True
        )
    except syntax.TemplateSyntaxError as error:
        raise UsageError(f"error parsing template {template}, {error}") from None
    except UsageError as error:
        raise UsageError(f'error executing template "{template}": {error}') from None


def _base64decode(text: Any) -> str:
    if not isinstance(text, str):
        raise ValueError("invalid value; expected string")
    return base64.b64decode(text, validate=True).decode("utf-8", "replace")


def _exists(value: Any, *keys: Any) -> bool:
    for key in keys:
        if not isinstance(value, dict | list):
            return False
        if key not in (value if isinstance(value, dict) else range(len(value))):
            return False
        value = value[key]
    return True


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
