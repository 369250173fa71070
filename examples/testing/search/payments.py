"""A shop that charges a bank, and retries when the bank does not respond.

The planted bug: the retry is not idempotent.  If only the response was lost, the customer pays
twice.  The corrected shop sends the same idempotency key with each attempt.
"""

import asyncio
import uuid

import aiohttp
from aiohttp import web

ATTEMPTS = 5


def bank_app(ledger: dict[str, str]) -> web.Application:
    """Return the bank, which records the order of each payment in ``ledger``."""

    async def charge(request: web.Request) -> web.Response:
        payment = await request.json()
        ledger.setdefault(payment.get("key") or str(uuid.uuid4()), payment["order"])
        await asyncio.sleep(0.2)  # the card network confirms the payment
        return web.Response(text="charged")

    app = web.Application()
    app.router.add_post("/charge", charge)
    return app


def shop_app(*, idempotent: bool) -> web.Application:
    """Return the shop."""

    async def order(request: web.Request) -> web.Response:
        payment = {"order": request.match_info["order"]}
        if idempotent:
            payment["key"] = str(uuid.uuid4())
        async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=1)) as http:
            for _ in range(ATTEMPTS):
                try:
                    async with http.post("http://bank/charge", json=payment) as response:
                        return web.Response(status=response.status)
                except aiohttp.ClientError, TimeoutError:
                    await asyncio.sleep(0.5)
        return web.Response(status=503)

    app = web.Application()
    app.router.add_post("/orders/{order}", order)
    return app
