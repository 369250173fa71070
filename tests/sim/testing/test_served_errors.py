"""The errors of served code that no caller sees reach the test."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import signal
import socket
import socketserver
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any
from wsgiref.simple_server import make_server

import aiohttp
import pytest
from aiohttp import web

import podwire
from podwire.testing.instances.errors import COLLECTORS, ServedCodeWarning, ServedError

if TYPE_CHECKING:
    from collections.abc import Callable

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings("ignore::pytest.PytestUnhandledThreadExceptionWarning"),
]


async def idle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    writer.close()


def programs(fail: Callable[[], Any]) -> dict[str, Any]:
    """Return programs that call ``fail`` in each of the places where code can run."""
    kept: list[object] = []

    async def work(*_: Any) -> Any:
        fail()

    def starting(start: Callable[[], object]) -> Any:
        return lambda: kept.append(start()) or idle  # type: ignore[func-returns-value]

    async def stream(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        fail()

    async def asgi(scope: Any, receive: Any, send: Any) -> None:
        assert scope["type"] == "http"
        fail()

    def framework(environ: Any, start_response: Any) -> list[bytes]:
        try:
            fail()
        except Exception as error:
            info = type(error), error, error.__traceback__
            logging.getLogger("flask").makeRecord("flask", 40, logging.__file__, 1, "", (), info)
        start_response("500 Error", [])
        return []

    async def cancelling(_: web.Application) -> Any:
        task = asyncio.create_task(work())
        yield
        task.cancel()

    class Handler(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            self.rfile.readline()
            self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n")
            fail()

    def serve_forever(create: Callable[[], socketserver.BaseServer]) -> Any:
        def main() -> None:
            with create() as server:
                server.serve_forever()

        return lambda: asyncio.to_thread(main)

    handler, cancelled = web.Application(), web.Application()
    handler.router.add_get("/", work)
    cancelled.cleanup_ctx.append(cancelling)
    return {
        "task": starting(lambda: asyncio.create_task(work())),
        "timer": starting(lambda: asyncio.get_running_loop().call_later(0.1, fail)),
        "thread": starting(lambda: threading.Thread(target=fail).start()),
        "cancelled": cancelled,
        "stream": stream,
        "aiohttp": handler,
        "asgi": asgi,
        "wsgi": lambda environ, start_response: fail(),
        "framework": framework,
        "socketserver": serve_forever(lambda: socketserver.TCPServer(("", 80), Handler)),
        "wsgiref": serve_forever(lambda: make_server("", 80, lambda *_: fail())),
    }


def errors_of(served: dict[str, Any]) -> dict[str, list[bool]]:
    """Serve each program and send it a request; return whether each of its errors is fatal."""

    async def main() -> None:
        async with podwire.Cluster(nodes=1, time="virtual") as cluster, cluster.session() as http:
            for name, program in served.items():
                COLLECTORS.append(found.setdefault(name, []))
                with contextlib.ExitStack() as stack:
                    stack.callback(COLLECTORS.pop)
                    async with cluster.serve(program, name=name, port=80):
                        with contextlib.suppress(aiohttp.ClientError):
                            (await http.get(f"http://{name}/")).close()
                        await asyncio.sleep(1)

    found: dict[str, list[ServedError]] = {}
    with pytest.warns(ServedCodeWarning) as shown:
        podwire.run(main, time="virtual")
    texts = [str(each.message) for each in shown]
    assert all(each.text.rstrip() in texts for errors in found.values() for each in errors)
    return {name: [each.is_fatal for each in errors] for name, errors in found.items()}


def fail_assertion() -> None:
    raise AssertionError("two leaders")


def time_out() -> None:
    raise TimeoutError("no database")


def swallow_rejection() -> None:
    with contextlib.suppress(Exception):
        socket.getaddrinfo("a.invalid", 80)


@pytest.mark.parametrize(("fail", "is_fatal"), [(fail_assertion, True), (time_out, False)])
def test_an_exception_is_reported_once(fail: Callable[[], None], is_fatal: bool) -> None:
    served = programs(fail)
    assert errors_of(served) == {name: [is_fatal] for name in served}


def test_only_assertions_and_rejections_count_if_they_are_swallowed() -> None:
    async def call(function: Callable[[], None]) -> None:
        function()

    def gathering(function: Callable[[], None]) -> Any:
        async def start() -> Any:
            await asyncio.gather(call(function), return_exceptions=True)
            return idle

        return start

    def logging_it(function: Callable[[], None]) -> None:
        try:
            function()
        except Exception:
            logging.getLogger("app").exception("retrying")

    def set_alarm() -> None:
        signal.alarm(0)

    def submit() -> None:
        ThreadPoolExecutor().submit(fail_assertion)

    served = {
        "handled": gathering(time_out),
        "logged": gathering(lambda: logging_it(time_out)),
        "assertion": gathering(fail_assertion),
        "logged-assertion": gathering(lambda: logging_it(fail_assertion)),
        "pool": gathering(submit),
        "lookup": gathering(swallow_rejection),
        "signal": gathering(set_alarm),
    }
    assert errors_of(served) == {name: [True] for name in served} | {"handled": [], "logged": []}


def test_a_cancellation_that_escapes_from_a_worker_is_reported() -> None:
    async def worker() -> None:
        response = asyncio.Future[None]()
        asyncio.get_running_loop().call_later(2, response.cancel)
        await response

    async def main() -> None:
        async with (
            podwire.Cluster(nodes=1, dns=False, time="virtual") as cluster,
            cluster.serve(worker, name="worker"),
        ):
            await asyncio.sleep(3)

    with pytest.warns(ServedCodeWarning, match=r"(?s)await response.*CancelledError"):
        podwire.run(main, time="virtual")
