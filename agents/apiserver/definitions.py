"""Loads the generated data files lazily, to keep startup fast."""

from __future__ import annotations

import functools
import json
import zlib
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.apiserver.config import GZIP
from podwire.emulator.kube.apimachinery.schema.shapes import ROOT
from podwire.emulator.kube.apimachinery.shapes import Shapes

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.resources import ResourceType

_DATA: Final = Path(__file__).parent / "data"


def _load(name: str) -> Any:
    return json.loads(zlib.decompress((_DATA / name).read_bytes(), GZIP))


@functools.cache
def shapes() -> Shapes:
    """The types' fields and merge keys."""
    return Shapes(_load("shapes.json.gz"))


def with_types(resource: ResourceType) -> tuple[ResourceType, Shapes]:
    """A resource that names its type, also if that is a custom one, and all types there are."""
    if resource.strategy.types is None:
        return resource, shapes()
    return resource._replace(schema=ROOT), resource.strategy.types()


def protobuf_tables() -> Any:
    """The message tables for protobuf request bodies."""
    return _load("protobuf.json.gz")


@functools.cache
def openapi_v3(stem: str) -> bytes | None:
    """One gzip-compressed OpenAPI v3 document (``apis__apps__v1``), None if there is none."""
    path = _DATA / "openapi_v3" / f"{stem}.json.gz"
    return path.read_bytes() if path.is_file() else None


@functools.cache
def _core() -> dict[str, Any]:
    """The schemas of the core group that documents of custom resources share."""
    found = _load("openapi_v3/api__v1.json.gz")["components"]["schemas"]
    meta = "io.k8s.apimachinery.pkg.apis.meta.v1."
    return {
        name: schema
        for name, schema in found.items()
        if name == "io.k8s.api.core.v1.Pod"
        or name.removeprefix(meta)
        in ("FieldsV1", "ManagedFieldsEntry", "ObjectMeta", "OwnerReference", "Time")
    }


def common_fields() -> dict[str, Any]:
    """The schemas of ``apiVersion``, ``kind`` and ``metadata``, which all objects have."""
    fields = _core()["io.k8s.api.core.v1.Pod"]["properties"]
    return {key: fields[key] for key in ("apiVersion", "kind", "metadata")}


def metadata_types() -> dict[str, Any]:
    """The types that ``metadata`` consists of, by name."""
    return {name: schema for name, schema in _core().items() if not name.endswith(".Pod")}


def all_openapi_v3() -> list[bytes]:
    """All built-in OpenAPI v3 documents, gzip-compressed."""
    return [path.read_bytes() for path in sorted((_DATA / "openapi_v3").glob("*.json.gz"))]


@functools.cache
def openapi_v2() -> bytes:
    """The gzip-compressed OpenAPI v2 document in gnostic's protobuf."""
    return (_DATA / "openapi_v2.pb.gz").read_bytes()
