"""DockerCoins' hasher: SHA-256 of what is posted, for many requests at a time."""

from __future__ import annotations

import asyncio
import hashlib
from typing import TYPE_CHECKING, Final

from aiohttp import web

from podwire.emulator.userland.workloads.dockercoins import TAGS, WORK_S, names_of
from podwire.emulator.userland.workloads.entry_point import checked
from podwire.emulator.userland.workloads.go_program import listen_and_serve
from podwire.emulator.userland.workloads.httpd import peer_of
from podwire.emulator.userland.workloads.image import ETC_FILES, Image
from podwire.emulator.userland.workloads.web_site import log_time

if TYPE_CHECKING:
    from podwire.emulator.userland.workloads.context import ContainerContext

_HTML: Final = {
    "Content-Type": "text/html;charset=utf-8",
    "X-XSS-Protection": "1; mode=block",
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "SAMEORIGIN",
}
_TEXT: Final = {"Content-Type": "text/plain", "X-Content-Type-Options": "nosniff"}


async def hasher(ctx: ContainerContext) -> int:
    """``GET /`` returns the pod's name; ``POST /`` responds with the hash after 0.1 s."""

    async def answer(request: web.BaseRequest) -> tuple[int, bytes]:
        if request.path == "/" and request.method in ("GET", "HEAD"):
            return 200, f"HASHER running on {ctx.hostname}\n".encode()
        if request.path == "/" and request.method == "POST":
            body = await request.read()
            await asyncio.sleep(WORK_S)
            return 200, hashlib.sha256(body).hexdigest().encode()
        return 404, b"<h1>Not Found</h1>"

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        began = ctx.clock.monotonic()
        status, body = await answer(request)
        headers = _TEXT if request.method == "POST" and status == 200 else _HTML
        version = request.version
        ctx.print_error(
            f"{peer_of(request)[0]} - - [{log_time(ctx.clock.time())}] "
            f'"{request.method} {request.raw_path} HTTP/{version.major}.{version.minor}" '
            f"{status} {len(body)} {ctx.clock.monotonic() - began:.4f}"
        )
        server = {"Server": "thin 1.7.2 codename Bachmanity"}
        return web.Response(status=status, body=body, headers=headers | server)

    for line in (
        "== Sinatra (v2.0.3) has taken the stage on 80 for development with backup from Thin",
        "Thin web server (v1.7.2 codename Bachmanity)",
        "Maximum connections set to 1024",
        "Listening on 0.0.0.0:80, CTRL+C to stop",
    ):
        ctx.print_error(line)
    return await listen_and_serve(ctx, handle, 80, is_dual=False)


IMAGE: Final = Image(
    names=names_of("hasher"),
    tags=TAGS,
    size_bytes=79_604_772,
    cmd=("ruby", "hasher.rb"),
    exposed_ports=("80/tcp",),
    style="busybox",
    libc="musl",
    programs={"ruby": checked(hasher, script="hasher.rb")},
    files=ETC_FILES,
    summary="DockerCoins: returns the SHA-256 of the request body",
)
