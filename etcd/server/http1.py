"""HTTP/1.1 on the client port: health, version, metrics, and the JSON API under /v3/.

Sources: etcd server/embed/serve.go, server/etcdserver/api/etcdhttp.
"""

from __future__ import annotations

import functools
import sys
from typing import TYPE_CHECKING

from aiohttp import web

from podwire.emulator.base.open_files import soft_limit
from podwire.emulator.net.aio.stack_http import StoppableServer
from podwire.etcd.core.encoding import gojson
from podwire.etcd.core.pb import rpc_pb2 as pb
from podwire.etcd.server.config import CLUSTER_VERSION, SERVER_VERSION
from podwire.etcd.server.json_api import JsonApi

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Callable, Iterable

    from podwire.etcd.server.member import Member
    from podwire.etcd.server.metrics import Metrics
    from podwire.etcd.server.services import Services
    from podwire.etcd.server.v2 import V2Keys
    from podwire.etcd.server.v2http import V2Handler

_CORS = {
    "Access-Control-Allow-Headers": "accept, content-type, authorization",
    "Access-Control-Allow-Methods": "POST, GET, OPTIONS, PUT, DELETE",
    "Access-Control-Allow-Origin": "*",
}


_PLAIN = {**_CORS, "X-Content-Type-Options": "nosniff"}
_NO_WEB_PAGES = "etcd accepts requests of web pages only with 'etcdctl auth enable' or --open\n"
# Time for clients to read their last responses when the server stops.
SHUTDOWN_TIMEOUT_S = 1.0
# A single member that responds at all passes all checks but data_corruption.
LIVE_CHECKS = ("serializable_read",)
READY_CHECKS = ("data_corruption", "serializable_read", "linearizable_read")


