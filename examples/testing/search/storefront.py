"""A storefront whose page must load even when its recommendations are unavailable.

The planted bug: the request for recommendations has no timeout.  The fallback handles a service
that rejects connections, but not one that stops responding.
"""

import aiohttp
from aiohttp import web


def recommendations_app() -> web.Application:
    """Return the optional service."""

    async def recommend(_: web.Request) -> web.Response:
        return web.json_response(["pear", "plum"])

    app = web.Application()
    app.router.add_get("/", recommend)
    return app


def storefront_app(*, timeout_s: float | None) -> web.Application:
    """Return the storefront, which waits up to ``timeout_s`` for recommendations."""

    async def page(_: web.Request) -> web.Response:
        try:
            async with (
                aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=timeout_s)) as http,
                http.get("http://recommendations/") as response,
            ):
                recommended = await response.json()
        except aiohttp.ClientError, TimeoutError:
            recommended = []
        return web.json_response({"product": "apple", "recommended": recommended})

    app = web.Application()
    app.router.add_get("/", page)
    return app
