"""Generates edits of a cluster file from its schema, and sorts them by the restart's decision."""

from __future__ import annotations

import functools
import json
from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.restart_decision import decide, values_of
from podwire.cluster.spec.schema import cluster_schema
from podwire.cluster.spec.stored_settings import settings_of_objects, settings_under_supervisor
from podwire.emulator.base.errors import UsageError
from tests.support.cluster.every_field import (
    DUAL_FILE,
    GRAPH_FILE,
    NETWORKS,
    ROUTED_FILE,
    SECOND_FILE,
    SHARED_FILE,
    File,
    cluster_file,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.cluster.spec.restart_decision import Decision

LAUNCHES = {"up": settings_under_supervisor, "separate": settings_of_objects}
# They name the file or its cluster, and configure nothing.
NAMES = ("apiVersion", "kind", "name")

# By the group of their checks in ``field_checks.py``.
FILES = {network: cluster_file(network) for network in NETWORKS} | {
    "second": SECOND_FILE,
    "shared": SHARED_FILE,
    "graph": GRAPH_FILE,
    "dual": DUAL_FILE,
    "routed": ROUTED_FILE,
}


class Edits(NamedTuple):
    """A restart turns ``before`` into a file by the ``applied`` fields.

    ``refused`` has that file without each other field.
    """

    before: File
    applied: list[str]
    refused: dict[str, File]


def fields_of(schema: dict[str, Any], path: str = "") -> Iterator[tuple[str, Any]]:
    """Yield the path and schema of each field that has no fields itself."""
    if "properties" in schema.get("items", {}):
        yield from fields_of(schema["items"], f"{path}[]")
    elif "properties" not in schema:
        yield path, schema
    for key, field in schema.get("properties", {}).items():
        yield from fields_of(field, f"{path}.{key}".lstrip("."))


@functools.cache
def schema_fields(network: str) -> dict[str, Any]:
    schema = cluster_schema([*NETWORKS])
    schema["properties"]["network"] = schema["definitions"][network]
    return dict(fields_of(schema))


def without(value: Any, path: str) -> Any:
    """Return a document in which a field has its default, in every entry of a list."""
    if isinstance(value, list):
        return [without(each, path) for each in value]
    first, _, rest = path.replace("[]", "").partition(".")
    if not isinstance(value, dict) or first not in value:
        return value
    others = {name: each for name, each in value.items() if name != first}
    inner = without(value[first], rest) if rest else {}
    return others | {first: inner} if inner != {} else others


def decision_for(launch: str, stored: File, wanted: File) -> Decision | None:
    """Return None if a file is invalid, or if both mean the same."""
    try:
        old, new = (load_spec(json.dumps(each)) for each in (stored, wanted))
    except UsageError:
        return None
    if (old, vars(old.network)) == (new, vars(new.network)):
        return None
    return decide(values_of(LAUNCHES[launch](old)), LAUNCHES[launch](new))


def edits_of(launch: str, file: File) -> Edits:
    network = load_spec(json.dumps(file)).network.name
    paths = [path for path in schema_fields(network) if path not in NAMES]
    before, applied, refused = file, [], {}
    for path in paths:
        decision = decision_for(launch, file, without(file, path))
        if decision is not None and decision.conflicts:
            refused[path] = without(file, path)
    # A field may need another one, such as an address its range, and so can only go before it.
    # With other names or another network, none of the earlier state would be in use.
    paths = [path for path in paths if path not in ("nodes[].name", "network.type")]
    for path in (*paths, *paths):
        earlier = without(before, path)
        if decision_for(launch, earlier, before) is not None:
            decision = decision_for(launch, earlier, file)
            if decision is not None and not decision.conflicts:
                before = earlier
                applied.append(path)
    return Edits(before, applied, refused)
