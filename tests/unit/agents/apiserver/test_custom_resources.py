"""How clients see custom resources: in OpenAPI v2, and with defaults that were added later."""

from __future__ import annotations

import json
import zlib
from typing import Any

from aiohttp import web
from aiohttp.test_utils import make_mocked_request

from podwire.agents.apiserver.config import GZIP
from podwire.agents.apiserver.openapi import documents as openapi
from podwire.agents.apiserver.openapi import swagger
from podwire.agents.apiserver.protocol.request import Request
from podwire.agents.apiserver.registry.crds import Definitions, resources_of
from podwire.emulator.kube.apimachinery.convert import from_storage
from podwire.emulator.kube.apimachinery.kinds.table import load_kinds
from podwire.emulator.kube.apimachinery.resources import Registry

SPEC: dict[str, Any] = {
    "type": "object",
    "properties": {
        "port": {"x-kubernetes-int-or-string": True, "anyOf": [{"type": "integer"}]},
        "free": {"type": "object", "x-kubernetes-preserve-unknown-fields": True},
        "none": {"type": "string", "nullable": True, "description": "maybe"},
        "nullable": {"type": "array", "items": {"type": "string", "not": {}}},
    },
}


def definition(**more: Any) -> dict[str, Any]:
    schema = {
        "type": "object",
        "properties": {"spec": SPEC, "metadata": {"type": "object"}},
        **more,
    }
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    names = {"kind": "Coin", "plural": "coins", "singular": "coin", "listKind": "CoinList"}
    return {
        "metadata": {"name": "coins.example.com", "creationTimestamp": "2026-01-01T00:00:00Z"},
        "spec": {
            "group": "example.com",
            "scope": "Namespaced",
            "names": names,
            "versions": [version],
        },
        "status": {
            "conditions": [{"type": "Established", "status": "True"}],
            "acceptedNames": names,
        },
    }


def documented(definition: dict[str, Any]) -> dict[str, Any]:
    custom = Definitions(Registry(load_kinds()))
    custom.sync([definition])
    found: dict[str, Any] = json.loads(zlib.decompress(swagger.document(custom.documents()), GZIP))
    return found


def test_a_changed_definition_updates_the_registry_and_the_openapi_document() -> None:
    registry = Registry(load_kinds())
    custom = Definitions(registry)
    for text in ("first", "second"):
        changed = definition(description=text)
        changed["spec"]["names"]["shortNames"] = [text]
        custom.sync([changed])
        assert registry.get("example.com", "v1", "coins").short_names == (text,)
        (document,) = custom.documents()
        schemas = json.loads(zlib.decompress(document, GZIP))["components"]["schemas"]
        assert schemas["com.example.v1.Coin"]["description"] == text


def test_stored_objects_get_the_current_defaults() -> None:
    more = definition()
    (version,) = more["spec"]["versions"]
    version["schema"]["openAPIV3Schema"]["properties"]["side"] = {"type": "string", "default": "up"}
    (coins,) = resources_of(more)
    stored = {"apiVersion": "example.com/v1beta1", "kind": "Coin", "metadata": {"name": "a"}}
    before = json.dumps(stored)
    assert from_storage(coins, stored) == {**stored, "apiVersion": "example.com/v1", "side": "up"}
    assert json.dumps(stored) == before
    (plain,) = resources_of(definition())
    assert plain.from_storage is None


def test_old_kubectl_gets_a_schema_that_allows_any_field() -> None:
    custom = Definitions(Registry(load_kinds()))
    custom.sync(
        [
            definition(
                description="shiny and round", **{"x-kubernetes-preserve-unknown-fields": True}
            )
        ]
    )
    request = Request.from_http(
        make_mocked_request("GET", "/openapi/v2", headers={"Accept": openapi.V2_PROTOBUF})
    )
    answer = openapi.v2(request, custom, {})
    assert isinstance(answer, web.Response)
    assert isinstance(answer.body, bytes)
    assert b"com.example.v1.Coin" in answer.body
    assert b"shiny and round" not in answer.body


def test_a_schema_that_preserves_unknown_fields_lists_no_properties() -> None:
    found = documented(definition(**{"x-kubernetes-preserve-unknown-fields": True}))
    coin = found["definitions"]["com.example.v1.Coin"]
    assert (coin.pop("x-kubernetes-group-version-kind")[0]["kind"], coin) == (
        "Coin", {"type": "object"},
    )  # fmt: skip


def test_custom_resources_are_among_the_definitions() -> None:
    found = documented(definition())
    coin = found["definitions"]["com.example.v1.Coin"]
    assert coin["properties"]["spec"]["properties"] == {
        "port": {"x-kubernetes-int-or-string": True},
        "free": {"x-kubernetes-preserve-unknown-fields": True},
        "none": {"description": "maybe"},
        "nullable": {"type": "array", "items": {"type": "string"}},
    }
    metadata = coin["properties"]["metadata"]["$ref"].removeprefix("#/definitions/")
    assert "creationTimestamp" in found["definitions"][metadata]["properties"]
    post = found["paths"]["/apis/example.com/v1/namespaces/{namespace}/coins"]["post"]
    assert post["x-kubernetes-group-version-kind"]["kind"] == "Coin"
    assert "/api/v1/namespaces/{namespace}/pods" in found["paths"]
