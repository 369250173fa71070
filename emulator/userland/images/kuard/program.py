"""kuard's server: its page, its API, the container's files."""

from __future__ import annotations

import asyncio
import datetime
import html
import json
import zlib
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import unquote

from podwire.emulator.base import task_order
from podwire.emulator.base.go.flags import flag_value
from podwire.emulator.base.http_head import to_bytes
from podwire.emulator.userland.images.agnhost.certificate import CertificateError, server_context
from podwire.emulator.userland.images.agnhost.files import file_response
from podwire.emulator.userland.images.agnhost.server_base import error_response, not_found, query_of
from podwire.emulator.userland.images.kuard.keygen import DEFAULTS, KeyGen
from podwire.emulator.userland.images.kuard.names import QueryError, resolve
from podwire.emulator.userland.images.kuard.probe import Probe
from podwire.emulator.userland.images.kuard.queues import QueueError, Queues
from podwire.emulator.userland.shell.context import whole_number
from podwire.emulator.userland.workloads.go_program import listen_and_serve, log, text_response
from podwire.emulator.userland.workloads.httpd import Response, body_of, client_of

if TYPE_CHECKING:
    from collections.abc import Mapping

    from aiohttp import web

    from podwire.emulator.userland.workloads.context import ContainerContext

PAGE: Final = Path(__file__).parents[1] / "pages" / "kuard.html"
# The same program answers below each of these, for exercises with several paths.
PREFIXES: Final = ("/a", "/b", "/c")
# What the memory API reports; nothing is allocated.
BASE_BYTES: Final = 3_500_000
_HTTP: Final = ":8080"
_HTTPS: Final = ":8443"


def _json(value: Any) -> web.Response:
    body = json.dumps(value, separators=(",", ":")).encode()
    return Response(body=body, headers={"Content-Type": "application/json"})


def _flag(ctx: ContainerContext, name: str, default: str = "") -> str:
    """The value of a flag; one without a value is ``true``."""
    if f"--{name}" in ctx.argv and default == "false":
        return "true"
    return flag_value(ctx.argv, name, default)


def _typed(found: Mapping[str, Any], defaults: Mapping[str, Any]) -> dict[str, Any]:
    """The fields that have a default, each of its type; raises QueueError for another one."""
    typed = {}
    for name, default in defaults.items():
        value = found.get(name)
        typed[name] = default if value is None else value
        if type(typed[name]) is not type(default):
            wanted = type(default).__name__
            raise QueueError(
                f"json: cannot unmarshal {name}: {json.dumps(value)} is not of type {wanted}"
            )
    return typed


