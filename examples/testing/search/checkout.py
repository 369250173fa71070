"""A checkout service that must accept every order during a rolling update.

The planted bug is in its Deployment, which has no preStop delay.  The server shuts down gracefully:
on SIGTERM, it stops listening and finishes its requests.  But Kubernetes sends SIGTERM while it
removes the pod from the Service, not afterwards.  Until kube-proxy has updated its rules, new
connections still go to the old pod, which refuses them.  A delay keeps the pod serving until then.
"""

import asyncio

from aiohttp import web


def checkout_app() -> web.Application:
    """Return the service, which needs 10 ms for an order."""

    async def place(request: web.Request) -> web.Response:
        await asyncio.sleep(0.01)
        return web.json_response({"accepted": request.match_info["order"]})

    app = web.Application()
    app.router.add_post("/orders/{order}", place)
    return app
