"""Custom resources in several versions, which a webhook converts."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import ssl
from pathlib import Path
from typing import TYPE_CHECKING, Any

import aiohttp
from aiohttp import web

from tests.support.apiserver.api_servers import TOKEN, api_server, free_port

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from tests.support.apiserver.api_servers import RunningApiServer

Obj = dict[str, Any]
TABLE = {"Accept": "application/json;as=Table;v=v1;g=meta.k8s.io"}


class Webhook:
    """Between v1 (``host: a:1``) and v2 (``host: a, port: "1"``)."""

    def __init__(self) -> None:
        self.port = free_port()
        self.asked = 0
        self.refusal = ""

    async def convert(self, request: web.Request) -> web.Response:
        review = await request.json()
        asked = review["request"]
        self.asked += len(asked["objects"])
        result = {"status": "Failed", "message": self.refusal} if self.refusal else None
        made = [self.one(obj, asked["desiredAPIVersion"]) for obj in asked["objects"]]
        response = {
            "uid": asked["uid"],
            "convertedObjects": made,
            "result": result or {"status": "Success"},
        }
        return web.json_response({**review, "response": response})

    @staticmethod
    def one(obj: Obj, version: str) -> Obj:
        spec = obj["spec"]
        if version.endswith("/v2"):
            host, _, port = spec["address"].partition(":")
            spec = {"host": host, "port": port}
        else:
            spec = {"address": f"{spec['host']}:{spec['port']}"}
        labels = {**obj["metadata"].get("labels", {}), "by": "webhook"}
        # What else it does to the metadata has no effect.
        return {**obj, "apiVersion": version, "spec": spec,
                "metadata": {"name": "other", "labels": labels}}  # fmt: skip

    @contextlib.asynccontextmanager
    async def served(self, server: RunningApiServer) -> AsyncIterator[None]:
        app = web.Application()
        app.router.add_post("/convert", self.convert)
        runner = web.AppRunner(app)
        await runner.setup()
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(server.pki.cert, server.pki.key)
        await web.TCPSite(runner, "127.0.0.1", self.port, ssl_context=context).start()
        try:
            yield
        finally:
            await runner.cleanup()

    def definition(self, server: RunningApiServer) -> Obj:
        def version(name: str, *fields: str) -> Obj:
            spec = {"type": "object", "properties": {each: {"type": "string"} for each in fields}}
            schema = {"type": "object", "properties": {"spec": spec}}
            shown = [{"name": each, "type": "string", "jsonPath": f".spec.{each}"}
                     for each in fields]  # fmt: skip
            return {"name": name, "served": True, "storage": name == "v1",
                    "schema": {"openAPIV3Schema": schema},
                    "additionalPrinterColumns": shown}  # fmt: skip

        bundle = base64.b64encode(Path(server.pki.ca).read_bytes()).decode()
        config = {"url": f"https://127.0.0.1:{self.port}/convert", "caBundle": bundle}
        return {
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {"name": "links.example.com"},
            "spec": {
                "group": "example.com",
                "scope": "Namespaced",
                "names": {"plural": "links", "singular": "link", "kind": "Link"},
                "versions": [version("v1", "address"), version("v2", "host", "port")],
                "conversion": {
                    "strategy": "Webhook",
                    "webhook": {"clientConfig": config, "conversionReviewVersions": ["v1"]},
                },
            },
        }


async def test_each_version_has_its_own_fields(tmp_path: Path) -> None:
    webhook = Webhook()
    headers = {"Authorization": f"Bearer {TOKEN}"}
    async with (
        api_server(tmp_path) as server,
        webhook.served(server),
        aiohttp.ClientSession(
            server.url, connector=aiohttp.TCPConnector(ssl=False), headers=headers
        ) as http,
    ):

        async def ask(method: str, version: str, name: str = "", **more: Any) -> Any:
            path = f"/apis/example.com/{version}/namespaces/default/links{name}"
            async with http.request(method, path, **more) as answer:
                return json.loads(await answer.read())

        definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
        async with http.post(definitions, json=webhook.definition(server)) as answer:
            assert answer.status == 201, await answer.text()
        async with asyncio.timeout(60):
            while (await ask("GET", "v2")).get("kind") != "LinkList":
                await asyncio.sleep(0)
        link = {"metadata": {"name": "a"}, "spec": {"address": "db:1"}}
        link |= {"apiVersion": "example.com/v1", "kind": "Link"}
        made = await ask("POST", "v1", json=link)
        seen = await ask("GET", "v2", "/a")
        assert seen["spec"] == {"host": "db", "port": "1"}
        assert (seen["apiVersion"], seen["kind"]) == ("example.com/v2", "Link")
        assert seen["metadata"]["uid"] == made["metadata"]["uid"]
        assert seen["metadata"]["labels"] == {"by": "webhook"}
        # One conversion serves all readers of that version.
        assert (await ask("GET", "v2"))["items"][0]["spec"] == seen["spec"]
        table = await ask("GET", "v2", headers=TABLE)
        assert table["rows"][0]["cells"] == ["a", "db", "1"]
        assert webhook.asked == 1
        # A change in one version is one in the other.
        watching = asyncio.create_task(first_line(http, made["metadata"]["resourceVersion"]))
        patch = {"Content-Type": "application/merge-patch+json"}
        changed = await ask("PATCH", "v2", "/a", json={"spec": {"port": "2"}}, headers=patch)
        assert changed["spec"] == {"host": "db", "port": "2"}
        assert (await ask("GET", "v1", "/a"))["spec"] == {"address": "db:2"}
        event = await watching
        assert (event["type"], event["object"]["spec"]) == ("MODIFIED", {"address": "db:2"})
        webhook.refusal = "not today"
        await ask("PATCH", "v2", "/a", json={"spec": {"port": "3"}}, headers=patch)
        refused = await ask("GET", "v1", "/a")
        assert refused["code"] == 500
        assert refused["message"] == (
            "conversion webhook for example.com/v2, Kind=Link failed: not today"
        )
        webhook.refusal = ""
        gone = await ask("DELETE", "v1")
        assert [each["spec"] for each in gone["items"]] == [{"address": "db:3"}]


async def first_line(http: aiohttp.ClientSession, revision: str) -> Any:
    """The first event of a watch in v1."""
    query = {"watch": "true", "resourceVersion": revision}
    path = "/apis/example.com/v1/namespaces/default/links"
    async with http.get(path, params=query) as answer:
        return json.loads(await answer.content.readline())
