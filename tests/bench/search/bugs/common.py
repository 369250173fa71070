"""What the applications with planted bugs share.

A dictionary that a test creates stands for a disk: it survives crashes.  What a factory creates is
memory.  These files also run against earlier releases, so they use only their API.
"""

import asyncio
import contextlib
import os

import aiohttp
import pytest
from aiohttp import web

IS_FIXED = os.environ.get("BUG") == "fixed"
search = pytest.mark.podwire(time="virtual", explore=500, seed=int(os.environ.get("SEED", "0")))
TIMEOUT = aiohttp.ClientTimeout(total=0.5)
# For the work that is left when all faults are healed.
PATIENCE_S = 60


def application(*background, **handlers):
    """Serve ``POST /NAME/KEY`` with each handler, and run the other coroutine functions."""

    async def handle(request):
        is_done = await handlers[request.match_info["name"]](request.match_info["key"])
        return web.Response(status=503 if is_done is False else 200)

    async def tasks(_):
        running = [asyncio.create_task(each()) for each in background]
        yield
        for task in running:
            task.cancel()

    app = web.Application()
    app.router.add_post("/{name}/{key}", handle)
    app.cleanup_ctx.append(tasks)
    return app


def collector(keys):
    """Return an application that stores each key that is put."""

    async def put(key):
        keys.add(key)

    return lambda: application(put=put)


async def post(url, http=None):
    """Return whether a request succeeded."""
    async with contextlib.AsyncExitStack() as stack:
        http = http or await stack.enter_async_context(aiohttp.ClientSession(timeout=TIMEOUT))
        try:
            async with http.post(f"http://{url}") as response:
                return response.ok
        except aiohttp.ClientError, TimeoutError:
            return False


async def submit(cluster, url, count=12):
    """Send numbered requests under faults; return the keys of those that were acknowledged."""
    accepted = set()
    async with cluster.session(timeout=aiohttp.ClientTimeout(total=2)) as http, cluster.chaos():
        for key in map(str, range(count)):
            if await post(f"{url}/{key}", http):
                accepted.add(key)
            await asyncio.sleep(0.5)
    return accepted


async def settle(condition):
    """Give the background work time to finish."""
    for _ in range(PATIENCE_S):
        if condition():
            return
        await asyncio.sleep(1)


class Client:
    """Sends requests over connections that stay open, so that each takes one round trip."""

    def __init__(self):
        self._http = None

    async def post(self, url):
        """Return whether a request succeeded."""
        self._http = self._http or aiohttp.ClientSession(timeout=TIMEOUT)
        return await post(url, self._http)

    async def close_at_exit(self):
        """Pass this to ``application``."""
        try:
            await asyncio.Event().wait()
        finally:
            if self._http is not None:
                await self._http.close()
