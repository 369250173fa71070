"""DockerCoins' rng: random bytes, for one request at a time.

That is the bottleneck which the lesson looks for: a pod serves at most 10 requests a second.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.shell.context import whole_number
from podwire.emulator.userland.workloads.dockercoins import TAGS, WORK_S, names_of, wants_debug
from podwire.emulator.userland.workloads.entry_point import checked
from podwire.emulator.userland.workloads.go_program import listen_and_serve
from podwire.emulator.userland.workloads.image import ETC_FILES, Image
from podwire.emulator.userland.workloads.python_http import flask_response, flask_starts

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.emulator.userland.workloads.context import ContainerContext

# The program itself has no limit; the worker requests 32.
MAX_BYTES: Final = 1024 * 1024


async def rng(ctx: ContainerContext) -> int:
    """Paths: / (the pod's name), /N (N random bytes after 0.1 s)."""
    turn = asyncio.Lock()

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        async with turn:
            count = whole_number(request.path[1:])
            if request.path != "/" and count is None:
                return flask_response(ctx, request, 404)
            if request.method not in ("GET", "HEAD"):
                return flask_response(ctx, request, 405)
            if count is None:
                return flask_response(
                    ctx, request, 200, f"RNG running on {ctx.hostname}\n".encode()
                )
            await asyncio.sleep(WORK_S)
            if count > MAX_BYTES:
                return flask_response(ctx, request, 500)
            kind = "application/octet-stream"
            return flask_response(ctx, request, 200, ctx.rng.randbytes(count), kind)

    flask_starts(ctx, "rng", 80, debug=wants_debug(ctx))
    return await listen_and_serve(ctx, handle, 80, is_dual=False)


IMAGE: Final = Image(
    names=names_of("rng"),
    tags=TAGS,
    size_bytes=57_315_020,
    cmd=("python", "rng.py"),
    exposed_ports=("80/tcp",),
    style="busybox",
    libc="musl",
    programs={"python": checked(rng, script="rng.py")},
    files=ETC_FILES,
    summary="DockerCoins: returns random bytes, one request at a time",
)
