"""Builds the JSON form of the OpenAPI v2 document from the v3 documents."""

from __future__ import annotations

import functools
import json
import zlib
from typing import Any, Final

from podwire.agents.apiserver import definitions
from podwire.agents.apiserver.config import GZIP
from podwire.emulator.kube.apimachinery.objects import Object, dump_json, items
from podwire.emulator.kube.apimachinery.release import VERSION

KIND: Final = "x-kubernetes-group-version-kind"
VERBS: Final = ("get", "put", "post", "delete", "patch")
# What version 2 does not know (apiextensions' ToStructuralOpenAPIV2).
_NEWER: Final = ("allOf", "anyOf", "oneOf", "not", "nullable")
_HIDDEN_BY: Final = ("nullable", "x-kubernetes-preserve-unknown-fields")
_PARTS: Final = ("items", "properties", "additionalProperties")


@functools.lru_cache(maxsize=1)
def document(custom: tuple[bytes, ...]) -> bytes:
    """The compressed document of the built-in groups and others, which come compressed."""
    paths: Object = {}
    schemas: Object = {}
    for data in (*definitions.all_openapi_v3(), *custom):
        text = zlib.decompress(data, GZIP).replace(b"#/components/schemas/", b"#/definitions/")
        found = json.loads(text)
        paths |= {path: _item(item) for path, item in found["paths"].items()}
        schemas |= (found.get("components") or {}).get("schemas") or {}
    out = {
        "swagger": "2.0",
        "info": {"title": "Kubernetes", "version": VERSION},
        "paths": dict(sorted(paths.items())),
        "definitions": {name: definition(schema) for name, schema in sorted(schemas.items())},
    }
    return zlib.compress(dump_json(out), 1, wbits=GZIP)


def definition(schema: Object) -> Object:
    """A type; one that takes any fields names none, for kubectl refuses others."""
    if schema.get("x-kubernetes-preserve-unknown-fields") is True and KIND in schema:
        return {"type": "object", KIND: schema[KIND]}
    found: Object = plain(schema)
    return found


def plain(schema: Any) -> Any:
    """A schema without what is newer; what allows anything has no type."""
    if isinstance(schema, list):
        return [plain(each) for each in schema]
    if not isinstance(schema, dict):
        return schema
    wrapped = list(schema.get("allOf") or ())
    reference = wrapped[0] if len(wrapped) == 1 and "$ref" in wrapped[0] else {}
    left_out: tuple[str, ...] = _NEWER
    if any(schema.get(key) is True for key in _HIDDEN_BY):
        left_out = (*_NEWER, *_PARTS, "type")
    out = {key: value for key, value in schema.items() if key not in left_out}
    for key in ("items", "additionalProperties"):
        if key in out:
            out[key] = plain(out[key])
    if "properties" in out:
        out["properties"] = {name: plain(each) for name, each in out["properties"].items()}
    return out | reference


def _item(item: Object) -> Object:
    return {verb: _operation(item[verb]) for verb in VERBS if verb in item}


def _operation(found: Object) -> Object:
    """An operation with its body among the parameters."""
    newer = ("parameters", "requestBody", "responses")
    out = {key: value for key, value in found.items() if key not in newer}
    out["parameters"] = [
        {key: value for key, value in each.items() if key != "schema"} | (each.get("schema") or {})
        for each in items(found, "parameters")
    ]
    content = (found.get("requestBody") or {}).get("content") or {}
    if content:
        out["consumes"] = [*content]
        schema = next(iter(content.values())).get("schema") or {}
        out["parameters"].append({"name": "body", "in": "body", "required": True, "schema": schema})
    out["produces"] = ["application/json"]
    out["responses"] = {
        code: {"description": response.get("description", "")} | _schema_of(response)
        for code, response in (found.get("responses") or {}).items()
    }
    return out


def _schema_of(response: Object) -> Object:
    for each in (response.get("content") or {}).values():
        if "schema" in each:
            return {"schema": each["schema"]}
    return {}
