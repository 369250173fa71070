"""Workers that take turns at increasing a counter, guarded by a lease.

The planted bug: the store does not fence.  A worker that pauses for longer than its lease
overwrites what the next holder wrote.  The corrected store rejects the tokens of earlier leases.
"""

import asyncio
import contextlib
import time
from collections.abc import AsyncGenerator

import aiohttp
from aiohttp import web

LEASE_S = 2


def store_app(writes: list[int], *, fencing: bool) -> web.Application:
    """Return the service that grants the lease, and appends the counter's values to ``writes``."""
    token, expires = 0, 0.0

    async def acquire(_: web.Request) -> web.Response:
        nonlocal token, expires
        if time.monotonic() < expires:
            raise web.HTTPConflict
        token, expires = token + 1, time.monotonic() + LEASE_S
        return web.json_response({"token": token, "value": writes[-1] if writes else 0})

    async def write(request: web.Request) -> web.Response:
        nonlocal expires
        update = await request.json()
        if update["token"] == token:
            expires = 0  # the holder releases the lease
        elif fencing:
            raise web.HTTPConflict
        writes.append(update["value"])
        return web.Response()

    app = web.Application()
    app.router.add_post("/lease", acquire)
    app.router.add_post("/counter", write)
    return app


def worker_app() -> web.Application:
    """Return a worker, which runs in the background for as long as its pod does."""

    async def working(_: web.Application) -> AsyncGenerator[None]:
        task = asyncio.create_task(_work())
        yield
        task.cancel()

    app = web.Application()
    app.cleanup_ctx.append(working)
    return app


async def _work() -> None:
    timeout = aiohttp.ClientTimeout(total=1)
    async with aiohttp.ClientSession(timeout=timeout, raise_for_status=True) as http:
        while True:
            with contextlib.suppress(aiohttp.ClientError, TimeoutError):
                lease = await (await http.post("http://store/lease")).json()
                await asyncio.sleep(0.5)  # the work, which normally takes a fraction of the lease
                update = {"token": lease["token"], "value": lease["value"] + 1}
                await http.post("http://store/counter", json=update)
            await asyncio.sleep(0.4)
