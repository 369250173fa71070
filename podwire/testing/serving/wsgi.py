"""A WSGI application (Flask, Django …) as an aiohttp application.

The usual adapters block the application's thread on the event loop.  Here a thread never waits for
the loop, so that virtual time can wait for the thread: the request is read first, and each part of
the response is a separate call.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import io
import sys
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import unquote

from aiohttp import web

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.waits import shielded
from podwire.testing.instances.instance import is_dead

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Iterator

    from podwire.testing.serving.programs import WsgiApp

# Each request has a thread; further requests wait.
MAX_THREADS: Final = 32
# A longer request body gets status 413.
MAX_BODY_BYTES: Final = 100 * 1024 * 1024


def wsgi_application(app: WsgiApp) -> web.Application:
    """Return an application that passes all requests to ``app``."""
    threads = asyncio.Semaphore(MAX_THREADS)

    async def handle(request: web.Request) -> web.StreamResponse:
        try:
            call = _Call(app, _environ(request, await request.read()))
        except OSError:  # the client has disconnected
            return web.Response(status=400)
        async with threads:
            try:
                return await _respond(call, request)
            except TimeoutError as error:  # aiohttp would respond with 504, and log nothing
                raise PodwireError("the WSGI application raised TimeoutError") from error

    found = web.Application(client_max_size=MAX_BODY_BYTES)
    found.router.add_route("*", "/{path:.*}", handle)
    return found


class _Call:
    """One call of the application; its methods run in the request's thread."""

    def __init__(self, app: WsgiApp, environ: dict[str, Any]) -> None:
        self._app = app
        self._environ = environ
        self._result: Iterable[bytes] | None = None
        self._parts: Iterator[bytes] | None = None
        self._written: list[bytes] = []
        self._has_output = False
        self.status = ""
        self.headers: list[tuple[str, str]] = []

    def _start_response(
        self, status: str, headers: list[tuple[str, str]], exc_info: Any = None
    ) -> Callable[[bytes], None]:
        if exc_info is not None and self._has_output:
            raise exc_info[1].with_traceback(exc_info[2])
        self.status, self.headers = status, headers
        return self._written.append

    def read(self) -> bytes:
        """Return the next part of the response body, which is empty only at the end."""
        if self._parts is None:
            self._result = self._app(self._environ, self._start_response)
            self._parts = iter(self._result)
        part = next(filter(None, self._parts), b"")
        if not self.status:
            raise PodwireError("the WSGI application did not call start_response")
        data = b"".join([*self._written, part])
        self._written.clear()
        self._has_output = True
        return data

    def close(self) -> None:
        """Let the application release the request's resources."""
        if (close := getattr(self._result, "close", None)) is not None:
            close()


async def _is_sent(sending: Awaitable[object]) -> bool:
    """Return False if the client has disconnected, which is not the application's error."""
    with contextlib.suppress(OSError):
        await sending
        return True
    return False


async def _respond(call: _Call, request: web.Request) -> web.StreamResponse:
    # One thread and one context for all steps: frameworks keep a request's state in either.
    loop, context = asyncio.get_running_loop(), contextvars.copy_context()
    thread = ThreadPoolExecutor(1, "podwire-wsgi")
    try:
        data = await loop.run_in_executor(thread, context.run, call.read)
        code, _, reason = call.status.partition(" ")
        response = web.StreamResponse(status=int(code), reason=reason or None, headers=call.headers)
        is_connected = await _is_sent(response.prepare(request))
        while is_connected and data and request.method != "HEAD":
            if not await _is_sent(response.write(data)):
                break
            data = await loop.run_in_executor(thread, context.run, call.read)
        return response
    finally:
        try:
            if not is_dead():
                await shielded(loop.run_in_executor(thread, context.run, call.close))
        finally:
            thread.shutdown(wait=False)


def _environ(request: web.Request, body: bytes) -> dict[str, Any]:
    peer = request.get_extra_info("peername") or ("", 0)
    server = request.get_extra_info("sockname") or ("", 0)
    path, _, query = request.raw_path.partition("?")
    environ: dict[str, Any] = {
        "REQUEST_METHOD": request.method,
        "SCRIPT_NAME": "",
        "PATH_INFO": unquote(path, "latin-1"),
        "QUERY_STRING": query,
        "SERVER_NAME": server[0],
        "SERVER_PORT": str(server[1]),
        "SERVER_PROTOCOL": f"HTTP/{request.version.major}.{request.version.minor}",
        "REMOTE_ADDR": peer[0],
        "REMOTE_PORT": str(peer[1]),
        "wsgi.version": (1, 0),
        "wsgi.url_scheme": request.scheme,
        "wsgi.input": io.BytesIO(body),
        "wsgi.input_terminated": True,
        "wsgi.errors": sys.stderr,
        "wsgi.multithread": True,
        "wsgi.multiprocess": False,
        "wsgi.run_once": False,
    }
    for raw_name, raw_value in request.raw_headers:
        name, value = raw_name.decode("latin-1").upper(), raw_value.decode("latin-1")
        key = name.replace("-", "_")
        key = key if key in ("CONTENT_TYPE", "CONTENT_LENGTH") else f"HTTP_{key}"
        separator = "; " if name == "COOKIE" else ","
        environ[key] = environ[key] + separator + value if key in environ else value
    if request.body_exists:
        environ["CONTENT_LENGTH"] = str(len(body))
    return environ
