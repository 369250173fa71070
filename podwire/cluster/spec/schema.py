"""Generates the JSON Schema of the cluster file from the code that validates the file.

The readers load a few sample files while their declarations (``Fields.declare``) are recorded.  The
schema covers each field separately; rules that relate fields, such as overlapping ranges, are left
to ``load_spec``.
"""

from __future__ import annotations

import contextlib
import json
import re
from collections import defaultdict
from typing import TYPE_CHECKING, Any, Final

from podwire.agents import networks
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.field_descriptions import DESCRIPTIONS
from podwire.emulator.base.errors import UsageError
from podwire.emulator.spec.fields import RECORDER, TOP

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    Schema = dict[str, Any]

# The latest draft that all common editors support completely.
DRAFT: Final = "http://json-schema.org/draft-07/schema#"
# It has one entry in each list of mappings, and a second node to reveal defaults that differ.
_SAMPLE: Final = {"nodes": [{"taints": [{"key": "sample"}]}, {}], "zones": {"count": 1}}
_ROUTED_SAMPLE: Final = {
    "racks": [{}, {}],
    "routers": ["r1", "r2"],
    "links": [{"ends": ["r1", "r2"]}],
}
_GRAPH_SAMPLE: Final = {"topology": {"shape": "ring"}}
# Reveals defaults and ranges that depend on a network's podCIDR.
_OTHER_POD_CIDR: Final = "100.64.0.0/10"
# These are omitted if they differ between two reads of a field.
_MAY_VARY: Final = ("default", "minimum", "maximum")


class Declarations:
    """The fields that readers have declared, by the path of their mapping: ``nodes[].taints[]``."""

    def __init__(self) -> None:
        self.mappings: defaultdict[str, dict[str, Schema]] = defaultdict(dict)
        self.closed: set[str] = set()
        self._varying: set[tuple[str, str, str]] = set()

    def read(self, document: Mapping[str, Any]) -> None:
        """Validate a cluster file and record the fields that are read; raises UsageError."""
        token = RECORDER.set(self)
        try:
            load_spec(json.dumps(document))
        finally:
            RECORDER.reset(token)

    def field(self, where: str, name: str, keywords: dict[str, Any]) -> None:
        """See ``Recorder``."""
        path = _path(where)
        known = self.mappings[path].setdefault(name, {})
        for keyword, value in keywords.items():
            if keyword in _MAY_VARY and known.get(keyword, value) != value:
                self._varying.add((path, name, keyword))
                del known[keyword]
            if (path, name, keyword) not in self._varying:
                known[keyword] = value

    def complete(self, where: str) -> None:
        """See ``Recorder``."""
        self.closed.add(_path(where))


def cluster_schema(network_names: Sequence[str]) -> Schema:
    """Return the schema of cluster files with one of these pod networks."""
    declared = Declarations()
    declared.read(_ROUTED_SAMPLE)
    declared.read(_SAMPLE)
    declared.read(_GRAPH_SAMPLE)
    top = _mapping(declared, "", DESCRIPTIONS)
    top["properties"]["network"] = _network_field(network_names)
    return {
        "$schema": DRAFT,
        "title": "Podwire cluster file",
        "description": "A cluster for 'podwire up'. Every field is optional.",
        "type": ["object", "null"],
        **top,
        "definitions": {name: _network(name) for name in network_names},
    }


def schema_text(network_names: Sequence[str]) -> str:
    """Return ``cluster_schema`` as the contents of a JSON file."""
    return json.dumps(cluster_schema(network_names), indent=2, default=str) + "\n"


def _path(where: str) -> str:
    return "" if where == TOP else re.sub(r"\[\d+\]", "[]", where)


def _network_field(names: Sequence[str]) -> Schema:
    """``network`` is a name, or a mapping whose ``type`` selects its other fields."""
    cases: list[Schema] = [{"if": {"type": "string"}, "then": {"enum": list(names)}}]
    for name in names:
        selected: Schema = {"properties": {"type": {"const": name}}, "required": ["type"]}
        if name == networks.DEFAULT:
            selected = {"properties": {"type": {"enum": [name, None]}}}
        then = {"$ref": f"#/definitions/{name}"}
        cases.append({"if": {"type": "object", **selected}, "then": then})
    kind = {"type": "string", "enum": names, "default": networks.DEFAULT}
    return {
        "description": DESCRIPTIONS["network"],
        "type": ["string", "object", "null"],
        "default": networks.DEFAULT,
        "properties": {"type": _optional(kind, DESCRIPTIONS["network.type"])},
        "allOf": cases,
    }


def _network(name: str) -> Schema:
    own = networks.find(name).field_descriptions
    declared = Declarations()

    def read(fields: Mapping[str, Any]) -> None:
        # Another package's network may reject a sample; its mapping then allows unknown fields.
        with contextlib.suppress(UsageError):
            declared.read({"network": {"type": name, **fields}})

    read({})
    read({"podCIDR": _OTHER_POD_CIDR})
    for field, keywords in list(declared.mappings["network"].items()):
        if keywords.get("type") == "object":
            read({field: {}})
    descriptions = {f"network.{field}": text for field, text in own.items()}
    schema = _mapping(declared, "network", DESCRIPTIONS | descriptions)
    schema["properties"]["type"] = {"description": DESCRIPTIONS["network.type"]}
    return schema


def _mapping(declared: Declarations, path: str, descriptions: Mapping[str, str]) -> Schema:
    """Return the keywords for the fields of the mapping at ``path``, including nested ones."""
    schema: Schema = {"properties": {}}
    for name, keywords in declared.mappings[path].items():
        inner, field = f"{path}.{name}" if path else name, dict(keywords)
        is_required = field.pop("required", False)
        if inner in declared.mappings:
            field = {"type": "object", **field, **_mapping(declared, inner, descriptions)}
        if f"{inner}[]" in declared.mappings:
            item = {"type": "object", **field.get("items", {})}
            item |= _mapping(declared, f"{inner}[]", descriptions)
            field["items"] = item if "required" in item else _optional(item, "")
        if is_required:
            schema.setdefault("required", []).append(name)
            schema["properties"][name] = _finished(field, descriptions.get(inner, ""))
        else:
            schema["properties"][name] = _optional(field, descriptions.get(inner, ""))
    if path in declared.closed:
        schema["additionalProperties"] = False
    return schema


def _optional(field: Schema, description: str) -> Schema:
    """Allow null, which the readers treat like an absent field."""
    field = dict(field)
    if "type" in field:
        types = [field["type"]] if isinstance(field["type"], str) else field["type"]
        field["type"] = list(dict.fromkeys((*types, "null")))
    if "enum" in field:
        field["enum"] = [*field["enum"], None]
    return _finished(field, description)


def _finished(field: Schema, description: str) -> Schema:
    """Convert declared keywords to plain JSON Schema."""
    schema: Schema = {"description": description} if description else {}
    for keyword, value in field.items():
        if keyword == "default" and value in (None, "", [], {}):
            continue
        if keyword == "pattern" and not value.startswith("^"):
            value = f"^(?:{value})$"
        elif keyword in ("items", "additionalProperties") and isinstance(value, dict):
            value = _finished(value, "")
        schema[keyword] = list(value) if isinstance(value, tuple) else value
    return schema
