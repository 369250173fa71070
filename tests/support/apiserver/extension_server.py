"""A small extension server: the group ``wardle.example.com`` with its flunders, kept in memory."""

from __future__ import annotations

import asyncio
import json
import ssl
from typing import TYPE_CHECKING, Any, Final

from aiohttp import WSMsgType, web

from podwire.cluster.state.authority import Authority

if TYPE_CHECKING:
    import datetime
    from pathlib import Path

Obj = dict[str, Any]

GROUP: Final = "wardle.example.com"
VERSION: Final = "v1alpha1"
BASE: Final = f"/apis/{GROUP}/{VERSION}"
KIND: Final = {"group": GROUP, "version": VERSION, "kind": "Flunder"}
VERBS: Final = ["create", "delete", "get", "list", "watch"]
RESOURCES: Final = [
    {
        "name": "flunders",
        "singularName": "flunder",
        "namespaced": True,
        "kind": "Flunder",
        "verbs": VERBS,
        "shortNames": ["fl"],
        "categories": ["all"],
    },
    {"name": "flunders/status", "singularName": "", "namespaced": True, "kind": "Flunder",
     "verbs": ["get"]},
]  # fmt: skip
# As servers before Kubernetes 1.23 have it.
OPENAPI: Final = {
    "swagger": "2.0",
    "info": {"title": "Wardle", "version": "v0"},
    "paths": {
        f"{BASE}/namespaces/{{namespace}}/flunders": {
            "post": {
                "parameters": [{"name": "dryRun", "in": "query", "type": "string"}],
                "responses": {"201": {"schema": {"$ref": "#/definitions/example.Flunder"}}},
                "x-kubernetes-action": "post",
                "x-kubernetes-group-version-kind": KIND,
            }
        }
    },
    "definitions": {
        "example.Flunder": {
            "description": "Flunder is what wardles have.",
            "type": "object",
            "properties": {
                "apiVersion": {"type": "string"},
                "kind": {"type": "string"},
                "metadata": {"type": "object"},
                "spec": {"$ref": "#/definitions/example.FlunderSpec"},
            },
            "x-kubernetes-group-version-kind": [KIND],
        },
        "example.FlunderSpec": {
            "description": "What a flunder refers to.",
            "type": "object",
            "properties": {"reference": {"type": "string", "description": "The name of another."}},
        },
        "example.Unused": {"type": "object"},
    },
}


def server_tls(folder: Path, names: list[str], client_ca: str, now: datetime.datetime) -> Any:
    """The context of a server with these names, and the CA (PEM) that has signed it.

    Clients may show a certificate of ``client_ca`` (PEM).
    """
    authority = Authority(folder, now)
    pair = authority.issue("server", "wardle", names=names)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pair.cert, pair.key)
    context.load_verify_locations(cadata=client_ca)
    context.verify_mode = ssl.CERT_OPTIONAL
    return context, authority.ca.cert.read_bytes()


