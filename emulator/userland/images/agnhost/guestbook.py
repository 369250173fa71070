"""guestbook: a web page's backend with a primary and replicas, over HTTP."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING, Final
from urllib.parse import quote

from podwire.emulator.base import task_order
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.userland.images.agnhost.core.command_line import Flag
from podwire.emulator.userland.images.agnhost.core.go_text import marshal_map, parse_port
from podwire.emulator.userland.images.agnhost.core.guest_store import GuestStore, GuestStoreError
from podwire.emulator.userland.images.agnhost.http_client import (
    RequestError,
    address_of_name,
    send_request,
)
from podwire.emulator.userland.images.agnhost.server_base import (
    error_response,
    fatal,
    log,
    not_found,
    query_of,
    serve,
)
from podwire.emulator.userland.workloads.go_program import text_response

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.emulator.userland.images.agnhost.core.command_line import Options
    from podwire.emulator.userland.workloads.context import ContainerContext

FLAGS: Final = (
    Flag("http-port", "80", "HTTP Listen Port"),
    Flag("backend-port", "6379", "Backend's HTTP Listen Port"),
    Flag("replicaof", "", "The host's name to register to"),
)
# How long a replica looks for its primary, and how often.
REGISTER_S: Final = 15.0
RETRY_S: Final = 1.0


async def run(ctx: ContainerContext, options: Options) -> int:
    """Serve until SIGTERM; a replica that finds no primary exits."""
    try:
        port = parse_port(options.text("http-port"), "tcp")
    except ValueError as error:
        return fatal(ctx, f"listen tcp: {error}")
    book = _Guestbook(ctx, options.text("backend-port"))
    serving = asyncio.create_task(serve(ctx, book.handle, port), name="guestbook.serve")
    follow = book.follow(options.text("replicaof"))
    following = asyncio.create_task(follow, name="guestbook.follow")
    try:
        await asyncio.wait((serving, following), return_when=asyncio.FIRST_COMPLETED)
        if following.done() and not following.result():
            return fatal(ctx, "Timed out while registering to primary.")
        return await serving
    finally:
        serving.cancel()
        following.cancel()
        await task_order.join(serving, following)


class _Guestbook:
    def __init__(self, ctx: ContainerContext, backend_port: str) -> None:
        self._ctx = ctx
        self._port = backend_port
        self._store = GuestStore()

    async def follow(self, primary: str) -> bool:
        """Register with the primary, if there is one; False if that fails for too long."""
        if not primary:
            return True
        where = join_host_port(primary, self._port)
        own = self._ctx.address
        until = self._ctx.clock.monotonic() + REGISTER_S
        while self._ctx.clock.monotonic() < until:
            failed = f"unable to get IP {where}"
            try:
                await address_of_name(self._ctx, primary)
                failed = "encountered error while registering to primary"
                log(self._ctx, f"Registering to primary: {where}/register?host={own}")
                response = await send_request(self._ctx, f"http://{where}/register?host={own}")
                self._store.values = dict(json.loads(response.body)["data"])
            except (RequestError, ValueError, KeyError, TypeError) as error:
                log(self._ctx, f"{failed}: {error}. Retrying in 1s.")
                await asyncio.sleep(RETRY_S)
                continue
            log(self._ctx, f"Registered to node: {primary}")
            return True
        return False

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Answer one request."""
        query = query_of(request)
        key, value = query.get("key", ""), query.get("value", "")
        try:
            match request.path:
                case "/register":
                    log(self._ctx, f"GET /register?host={query.get('host', '')}")
                    return text_response(self._store.register(query.get("host", "")))
                case "/get":
                    log(self._ctx, f"GET /get?key={key}")
                    return text_response(self._store.get(key))
                case "/set":
                    log(self._ctx, f"GET /set?key={key}&value={value}")
                    return await self._set(key, value)
                case "/guestbook":
                    return await self._front(query.get("cmd", "").lower(), key, value)
        except GuestStoreError as error:
            return error_response(str(error), 417)
        return not_found()

    async def _set(self, key: str, value: str) -> web.Response:
        if not key:
            return error_response("cannot set with empty key.", 400)
        self._store.set(key, value)
        request = f"set?key={quote(key)}&value={quote(value)}"
        for replica in self._store.replicas:
            try:
                await send_request(
                    self._ctx, f"http://{join_host_port(replica, self._port)}/{request}"
                )
            except RequestError as error:
                message = f"encountered error while propagating to replica '{replica}': {error}"
                return error_response(message, 417)
        return text_response(marshal_map({"message": "Updated"}))

    async def _front(self, command: str, key: str, value: str) -> web.Response:
        """Pass a request on to the primary or a replica."""
        log(self._ctx, f"GET /guestbook?cmd={command}&key={key}&value={value}")
        if command not in ("get", "set"):
            return error_response(f"unsupported cmd: '{command}'", 400)
        if command == "set" and not key:
            return error_response("cannot set with empty key.", 400)
        host = "agnhost-primary" if command == "set" else "agnhost-replica"
        try:
            await address_of_name(self._ctx, host)
        except RequestError as error:
            return error_response(f"host and/or port param are invalid. {error}", 400)
        request = f"{command}?key={quote(key)}&value={quote(value)}"
        try:
            response = await send_request(
                self._ctx, f"http://{join_host_port(host, self._port)}/{request}"
            )
        except RequestError as error:
            return error_response(f"encountered error: {error}", 417)
        return text_response(response.text)
