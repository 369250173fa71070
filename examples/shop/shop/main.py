"""The shop's HTTP API."""

import json
import socket
from pathlib import Path

import asyncpg
from aiohttp import web

from shop import carts, database

PRICES = json.loads(Path("/etc/shop/prices.json").read_text())
POOL = web.AppKey("pool", asyncpg.Pool)
routes = web.RouteTableDef()


@routes.get("/products")
async def list_products(request):
    return web.json_response(PRICES)


@routes.put("/carts/{customer}/{product}")
async def add_to_cart(request):
    customer, product = request.match_info["customer"], request.match_info["product"]
    if product not in PRICES:
        raise web.HTTPNotFound
    await carts.add(request.app[POOL], customer, product)
    return web.Response(status=204)


@routes.get("/carts/{customer}")
async def show_cart(request):
    products = await carts.products(request.app[POOL], request.match_info["customer"])
    return web.json_response(products)


@routes.get("/healthz")
async def check_process(request):
    return web.Response(text="ok")


@routes.get("/healthz/database")
async def check_database(request):
    try:
        await database.query(request.app[POOL], "SELECT 1")
    except database.CONNECTION_ERRORS as error:
        raise web.HTTPServiceUnavailable(text=f"no database: {error}") from error
    return web.Response(text="ok")


async def name_the_pod(request, response):
    response.headers["Served-By"] = socket.gethostname()


async def keep_pool(app):
    app[POOL] = await database.create_pool()
    yield
    app[POOL].terminate()


app = web.Application()
app.add_routes(routes)
app.on_response_prepare.append(name_the_pod)
app.cleanup_ctx.append(keep_pool)

if __name__ == "__main__":
    web.run_app(app, port=8000)
