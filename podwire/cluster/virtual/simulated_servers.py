"""A stub of the API server, for pod networks that run without Kubernetes (``start_nodes``)."""

from __future__ import annotations

import asyncio
import itertools
import json
from typing import Any

from aiohttp import web


class SimulatedApi:
    """An API server that has Nodes, all namespaces, and the ConfigMaps that clients write."""

    def __init__(self) -> None:
        # The names of all Nodes; the caller adds and removes them.
        self.nodes: set[str] = set()
        self._config_maps: dict[str, dict[str, Any]] = {}
        self._versions = itertools.count(1)

    async def listen(self, host: str, port: int) -> None:
        """Start serving on the simulated host of the calling task."""
        runner = web.ServerRunner(web.Server(self._respond, access_log=None))
        await runner.setup()
        await web.TCPSite(runner, host, port).start()

    async def _respond(self, request: web.BaseRequest) -> web.StreamResponse:
        *_, collection, name = request.path.split("/")
        reads = request.method == "GET"
        if collection == "namespaces" and reads:
            return _json({"kind": "Namespace", "apiVersion": "v1", "metadata": {"name": name}})
        if collection == "nodes" and reads and name in self.nodes:
            return _json({"kind": "Node", "apiVersion": "v1", "metadata": {"name": name}})
        if collection == "configmaps" and reads and name in self._config_maps:
            return _json(self._config_maps[name])
        if "configmaps" in (collection, name) and request.method in ("POST", "PUT"):
            return self._write(await request.json())
        if not reads or collection in ("nodes", "configmaps"):
            return _error(404, "NotFound")
        if "watch" in request.query:
            events = web.StreamResponse(headers={"Content-Type": "application/json"})
            await events.prepare(request)
            # Nothing ever changes.
            await asyncio.get_running_loop().create_future()
        return _json({"kind": "List", "metadata": {"resourceVersion": "1"}, "items": []})

    def _write(self, document: dict[str, Any]) -> web.StreamResponse:
        """Create a ConfigMap, or change the version that the client has read."""
        metadata = document["metadata"]
        known = self._config_maps.get(metadata["name"], {}).get("metadata", {})
        if metadata.get("resourceVersion") != known.get("resourceVersion"):
            return _error(409, "Conflict")
        metadata["resourceVersion"] = str(next(self._versions))
        self._config_maps[metadata["name"]] = document
        return _json(document)


def _error(code: int, reason: str) -> web.StreamResponse:
    return _json({"kind": "Status", "code": code, "reason": reason}, code)


def _json(value: object, status: int = 200) -> web.Response:
    return web.Response(text=json.dumps(value), status=status, content_type="application/json")