class _Kuard:
    def __init__(self, ctx: ContainerContext, version: str) -> None:
        self._ctx = ctx
        self._version = version
        self._probes = {
            "healthy": Probe(self._number("liveness-fail-next")),
            "ready": Probe(self._number("readiness-fail-next")),
        }
        self._allocated = 0
        self._queues = Queues(self._message)
        self.keygen = KeyGen(ctx, lambda text: log(ctx, text))
        self.keygen.configure(
            {
                "enable": _flag(ctx, "keygen-enable", "false") == "true",
                "numToGen": self._number("keygen-num-to-gen"),
                "timeToRun": self._number("keygen-time-to-run"),
                "exitOnComplete": _flag(ctx, "keygen-exit-on-complete", "false") == "true",
                "exitCode": self._number("keygen-exit-code"),
                "memQServer": _flag(ctx, "keygen-memq-server"),
                "memQQueue": _flag(ctx, "keygen-memq-queue"),
            }
        )

    def _number(self, name: str) -> int:
        text = _flag(self._ctx, name, "0")
        return -(whole_number(text[1:]) or 0) if text[:1] == "-" else whole_number(text) or 0

    def _message(self, body: str) -> dict[str, str]:
        moment = datetime.datetime.fromtimestamp(self._ctx.clock.time(), datetime.UTC)
        return {
            "kind": "message",
            "id": self._ctx.rng.randbytes(16).hex(),
            "body": body,
            "creationTimestamp": moment.isoformat().replace("+00:00", "Z"),
        }

    def log_start(self) -> None:
        """The lines before it serves."""
        config, ctx = self.keygen.config, self._ctx
        settings = {
            "address": _flag(ctx, "address", _HTTP),
            "debug": False,
            "debug-sitedata-dir": "./sitedata",
            "keygen": {
                "enable": config["enable"],
                "exit-code": config["exitCode"],
                "exit-on-complete": config["exitOnComplete"],
                "memq-queue": config["memQQueue"],
                "memq-server": config["memQServer"],
                "num-to-gen": config["numToGen"],
                "time-to-run": config["timeToRun"],
            },
            "liveness": {"fail-next": self._probes["healthy"].fail_next},
            "readiness": {"fail-next": self._probes["ready"].fail_next},
            "tls-address": _HTTPS,
            "tls-dir": "/tls",
        }
        log(ctx, f"Starting kuard version: {self._version}")
        log(ctx, "*" * 70)
        log(ctx, "* WARNING: This server may expose sensitive")
        log(ctx, "* and secret information. Be careful.")
        log(ctx, "*" * 70)
        log(ctx, f"Config: \n{json.dumps(settings, indent=2)}")

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Answer one request."""
        log(self._ctx, f"{client_of(request)} {request.method} {request.raw_path}")
        path, prefix = unquote(request.raw_path.partition("?")[0]), ""
        if path[:2] in PREFIXES and path[2:3] in ("", "/"):
            prefix, path = path[:2], path[2:] or "/"
        try:
            return await self._answer(request, path, prefix) or not_found()
        except (QueueError, QueryError, json.JSONDecodeError, AttributeError) as error:
            return error_response(str(error), 400)

    async def _answer(
        self, request: web.BaseRequest, path: str, prefix: str
    ) -> web.StreamResponse | None:
        name, _, rest = path[1:].partition("/")
        call = (request.method, name, rest)
        match call:
            case ("GET", "", "") | ("GET", "-", _):
                return self._page(request, prefix)
            case ("GET", "fs", _):
                return file_response(self._ctx, f"/{rest}")
            case ("GET", "healthy" | "ready", ""):
                status, text = self._probes[name].call(self._ctx.clock.time())
                return Response(
                    status=status, body=to_bytes(text), headers={"Content-Type": "text/plain"}
                )
            case ("GET" | "PUT", "healthy" | "ready", "api"):
                probe = self._probes[name]
                if request.method == "PUT":
                    settings = _typed(await self._body(request), {"failNext": 0})
                    probe.fail_next = settings["failNext"]
                return _json(probe.show(f"/{name}", self._ctx.clock.time()))
            case ("GET", "env", "api"):
                return _json({"commandLine": self._ctx.argv, "env": self._ctx.env})
            case (_, "mem", _):
                return self._memory(request, rest)
            case ("POST", "dns", "api"):
                body = await self._body(request)
                kind, wanted = str(body.get("type", "")), str(body.get("name", ""))
                return _json({"result": await resolve(self._ctx, kind, wanted)})
            case ("GET" | "PUT", "keygen", ""):
                if request.method == "PUT":
                    self.keygen.configure(_typed(await self._body(request), DEFAULTS))
                return _json(self.keygen.show())
            case (_, "memq", _) if rest.startswith("server/"):
                return await self._queue(request, rest.split("/")[1:])
        return None

    async def _body(self, request: web.BaseRequest) -> dict[str, Any]:
        found = json.loads(await body_of(request))
        if not isinstance(found, dict):
            raise QueueError("json: cannot unmarshal: expected an object")
        return found

    def _page(self, request: web.BaseRequest, prefix: str) -> web.Response:
        version = request.version
        headers = "\n".join(f"{name}: {value}" for name, value in request.headers.items())
        protocol = f"HTTP/{version.major}.{version.minor}"
        context = {
            "urlBase": prefix,
            "hostname": self._ctx.hostname,
            "addrs": [each for each in self._ctx.addresses[1:] if ":" not in each],
            "version": self._version,
            "versionColor": f"hsl({zlib.crc32(self._version.encode()) % 360},100%,50%)",
            "requestDump": f"{request.method} {request.raw_path} {protocol}\n{headers}",
            "requestProto": protocol,
            "requestAddr": client_of(request),
        }
        # "<" would end the script.
        text = json.dumps(context).replace("<", "\\u003c")
        page = PAGE.read_text().replace("{context}", text)
        page = page.replace("{hostname}", html.escape(self._ctx.hostname))
        return Response(body=page.encode(), headers={"Content-Type": "text/html"})

    def _memory(self, request: web.BaseRequest, action: str) -> web.Response | None:
        match request.method, action:
            case "GET", "api":
                used = BASE_BYTES + self._allocated
                names = ("Alloc", "Sys", "HeapAlloc", "HeapSys", "HeapInuse")
                return _json({"memStats": dict.fromkeys(names, used)})
            case "POST", "api/alloc":
                size = whole_number(query_of(request).get("size", ""))
                if size is None:
                    return error_response("bad size param", 400)
                self._allocated += size
                return text_response("")
            case "POST", "api/clear":
                self._allocated = 0
                return text_response("")
        return None

    async def _queue(self, request: web.BaseRequest, words: list[str]) -> web.Response | None:
        queues = self._queues
        match request.method, words:
            case "GET", ["stats"]:
                return _json(queues.stats())
            case "PUT", ["queues", name]:
                queues.create(name)
            case "DELETE", ["queues", name]:
                queues.delete(name)
            case "POST", ["queues", name, "drain"]:
                queues.drain(name)
            case "POST", ["queues", name, "enqueue"]:
                body = await body_of(request)
                return _json(queues.put(name, body.decode("utf-8", "replace")))
            case "POST", ["queues", name, "dequeue"]:
                message = queues.take(name)
                return Response(status=204) if message is None else _json(message)
            case _:
                return None
        return text_response("")


async def kuard(ctx: ContainerContext, version: str) -> int:
    """Serve until SIGTERM, or until a workload that exits on completion finishes."""
    app = _Kuard(ctx, version)
    app.log_start()
    address = _flag(ctx, "address", _HTTP)
    host, _, port = address.rpartition(":")
    serving = []
    if ctx.files.exists("/tls/kuard.crt") and ctx.files.exists("/tls/kuard.key"):
        try:
            tls = server_context(ctx, "/tls/kuard.crt", "/tls/kuard.key")
        except CertificateError as error:
            log(ctx, str(error))
            return 1
        log(ctx, f"Serving HTTPS on {_HTTPS}")
        serving.append(listen_and_serve(ctx, app.handle, int(_HTTPS[1:]), tls=tls))
    else:
        log(ctx, "Could not find certificates to serve TLS")
    log(ctx, f"Serving on HTTP on {address}")
    serving.append(listen_and_serve(ctx, app.handle, int(port or 8080), host=host))
    tasks = [asyncio.ensure_future(each) for each in (*serving, app.keygen.run())]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return next(iter(done)).result()
    finally:
        for task in tasks:
            task.cancel()
        await task_order.join(*tasks)
