"""DockerCoins' web page: a chart of the mining speed, from the counters in Redis."""

from __future__ import annotations

import asyncio
import json
import socket
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.emulator.base import linux
from podwire.emulator.base.backoff import Backoff, BackoffPolicy
from podwire.emulator.base.http_head import to_bytes
from podwire.emulator.userland.workloads.dockercoins import TAGS, names_of
from podwire.emulator.userland.workloads.entry_point import checked
from podwire.emulator.userland.workloads.go_program import listen_and_serve
from podwire.emulator.userland.workloads.httpd import Response
from podwire.emulator.userland.workloads.image import ETC_FILES, File, Image
from podwire.emulator.userland.workloads.redis_client import PORT, RedisClient, RedisError
from podwire.emulator.userland.workloads.web_site import path_of, type_of

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.emulator.userland.workloads.context import ContainerContext

PAGE: Final = Path(__file__).parents[1] / "pages" / "dockercoins.html"
DOCUMENT_ROOT: Final = "/files"
# Between attempts to reach Redis.  The original has no maximum, and so may need minutes after Redis
# is back.
RETRY: Final = BackoffPolicy(0.2, 5.0, factor=1.7)


class WebUi:
    """One run of the program."""

    def __init__(self, ctx: ContainerContext) -> None:
        self._ctx = ctx
        self._redis: RedisClient | None = None
        self._connected = asyncio.Event()

    async def run(self) -> int:
        """Serve port 80 until SIGTERM."""
        async with asyncio.TaskGroup() as group:
            connecting = group.create_task(self._stay_connected())
            self._ctx.print("WEBUI running on port 80")
            status = await listen_and_serve(self._ctx, self._handle, 80)
            connecting.cancel()
        return status

    async def _stay_connected(self) -> None:
        backoff = Backoff(RETRY)
        while True:
            try:
                self._redis = await RedisClient.connect(self._ctx.network, "redis")
            except OSError as error:
                self._ctx.print_error(f"Redis error {_described(error)}")
                await asyncio.sleep(backoff.next_delay_s())
                continue
            backoff.reset()
            self._connected.set()
            try:
                await self._redis.lost.wait()
            finally:
                self._connected.clear()
                self._redis.close()

    async def _handle(self, request: web.BaseRequest) -> web.StreamResponse:
        path = path_of(request.raw_path)
        if request.method not in ("GET", "HEAD") or path is None:
            return _response(404, _no_page(request), "text/html; charset=utf-8")
        if path == "/":
            text = b"Found. Redirecting to /index.html"
            return _response(302, text, "text/plain; charset=utf-8", Location="/index.html")
        if path == "/json":
            return _response(200, await self._counters(), "application/json; charset=utf-8")
        files, target = self._ctx.files, DOCUMENT_ROOT + path
        if files.exists(target) and not files.is_dir(target):
            kind = type_of(target)
            if kind.startswith("text/"):
                kind += "; charset=UTF-8"
            return _response(200, files.read(target), kind)
        return _response(404, _no_page(request), "text/html; charset=utf-8")

    async def _counters(self) -> bytes:
        """The document for the chart; while Redis is away, this waits."""
        while True:
            await self._connected.wait()
            assert self._redis is not None
            document: dict[str, object] = {}
            try:
                document["coins"] = await self._redis.call("HLEN", "wallet")
                hashes = await self._redis.call("GET", "hashes")
                text = hashes.decode("utf-8", "replace") if isinstance(hashes, bytes) else hashes
                document["hashes"] = text
            except RedisError as error:
                self._ctx.print_error(f"Redis error {error}")
            except OSError:
                # ``lost`` is set, but _stay_connected has not run yet.
                self._connected.clear()
                continue
            document["now"] = round(self._ctx.clock.time(), 3)
            return json.dumps(document, separators=(",", ":")).encode()


def _described(error: OSError) -> str:
    """The error in the words of Node.js and its client."""
    if isinstance(error, socket.gaierror):
        name = "ENOTFOUND" if linux.errno_of(error) == linux.EAI_NONAME else "EAI_AGAIN"
        cause = f"getaddrinfo {name} redis redis:{PORT}"
    else:
        cause = f"connect {linux.reason(error)} redis:{PORT}"
    return f"Error: Redis connection to redis:{PORT} failed - {cause}"


def _no_page(request: web.BaseRequest) -> bytes:
    text = request.raw_path.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")
    line = f"<pre>Cannot {request.method} {text}</pre>"
    return to_bytes(f"<!DOCTYPE html>\n<title>Error</title>\n{line}\n")


def _response(status: int, body: bytes, kind: str, **headers: str) -> web.Response:
    return Response(
        status=status,
        body=body,
        headers={"X-Powered-By": "Express", **headers, "Content-Type": kind},
    )


async def webui(ctx: ContainerContext) -> int:
    """Paths: /json (the counters), and the files of the page."""
    return await WebUi(ctx).run()


IMAGE: Final = Image(
    names=names_of("webui"),
    tags=TAGS,
    size_bytes=74_104_882,
    cmd=("node", "webui.js"),
    exposed_ports=("80/tcp",),
    style="busybox",
    libc="musl",
    programs={"node": checked(webui, script="webui.js")},
    files={**ETC_FILES, f"{DOCUMENT_ROOT}/index.html": File(PAGE.read_bytes())},
    summary="DockerCoins: the web UI that shows the hash rate",
)
