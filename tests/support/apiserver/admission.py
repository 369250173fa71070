"""Clients of an API server with admission control, and admission webhooks."""

from __future__ import annotations

import base64
import contextlib
import json
import ssl
from pathlib import Path
from typing import TYPE_CHECKING, Any

import aiohttp
from aiohttp import web

from tests.support.apiserver.api_servers import TOKEN, free_port

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable

    from tests.support.apiserver.api_servers import RunningApiServer

Obj = dict[str, Any]
GROUP = "/apis/admissionregistration.k8s.io/v1"
MAPS = "/api/v1/namespaces/default/configmaps"
PODS = "/api/v1/namespaces/default/pods"


class Client:
    """A client of the API server that records the warnings of the last response."""

    def __init__(self, session: aiohttp.ClientSession) -> None:
        self.session = session
        self.warnings: list[str] = []

    async def ask(self, method: str, path: str, body: Obj | None = None, **query: str) -> Obj:
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        async with self.session.request(
            method, path, json=body, params=query, headers={"Content-Type": kind}
        ) as answer:
            told = answer.headers.getall("Warning", [])
            self.warnings = [each.split('"', 1)[1][:-1].replace('\\"', '"') for each in told]
            found: Obj = await answer.json()
            return found

    async def create(self, path: str, name: str, **fields: Any) -> Obj:
        meta = {"name": name, **fields.pop("metadata", {})}
        if "example.com/" in path:  # a custom resource must name its type
            listed = await self.ask("GET", path)
            fields |= {
                "apiVersion": listed["apiVersion"],
                "kind": listed["kind"].removesuffix("List"),
            }
        return await self.ask("POST", path, {"metadata": meta, **fields})


@contextlib.asynccontextmanager
async def client_of(server: RunningApiServer) -> AsyncIterator[Client]:
    async with aiohttp.ClientSession(
        server.url,
        connector=aiohttp.TCPConnector(ssl=False),
        headers={"Authorization": f"Bearer {TOKEN}"},
    ) as session:
        yield Client(session)


class Hooks:
    """Webhooks on loopback; ``answers`` has the response to a request by the path."""

    def __init__(self) -> None:
        self.port = free_port()
        self.answers: dict[str, Callable[[Obj], Obj]] = {}
        self.asked: list[tuple[str, Obj]] = []

    async def _answer(self, request: web.Request) -> web.Response:
        review = await request.json()
        self.asked.append((request.path, review["request"]))
        response = {"uid": review["request"]["uid"], "allowed": True}
        response |= self.answers[request.path](review["request"])
        return web.json_response({**review, "request": None, "response": response})

    @contextlib.asynccontextmanager
    async def served(self, server: RunningApiServer) -> AsyncIterator[Hooks]:
        app = web.Application()
        app.router.add_post("/{path:.*}", self._answer)
        runner = web.AppRunner(app, shutdown_timeout=0.1)
        await runner.setup()
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(server.pki.cert, server.pki.key)
        await web.TCPSite(runner, "127.0.0.1", self.port, ssl_context=context).start()
        try:
            yield self
        finally:
            await runner.cleanup()

    def hook(self, server: RunningApiServer, path: str, resource: str, **fields: Any) -> Obj:
        """An entry of a configuration; the server's own CA has signed the certificate."""
        rule = {
            "operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": [resource],
        }  # fmt: skip
        bundle = base64.b64encode(Path(server.pki.ca).read_bytes()).decode()
        return {
            "name": f"{path}.example.com",
            "clientConfig": {"url": f"https://127.0.0.1:{self.port}/{path}", "caBundle": bundle},
            "rules": [rule],
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
            **fields,
        }


def patch(*operations: Obj) -> Obj:
    text = base64.b64encode(json.dumps(operations).encode()).decode()
    return {"patchType": "JSONPatch", "patch": text}
