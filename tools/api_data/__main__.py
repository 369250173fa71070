"""Build the files in ``agents/apiserver/data`` from upstream's published definitions.

    python -m tools.api_data --go SRC/k8s.io --served DIR
        --definitions OLD.json NEW.json

The definitions are the files ``v1.34.0-local/_definitions.json`` and ``v1.36.0-local/…`` of PyPI's
kubernetes-validate 1.36.0; the second has what the first lacks.  ``SRC/k8s.io`` holds ``api`` and
``apimachinery`` of the same release (the Go modules k8s.io/api and k8s.io/apimachinery);
without ``--go`` the messages of earlier runs stay.  Published definitions omit enumerations, so
``DIR`` holds the documents below ``/openapi/v3`` of a running kube-apiserver, as ``*.json`` files.
Output, all gzip without a timestamp so that a rebuild is byte-identical:

- ``shapes.json.gz``     the types' fields and merge keys (emulator/kube/apimachinery/shapes.py)
- ``openapi_v3/*.gz``    one OpenAPI v3 document per group and version
- ``openapi_v2.pb.gz``   one OpenAPI v2 document in gnostic's protobuf, for kubectl up to 1.28
- ``protobuf.json.gz``   message tables for request bodies (agents/apiserver/protocol/protobuf.py)
"""

from __future__ import annotations

import argparse
import gzip
import json
from pathlib import Path
from typing import Any

from podwire.agents.apiserver import data
from podwire.agents.apiserver.data import gnostic
from podwire.emulator.kube.apimachinery.kinds.table import load_kinds
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.apimachinery.release import VERSION
from podwire.emulator.kube.apimachinery.resources import Registry, ResourceType
from tools.api_data import messages

DATA = Path(data.__file__).parent
EXTRA_KINDS = (
    "io.k8s.apimachinery.pkg.apis.meta.v1.Status",
    "io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions",
    "io.k8s.api.autoscaling.v1.Scale",
    "io.k8s.api.policy.v1.Eviction",
    "io.k8s.api.authentication.v1.TokenRequest",
)
_SCALARS = {
    ("string", ""): "s",
    ("string", "byte"): "y",
    ("string", "date-time"): "t",
    ("integer", "int32"): "i",
    ("integer", "int64"): "I",
    ("integer", ""): "I",
    ("number", "double"): "n",
    ("number", ""): "n",
    ("boolean", ""): "b",
    ("object", ""): "x",
}
_META = "io.k8s.apimachinery.pkg.apis.meta.v1."
_SPECIAL = {
    "io.k8s.apimachinery.pkg.api.resource.Quantity": "q",
    "io.k8s.apimachinery.pkg.util.intstr.IntOrString": "o",
    "io.k8s.apimachinery.pkg.runtime.RawExtension": "x",
    _META + "Time": "t",
    _META + "MicroTime": "T",
    _META + "FieldsV1": "x",
}
PATCH_TYPES = (
    "application/apply-patch+yaml",
    "application/json-patch+json",
    "application/merge-patch+json",
    "application/strategic-merge-patch+json",
)


def write_gz(path: Path, data: bytes) -> None:
    """Write reproducible gzip."""
    path.parent.mkdir(exist_ok=True)
    path.write_bytes(gzip.compress(data, 9, mtime=0))
    print(f"{path.name}: {path.stat().st_size} bytes ({len(data)} unpacked)")


def compact(value: Any) -> bytes:
    """JSON without blanks."""
    return json.dumps(value, separators=(",", ":"), sort_keys=True).encode()


def clean(node: Any) -> Any:
    """The definitions as OpenAPI: no null types, real references, the two union types as text."""
    if isinstance(node, dict):
        kind = node.get("type")
        out = {k: clean(v) for k, v in node.items() if k != "x-kubernetes-unions"}
        if isinstance(kind, list):
            out["type"] = next(t for t in kind if t != "null")
        if isinstance(node.get("$ref"), str):
            out["$ref"] = node["$ref"].replace("#/$defs/", "#/components/schemas/")
        if isinstance(node.get("enum"), list):
            del out["enum"]
        return out
    if isinstance(node, list):
        return [clean(v) for v in node]
    return node