class Wardle:
    """The server; ``asked`` are the headers of all requests, with the caller's certificate."""

    def __init__(self) -> None:
        self.flunders: dict[tuple[str, str], Obj] = {}
        self.asked: list[tuple[str, list[tuple[str, str]], str]] = []
        self.is_broken = False
        self._revision = 1
        # All events, by their revisions.
        self._history: dict[int, Obj] = {}
        self._watchers: list[asyncio.Queue[Obj]] = []

    def application(self) -> web.Application:
        """For aiohttp."""
        app = web.Application(middlewares=[self._note])
        app.router.add_get(BASE, self._resources)
        app.router.add_get("/openapi/v2", self._openapi)
        app.router.add_get(f"{BASE}/echo", self._echo)
        app.router.add_get(f"{BASE}/flunders", self._list)
        collection = f"{BASE}/namespaces/{{namespace}}/flunders"
        app.router.add_get(collection, self._list)
        app.router.add_post(collection, self._create)
        app.router.add_get(collection + "/{name}", self._get)
        app.router.add_delete(collection + "/{name}", self._delete)
        return app

    @web.middleware
    async def _note(self, request: web.Request, handler: Any) -> web.StreamResponse:
        assert request.transport is not None
        shown = request.transport.get_extra_info("peercert") or {}
        names = dict(part[0] for part in shown.get("subject", ()))
        self.asked.append((request.path, [*request.headers.items()], names.get("commonName", "")))
        if self.is_broken:
            raise web.HTTPInternalServerError(text="out of flunders")
        answer: web.StreamResponse = await handler(request)
        return answer

    async def _resources(self, request: web.Request) -> web.Response:
        found = {
            "kind": "APIResourceList",
            "apiVersion": "v1",
            "groupVersion": f"{GROUP}/{VERSION}",
        }
        return web.json_response(found | {"resources": RESOURCES})

    async def _openapi(self, request: web.Request) -> web.Response:
        return web.json_response(OPENAPI)

    async def _echo(self, request: web.Request) -> web.WebSocketResponse:
        socket = web.WebSocketResponse()
        await socket.prepare(request)
        async for message in socket:
            if message.type is WSMsgType.TEXT:
                await socket.send_str(message.data.upper())
        return socket

    def _changed(self, kind: str, obj: Obj) -> None:
        self._revision += 1
        obj["metadata"]["resourceVersion"] = str(self._revision)
        self._history[self._revision] = {"type": kind, "object": json.loads(json.dumps(obj))}
        for queue in self._watchers:
            queue.put_nowait({"type": kind, "object": obj})

    async def _create(self, request: web.Request) -> web.Response:
        obj = await request.json()
        meta = obj["metadata"]
        key = (request.match_info["namespace"], meta["name"])
        meta |= {"namespace": key[0], "uid": f"uid-{key[1]}-{self._revision}"}
        meta["creationTimestamp"] = "2026-01-01T00:00:00Z"
        self.flunders[key] = obj
        self._changed("ADDED", obj)
        return web.json_response(obj, status=201)

    async def _get(self, request: web.Request) -> web.Response:
        key = (request.match_info["namespace"], request.match_info["name"])
        return web.json_response(self.flunders[key]) if key in self.flunders else _missing(key[1])

    async def _delete(self, request: web.Request) -> web.Response:
        key = (request.match_info["namespace"], request.match_info["name"])
        if (obj := self.flunders.pop(key, None)) is None:
            return _missing(key[1])
        self._changed("DELETED", obj)
        return web.json_response({"kind": "Status", "apiVersion": "v1", "status": "Success"})

    async def _list(self, request: web.Request) -> web.StreamResponse:
        namespace = request.match_info.get("namespace", "")
        if request.query.get("watch") in ("true", "1"):
            return await self._watch(request)
        found = [obj for key, obj in self.flunders.items() if namespace in ("", key[0])]
        listed = {"kind": "FlunderList", "apiVersion": f"{GROUP}/{VERSION}"}
        meta = {"resourceVersion": str(self._revision)}
        return web.json_response({**listed, "metadata": meta, "items": found})

    async def _watch(self, request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse(headers={"Content-Type": "application/json"})
        await response.prepare(request)
        queue: asyncio.Queue[Obj] = asyncio.Queue()
        self._watchers.append(queue)
        # What has changed since the client's list.
        since = int(request.query.get("resourceVersion") or 0) or self._revision
        for revision in range(since + 1, self._revision + 1):
            queue.put_nowait(self._history[revision])
        try:
            while True:
                await response.write(json.dumps(await queue.get()).encode() + b"\n")
        finally:
            self._watchers.remove(queue)


def _missing(name: str) -> web.Response:
    text = f'flunders.{GROUP} "{name}" not found'
    status = {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure"}
    return web.json_response(
        {**status, "message": text, "reason": "NotFound", "code": 404}, status=404
    )
