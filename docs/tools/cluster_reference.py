"""Generates the field tables of docs/cluster-file.md from the schema of the cluster file.

The page is written by hand, except between ``<!-- fields: NAME -->`` and ``<!-- end -->``.  NAME is
``cluster``, ``nodes`` or the name of a pod network.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final

from docs.tools import markdown_text as md
from podwire.agents import networks
from podwire.cluster.spec.field_descriptions import DESCRIPTIONS

if TYPE_CHECKING:
    from collections.abc import Iterator

    Schema = dict[str, Any]

_TYPES: Final = {"object": "mapping", "array": "list"}


def generate(page: str, schema: Schema) -> str:
    """Return the page with up-to-date tables; raises ValueError if it lacks one."""
    fields = dict(_fields(schema))
    ordered = {path: fields[path] for path in DESCRIPTIONS if path in fields}
    node = "nodes[]."
    tables = {
        "cluster": {path: field for path, field in ordered.items() if not path.startswith(node)},
        "nodes": {path[len(node) :]: f for path, f in ordered.items() if path.startswith(node)},
    }
    for name in networks.NAMES:
        own = dict(_fields(schema["definitions"][name]))
        order = (*networks.find(name).field_descriptions, *own)
        tables[name] = {path: own[path] for path in order if path != "type"}
    return md.between_markers(page, "fields", {name: _table(tables[name]) for name in tables})


def _fields(schema: Schema, path: str = "") -> Iterator[tuple[str, Schema]]:
    for name, field in schema.get("properties", {}).items():
        yield f"{path}{name}", field
        yield from _fields(field, f"{path}{name}.")
        yield from _fields(field.get("items", {}), f"{path}{name}[].")


def _table(fields: dict[str, Schema]) -> str:
    return md.table(
        ("Field", "Values", "Default", "Description"),
        [
            (md.code(path), _values(field), _value(field.get("default")), field["description"])
            for path, field in fields.items()
        ],
    )


def _value(value: object) -> str:
    """Format a value as it is written in YAML."""
    if value is None:
        return ""
    return md.code(value if isinstance(value, str) and not value.isdigit() else json.dumps(value))


def _values(field: Schema) -> str:
    if "enum" in field:
        return ", ".join(_value(each) for each in field["enum"] if each is not None)
    # Only a duration has 0 as its only number.
    if field.get("maximum") == 0:
        return "duration"
    names = dict(_TYPES)
    if "minimum" in field:
        limit = f"to {field['maximum']}" if "maximum" in field else "or more"
        names["integer"] = f"{field['minimum']} {limit}"
    if isinstance(field["type"], str):
        return f"{field['type']}, required"
    return " or ".join(names.get(each, each) for each in field["type"] if each != "null")