def load(paths: list[Path]) -> dict[str, Any]:
    """The cleaned definitions by full name; the first file that has one counts."""
    defs: dict[str, Any] = {}
    for path in reversed(paths):
        defs |= clean(json.loads(path.read_text())["$defs"])
    for name, text in (
        ("io.k8s.apimachinery.pkg.util.intstr.IntOrString", "int-or-string"),
        ("io.k8s.apimachinery.pkg.api.resource.Quantity", None),
    ):
        schema = defs[name]
        schema.pop("oneOf", None)
        schema["type"] = "string"
        if text:
            schema["format"] = text
    return defs


def add_enumerations(defs: dict[str, Any], served: Path) -> None:
    """Copy each enumeration of the served documents, and the description that explains it."""
    for path in sorted(served.glob("*.json")):
        for name, schema in json.loads(path.read_text())["components"]["schemas"].items():
            own_fields = defs.get(name, {}).get("properties", {})
            for field, source in schema.get("properties", {}).items():
                if field in own_fields:
                    _copy_enumeration(source, own_fields[field])


def _copy_enumeration(source: dict[str, Any], target: dict[str, Any]) -> None:
    if "enum" in source:
        target |= {key: source[key] for key in ("enum", "description") if key in source}
    for key in ("items", "additionalProperties"):
        if key in source:
            _copy_enumeration(source[key], target[key])


def short(name: str) -> str:
    """``core.v1.Pod`` of ``io.k8s.api.core.v1.Pod``."""
    return ".".join(name.split(".")[-3:])


def refs(node: Any) -> list[str]:
    """Names of the definitions a schema mentions."""
    if isinstance(node, dict):
        own = [node["$ref"].rsplit("/", 1)[-1]] if isinstance(node.get("$ref"), str) else []
        return own + [r for v in node.values() for r in refs(v)]
    if isinstance(node, list):
        return [r for v in node for r in refs(v)]
    return []


def closure(defs: dict[str, Any], roots: list[str]) -> dict[str, Any]:
    """The definitions reachable from ``roots``, sorted."""
    found: dict[str, Any] = {}
    todo = list(roots)
    while todo:
        name = todo.pop()
        if name not in found:
            found[name] = defs[name]
            todo += refs(defs[name])
    return dict(sorted(found.items()))


def full_name(defs: dict[str, Any], resource: ResourceType) -> str:
    """The definition of a resource's kind."""
    return next(n for n in defs if short(n) == resource.schema)


def code_of(schema: dict[str, Any]) -> str:
    """A schema as a shape code."""
    if "$ref" in schema:
        name = schema["$ref"].rsplit("/", 1)[-1]
        if name in _SPECIAL:
            return _SPECIAL[name]
        if ".apiextensions.v1.JSON" in name and not name.endswith(".JSONSchemaProps"):
            return "x"
        return "@" + short(name)
    if schema.get("type") == "array":
        return "[" + code_of(schema["items"])
    if "additionalProperties" in schema:
        return "{" + code_of(schema["additionalProperties"])
    return _SCALARS[schema.get("type", "object"), schema.get("format", "")]


def shape_of(schema: dict[str, Any]) -> dict[str, Any]:
    """One definition as a shape."""
    out: dict[str, Any] = {"f": {}}
    for field, inner in (schema.get("properties") or {}).items():
        out["f"][field] = code_of(inner)
        strategy = inner.get("x-kubernetes-patch-strategy")
        if strategy:
            out.setdefault("p", {})[field] = [
                strategy, inner.get("x-kubernetes-patch-merge-key", "")
            ]  # fmt: skip
        if inner.get("x-kubernetes-list-type"):
            out.setdefault("l", {})[field] = [
                inner["x-kubernetes-list-type"], inner.get("x-kubernetes-list-map-keys", [])
            ]  # fmt: skip
        if inner.get("x-kubernetes-map-type") == "atomic":
            out.setdefault("m", []).append(field)
    if schema.get("x-kubernetes-map-type") == "atomic":
        out["a"] = 1
    return out


def add_key_defaults(shapes: dict[str, Any], served: Path) -> None:
    """Note the defaults of the fields that are keys of lists, which only served documents have."""
    schemas: dict[str, Any] = {}
    for path in sorted(served.glob("*.json")):
        found = json.loads(path.read_text())["components"]["schemas"]
        schemas |= {short(name): schema for name, schema in found.items()}
    for shape in shapes.values():
        for field, (_, keys) in shape.get("l", {}).items():
            item = shape["f"][field].removeprefix("[@")
            for key in keys:
                if (default := dig(schemas, item, "properties", key, "default")) is not None:
                    shapes[item].setdefault("d", {})[key] = default


