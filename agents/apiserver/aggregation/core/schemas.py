"""Converts extension servers' OpenAPI documents from v2 to v3, and extracts one group."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.objects import Object, dig, dump_json, items

if TYPE_CHECKING:
    from collections.abc import Iterable

KIND: Final = "x-kubernetes-group-version-kind"
ACTION: Final = "x-kubernetes-action"
VERBS: Final = ("get", "put", "post", "delete", "patch")
_SCHEMAS: Final = "#/components/schemas/"


def read(document: bytes) -> Object:
    """An OpenAPI document of any version as one of version 3; ValueError if it is none."""
    found = json.loads(document.replace(b"#/definitions/", _SCHEMAS.encode()))
    if not isinstance(found, dict) or not isinstance(found.get("paths"), dict):
        raise ValueError("the response is not an OpenAPI document")
    if "swagger" not in found:
        return found
    return {
        "openapi": "3.0.0",
        "info": found.get("info") or {},
        "paths": {path: _operations(item) for path, item in found["paths"].items()},
        "components": {"schemas": found.get("definitions") or {}},
    }


def _operations(item: Any) -> Object:
    """The operations of a path, with their parameters in version 3's form."""
    shared = [_parameter(each) for each in items(item, "parameters") if each.get("in") != "body"]
    out: Object = {"parameters": shared} if shared else {}
    for verb in VERBS:
        if not isinstance(found := dig(item, verb), dict):
            continue
        operation = {
            key: value
            for key, value in found.items()
            if key not in ("consumes", "produces", "schemes", "parameters", "responses")
        }
        given = items(found, "parameters")
        operation["parameters"] = [_parameter(each) for each in given if each.get("in") != "body"]
        media = items(found, "consumes") or ["*/*"]
        for body in (each["schema"] for each in given if "schema" in each):
            operation["requestBody"] = {"content": {each: {"schema": body} for each in media}}
        operation["responses"] = {
            code: _response(response, items(found, "produces"))
            for code, response in (found.get("responses") or {}).items()
        }
        out[verb] = operation
    return out


def _parameter(found: Object) -> Object:
    outside = ("name", "in", "description", "required")
    schema = {key: value for key, value in found.items() if key not in outside}
    return {key: found[key] for key in outside if key in found} | {"schema": schema}


def _response(found: Object, produces: Iterable[str]) -> Object:
    out: Object = {"description": found.get("description", "")}
    if "schema" in found:
        media = [*produces] or ["application/json"]
        out["content"] = {each: {"schema": found["schema"]} for each in media}
    return out


def only(document: Object, path: str) -> Object:
    """What a document has below a path, and the schemas that this needs."""
    base = path.rstrip("/") + "/"
    paths = {k: v for k, v in document["paths"].items() if k == path or k.startswith(base)}
    schemas: Object = dig(document, "components", "schemas") or {}
    group, version = path.strip("/").split("/")[1:]
    todo = [name for name, schema in schemas.items() if _is_of(schema, group, version)]
    todo += _references(paths)
    found: Object = {}
    while todo:
        name = todo.pop()
        if name not in found and name in schemas:
            found[name] = schemas[name]
            todo += _references(schemas[name])
    return {**document, "paths": paths, "components": {"schemas": dict(sorted(found.items()))}}


def _is_of(schema: Any, group: str, version: str) -> bool:
    return any(
        (each.get("group"), each.get("version")) == (group, version) for each in items(schema, KIND)
    )


def _references(node: Any) -> list[str]:
    text = dump_json(node).decode()
    return [each.partition('"')[0] for each in text.split(_SCHEMAS)[1:]]


def plain(document: Object) -> tuple[Object, Object]:
    """Definitions and operations as version 2 has them, as far as kubectl reads them."""
    definitions = {
        name: _without_wrappers(schema)
        for name, schema in (dig(document, "components", "schemas") or {}).items()
    }
    paths = {}
    for path, item in document["paths"].items():
        found = {
            verb: {"parameters": items(item, verb, "parameters"), **item[verb]}
            for verb in ("put", "post", "patch")
            if dig(item, verb, ACTION) and dig(item, verb, KIND)
        }
        if found:
            paths[path] = found
    return definitions, paths


def _without_wrappers(node: Any) -> Any:
    """A schema whose references stand alone: version 3 has them in ``allOf`` beside a default."""
    if isinstance(node, list):
        return [_without_wrappers(each) for each in node]
    if not isinstance(node, dict):
        return node
    out = {key: _without_wrappers(value) for key, value in node.items()}
    wrapped: list[Any] = out.get("allOf") or []
    if len(wrapped) == 1 and "$ref" in wrapped[0]:
        del out["allOf"]
        out |= wrapped[0]
    return out