class Http1Server:
    """The HTTP/1.1 server of a member, for connections that another listener accepted."""

    def __init__(self, member: Member, services: Services, only: tuple[str, ...] = ()) -> None:
        """``only``: the paths that are served, empty for all."""
        self._member = member
        self._services = services
        self._only = only
        # Handlers are cancelled when their client disconnects, so that waiting calls end.
        self._server = StoppableServer(self._handle, access_log=None, handler_cancellation=True)
        self._v2_handler: V2Handler | None = None
        self._metrics_renderer: Metrics | None = None
        self._json_api = JsonApi(member, services, _CORS)
        checks = functools.partial(functools.partial, self._checks)
        self._pages: dict[str, Callable[[web.BaseRequest], web.Response]] = {
            "/health": self._health,
            "/version": self._version,
            "/debug/vars": self._vars,
            "/metrics": self._metrics,
            "/livez": checks(LIVE_CHECKS),
            "/readyz": checks(READY_CHECKS),
            **{f"/livez/{name}": checks((name,)) for name in LIVE_CHECKS},
            **{f"/readyz/{name}": checks((name,)) for name in READY_CHECKS},
        }

    @property
    def connections(self) -> int:
        """Number of open connections."""
        return len(self._server.connections)

    def protocol(self) -> asyncio.Protocol:
        """Return the protocol of a new connection."""
        return self._server()

    async def close(self) -> None:
        """End waiting calls, close all connections."""
        self._json_api.end_calls()
        # This closes idle connections; the others write their responses first.
        self._server.pre_shutdown()
        await self._server.shutdown(timeout=SHUTDOWN_TIMEOUT_S)

    async def _handle(self, request: web.BaseRequest) -> web.StreamResponse:
        path = request.path
        if self._only and path not in self._only:
            return web.Response(status=404, text="404 page not found\n", headers=_CORS)
        if "Origin" in request.headers and self._trusts_sockets():
            return web.Response(status=403, text=_NO_WEB_PAGES)
        if request.method == "OPTIONS":
            return web.Response(headers=_CORS)
        page = self._pages.get(path)
        if page is not None:
            if request.method != "GET":
                text, headers = "Method Not Allowed\n", {**_PLAIN, "Allow": "GET"}
                return web.Response(status=405, text=text, headers=headers)
            return page(request)
        if self._member.v2 is not None and path.startswith("/v2/"):
            return await self._v2(self._member.v2).handle(request)
        if path.startswith("/v3beta/"):
            path = path.replace("/v3beta/", "/v3/", 1)
        if path == "/v3":
            return web.Response(status=301, headers={**_CORS, "Location": "/v3/"})
        if not path.startswith("/v3/"):
            return web.Response(status=404, text="404 page not found\n", headers=_PLAIN)
        return await self._json_api.handle(request, path)

    def _trusts_sockets(self) -> bool:
        """Whether a socket's owner is the only check, which any page in their browser passes."""
        return not (self._member.auth.enabled or self._member.env.guard.is_open)

    # Monitoring pages -------------------------------------------------------------------

    def _metrics(self, _: web.BaseRequest) -> web.Response:
        if self._metrics_renderer is None:
            from podwire.etcd.server.metrics import Metrics

            self._metrics_renderer = Metrics(self._member, self._services)
        headers = {**_CORS, "Content-Type": "text/plain; version=0.0.4; charset=utf-8"}
        return web.Response(body=self._metrics_renderer.text(), headers=headers)

    def _version(self, _: web.BaseRequest) -> web.Response:
        text = gojson.dumps({"etcdserver": SERVER_VERSION, "etcdcluster": CLUSTER_VERSION})
        headers = {**_CORS, "Content-Type": "application/json"}
        return web.Response(body=text.encode(), headers=headers)

    def _v2(self, keys: V2Keys) -> V2Handler:
        if self._v2_handler is None:
            from podwire.etcd.server.v2http import V2Handler

            self._v2_handler = V2Handler(keys, _CORS)
        return self._v2_handler

    def _health(self, request: web.BaseRequest) -> web.Response:
        alarm = self._alarm(request.query.getall("exclude", []))
        reason = f"ALARM {alarm}" if alarm else ""
        body = gojson.dumps({"health": "false" if alarm else "true", "reason": reason})
        return web.Response(status=503 if alarm else 200, text=body, headers=_CORS)

    def _alarm(self, excluded: list[str]) -> str | None:
        names = (pb.AlarmType.Name(alarm) for _, alarm in self._member.engine.alarms)
        return next((name for name in names if name not in excluded), None)

    def _checks(self, names: Iterable[str], request: web.BaseRequest) -> web.Response:
        """/livez and /readyz, or one of their checks (server/etcdserver/api/etcdhttp/health.go)."""
        excluded = request.query.getall("exclude", [])
        lines, failed = "", False
        for name in names:
            if name in excluded:
                continue
            corrupt = pb.CORRUPT in (alarm for _, alarm in self._member.engine.alarms)
            if name == "data_corruption" and corrupt:
                failed = True
                lines += f"[-]{name} failed: alarm activated: CORRUPT\n"
            else:
                lines += f"[+]{name} ok\n"
        if failed:
            return web.Response(status=503, text=lines + "\n", headers=_PLAIN)
        return web.Response(
            text=(lines if "verbose" in request.query else "") + "ok\n", headers=_PLAIN
        )

    def _vars(self, _: web.BaseRequest) -> web.Response:
        """/debug/vars: Go's expvar without the Go runtime's own (memstats)."""
        engine = self._member.engine
        member = f"{engine.member_id:x}"
        index = engine.raft_index
        progress = {"match": index, "next": index + 1, "state": "StateReplicate"}
        status = {"id": member, "term": engine.raft_term, "vote": member, "commit": index}
        status |= {"lead": member, "raftState": "StateLeader", "applied": index}
        status |= {"progress": {member: progress}, "leadtransferee": "0"}
        limit = soft_limit()
        shown = {"cmdline": sys.argv, "file_descriptor_limit": limit, "raft.status": status}
        lines = ",\n".join(f'"{name}": {gojson.dumps(value)}' for name, value in shown.items())
        headers = {**_CORS, "Content-Type": "application/json; charset=utf-8"}
        return web.Response(body=f"{{\n{lines}\n}}\n".encode(), headers=headers)