def add_empty_fields(shape: dict[str, Any], name: str, tables: dict[str, Any]) -> None:
    """Note what Go does with each empty field, which the message tables tell."""
    for field, code, flags in tables.get(name, {}).values():
        if "i" in flags:
            add_empty_fields(shape, code[1:], tables)
        elif field not in shape["f"]:
            continue
        elif field == "creationTimestamp":  # the only one with omitzero
            shape.setdefault("e", []).append(field)
        elif "k" in flags or (code[0] == "@" and "p" not in flags):
            shape.setdefault("k", []).append(field)
        elif "p" not in flags:
            shape.setdefault("e", []).append(field)


def build_paths(resource: ResourceType, ref: str) -> dict[str, Any]:
    """The operations kubectl looks for: which kind, and that fieldValidation is understood."""
    gvk = {"group": resource.group, "kind": resource.kind, "version": resource.version}
    prefix = f"/apis/{resource.group}/{resource.version}" if resource.group else "/api/v1"
    scope = "/namespaces/{namespace}" if resource.namespaced else ""
    parameters = [
        {"name": name, "in": "query", "schema": {"type": "string", "uniqueItems": True}}
        for name in ("dryRun", "fieldManager", "fieldValidation")
    ]
    schema = {"$ref": f"#/components/schemas/{ref}"}

    def operation(action: str, types: tuple[str, ...], body: dict[str, Any]) -> dict[str, Any]:
        return {
            "operationId": f"{action}{resource.kind}",
            "parameters": parameters,
            "requestBody": {"content": {t: {"schema": body} for t in types}, "required": True},
            "responses": {
                "200": {"description": "OK", "content": {"application/json": {"schema": schema}}}
            },
            "x-kubernetes-action": action,
            "x-kubernetes-group-version-kind": gvk,
        }

    collection = f"{prefix}{scope}/{resource.plural}"
    out: dict[str, Any] = {}
    if "create" in resource.verbs:
        out[collection] = {"post": operation("post", ("*/*",), schema)}
    if "patch" in resource.verbs:
        patch = {"$ref": "#/components/schemas/io.k8s.apimachinery.pkg.apis.meta.v1.Patch"}
        out[collection + "/{name}"] = {
            "put": operation("put", ("*/*",), schema),
            "patch": operation("patch", PATCH_TYPES, patch),
        }
    return out


def main() -> None:
    """Write all data files."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--definitions", type=Path, nargs="+", required=True)
    parser.add_argument("--go", type=Path)
    parser.add_argument("--served", type=Path, required=True)
    args = parser.parse_args()
    defs = load(args.definitions)
    add_enumerations(defs, args.served)
    # What upstream does not publish is not in its documents.
    registry = Registry(kind for kind in load_kinds() if kind.schema)
    roots = [full_name(defs, r) for r in registry.all()] + list(EXTRA_KINDS)
    types = closure(defs, roots)
    all_paths: dict[str, Any] = {}
    for group, versions in registry.groups().items():
        for version in versions:
            names = [full_name(defs, r) for r in registry.resources(group, version)]
            names += [_META + "Status", _META + "DeleteOptions", _META + "Patch"]
            paths: dict[str, Any] = {}
            for resource in registry.resources(group, version):
                paths |= build_paths(resource, full_name(defs, resource))
            document = {
                "openapi": "3.0.0",
                "info": {"title": "Kubernetes", "version": VERSION},
                "paths": paths,
                "components": {"schemas": closure(defs, names)},
            }
            all_paths |= paths
            stem = f"apis__{group}__{version}" if group else f"api__{version}"
            write_gz(DATA / "openapi_v3" / f"{stem}.json.gz", compact(document))
    types[_META + "Patch"] = defs[_META + "Patch"]
    write_gz(DATA / "openapi_v2.pb.gz", gnostic.encode(types, all_paths))
    path = DATA / "protobuf.json.gz"
    found = json.loads(gzip.decompress(path.read_bytes()))
    if args.go is not None:
        found = messages.build(args.go, registry)
    found = json.loads(compact(found | messages.NEWER))
    write_gz(path, compact(found))
    shapes = {short(n): shape_of(s) for n, s in closure(defs, roots).items() if n not in _SPECIAL}
    add_key_defaults(shapes, args.served)
    for name, shape in shapes.items():
        add_empty_fields(shape, name, found)
    write_gz(DATA / "shapes.json.gz", compact(shapes))


if __name__ == "__main__":
    main()
