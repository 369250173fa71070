"""nettest: the pods of one Service discover each other and report full connectivity."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.userland.images.agnhost.core.command_line import Flag
from podwire.emulator.userland.images.agnhost.core.peers import PeerState, endpoint_urls
from podwire.emulator.userland.images.agnhost.http_client import RequestError, send_request
from podwire.emulator.userland.images.agnhost.server_base import (
    EXIT_SIGTERM,
    fatal,
    hang_up,
    in_background,
    log,
    not_found,
    serve,
    stopping_later,
)
from podwire.emulator.userland.workloads.go_program import text_response
from podwire.emulator.userland.workloads.httpd import body_of
from podwire.emulator.userland.workloads.in_cluster import NotInClusterError, in_cluster_client

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.userland.images.agnhost.core.command_line import Options
    from podwire.emulator.userland.workloads.context import ContainerContext

FLAGS: Final = (
    Flag("port", 8080, "Port number to serve at."),
    Flag("peers", 8, "Must find at least this many peers for the test to pass."),
    Flag("service", "nettest", "Service to find other network test pods in."),
    Flag("namespace", "default", "Namespace of this pod."),
    Flag("delay-shutdown", 0, "Number of seconds to delay shutdown when receiving SIGTERM."),
)
# Upstream's pace: each look takes so long, and after the first full list there are so many.
DISCOVERY_PERIOD_S: Final = 5.0
PATIENCE_S: Final = 300.0
ROUNDS: Final = 15


async def run(ctx: ContainerContext, options: Options) -> int:
    """Serve until SIGTERM or /quit, and discover the peers concurrently."""
    delay_s = options.number("delay-shutdown")
    message = f"Sleeping {delay_s} seconds before exit ..."
    state = PeerState(ctx.hostname, options.number("peers"))
    try:
        client = in_cluster_client(ctx, "agnhost")
    except NotInClusterError as error:
        return fatal(ctx, f"Unable to create config; error: {error}")
    async with client, stopping_later(ctx, delay_s, message) as inner:

        async def handle(request: web.BaseRequest) -> web.StreamResponse:
            match request.path:
                case "/quit":
                    inner.stop.set()
                    return hang_up(request)
                case "/read":
                    return text_response(state.shown())
                case "/status":
                    return text_response(state.status)
                case "/write":
                    body = await body_of(request)
                    return text_response(state.write(body.decode("utf-8", "replace")))
            return not_found()

        async with in_background(_discover(ctx, options, client, state)):
            status = await serve(inner, handle, options.number("port"))
    return status or (EXIT_SIGTERM if ctx.stop.is_set() and not delay_s else 0)


async def _discover(
    ctx: ContainerContext, options: Options, client: RestClient, state: PeerState
) -> None:
    """Wait until the Service has enough endpoints, then greet all of them again and again."""
    service, namespace = options.text("service"), options.text("namespace")
    path = f"/api/v1/namespaces/{namespace}/endpoints/{service}"
    pause_s = max(DISCOVERY_PERIOD_S, state.wanted // 10)
    until = ctx.clock.monotonic() + max(PATIENCE_S, state.wanted)
    while ctx.clock.monotonic() < until:
        found = await _endpoints(client, path, state)
        if len(found) >= state.wanted:
            break
        state.note(
            f"{namespace}/{service} has {len(found)} endpoints ({found}), which is less than "
            f"{state.wanted} as expected. Waiting for all endpoints to come up."
        )
        await asyncio.sleep(pause_s)
    for _ in range(ROUNDS):
        for url in await _endpoints(client, path, state):
            state.note(f"Attempting to contact {url}")
            await _greet(ctx, url, state)
        await asyncio.sleep(pause_s)
    state.still_contacting = False
    log(ctx, f"Done contacting peers: {state.status}")


async def _endpoints(client: RestClient, path: str, state: PeerState) -> list[str]:
    try:
        response = await client.raw("GET", path)
        if response.status == 200:
            return endpoint_urls(json.loads(response.body))
        state.note(f"Unable to read the endpoints for {path}: status {response.status}.")
    except PodwireError as error:
        state.note(f"Unable to read the endpoints for {path}: {error}.")
    return []


async def _greet(ctx: ContainerContext, url: str, state: PeerState) -> None:
    body = json.dumps({"Source": state.hostname, "Dest": url}, separators=(",", ":")).encode()
    try:
        response = await send_request(ctx, f"{url}/write", body=body)
        state.reached(str(json.loads(response.body)["Hostname"]))
    except (RequestError, ValueError, KeyError, TypeError) as error:
        state.note(f'Warning: unable to contact the endpoint "{url}": {error}')
