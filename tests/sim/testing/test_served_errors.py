"""The errors of served code that no caller sees reach the test."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import signal
import socket
import socketserver
import sys
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any
from unittest.mock import Mock
from wsgiref.simple_server import make_server

import aiohttp
import pytest
import uvicorn
from aiohttp import web

import podwire

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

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

    async def own_server() -> None:
        application = web.Application()
        application.router.add_get("/", work)
        await (runner := web.AppRunner(application)).setup()
        await web.TCPSite(runner, "0.0.0.0", 80).start()
        await asyncio.Event().wait()

    return {
        "own-server": own_server,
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


def outcomes(served: dict[str, Any], **options: Any) -> dict[str, str]:
    """Serve each program and send it a request; return what its block raises, or else reports."""
    found: dict[str, str] = {}

    async def main() -> None:
        async with podwire.Cluster(nodes=1, time="virtual") as cluster, cluster.session() as http:
            for name, program in served.items():
                cluster._supervision.exceptions.clear()
                try:
                    async with cluster.serve(program, name=name, port=80, **options):
                        with contextlib.suppress(aiohttp.ClientError):
                            (await http.get(f"http://{name}/")).close()
                        await asyncio.sleep(1)
                except (AssertionError, podwire.UsageError) as error:
                    found[name] = "raises " + "".join(traceback.format_exception(error))
                else:
                    found[name] = "".join(cluster._supervision.exceptions.values())

    podwire.run(main, time="virtual")
    return found


def fail_assertion() -> None:
    raise AssertionError("two leaders")


def fail_test() -> None:
    pytest.fail("two leaders")


def fail_mock() -> None:
    Mock().assert_called()


def time_out() -> None:
    raise TimeoutError("no database")


def swallow_rejection() -> None:
    with contextlib.suppress(Exception):
        socket.getaddrinfo("a.invalid", 80)


@pytest.mark.parametrize("fail", [fail_assertion, fail_test])
def test_a_failed_assertion_fails_the_block_once(fail: Callable[[], None]) -> None:
    for name, text in outcomes(programs(fail)).items():
        assert text.startswith("raises"), name
        assert f"AssertionError: an assertion failed in pod default/{name}: two leaders" in text
        assert f"in {fail.__name__}\n" in text
        assert "failed too" not in text


def test_an_ordinary_exception_is_only_reported() -> None:
    served = programs(time_out)
    del served["own-server"]  # aiohttp responds to a timeout with 504, and logs nothing
    for name, text in outcomes(served).items():
        assert text.startswith(f"Exception in pod default/{name}:"), name
        assert text.count("TimeoutError: no database") == 1, text


def test_an_assertion_does_not_depend_on_logging() -> None:
    every = programs(fail_assertion)
    served = {name: every[name] for name in ("aiohttp", "asgi", "wsgi", "stream")}

    async def with_uvicorn() -> None:
        config = uvicorn.Config(every["asgi"], "0.0.0.0", 80, lifespan="off", log_config=None)
        await uvicorn.Server(config).serve()

    logging.disable()
    try:
        found = outcomes(served | {"uvicorn": with_uvicorn})
    finally:
        logging.disable(logging.NOTSET)
    assert [name for name, text in found.items() if not text.startswith("raises")] == []


def test_an_assertion_in_a_lifespan_fails_the_block() -> None:
    async def app(scope: Any, receive: Any, send: Any) -> None:
        if scope["type"] == "lifespan":
            await receive()
            await send({"type": "lifespan.startup.complete"})
            await receive()
            fail_assertion()

    assert "pod default/app: two leaders" in outcomes({"app": app})["app"]


async def call(function: Callable[[], None]) -> None:
    function()


def gathering(function: Callable[[], None]) -> Any:
    async def start() -> Any:
        await asyncio.gather(call(function), return_exceptions=True)
        return idle

    return start


def test_only_assertions_and_rejections_count_if_they_are_swallowed() -> None:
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
        "failed": gathering(fail_test),
        "mock": gathering(fail_mock),
        "logged-assertion": gathering(lambda: logging_it(fail_assertion)),
        "pool": gathering(submit),
        "lookup": gathering(swallow_rejection),
        "signal": gathering(set_alarm),
    }
    found = outcomes(served)
    assert (found.pop("handled"), found.pop("logged")) == ("", "")
    for name, text in found.items():
        assert text.startswith("raises"), name
        assert f"pod default/{name}" in text
    assert "in swallow_rejection\n" in found["lookup"]


@pytest.mark.parametrize(
    ("may_fail", "failing"),
    [
        (AssertionError, ["rejection"]),
        (podwire.UsageError, ["assertion"]),
        ((AssertionError, podwire.UsageError), []),
        ((Exception, 1), ["assertion", "rejection"]),
    ],
)
def test_only_the_named_failures_are_permitted(may_fail: object, failing: list[str]) -> None:
    served = {"assertion": gathering(fail_assertion), "rejection": gathering(swallow_rejection)}
    found = outcomes(served, may_fail=may_fail)
    assert [name for name, text in found.items() if text.startswith("raises")] == failing


def test_a_probe_during_an_import_is_harmless(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    source = "import signal\ntry:\n    signal.alarm(0)\nexcept Exception:\n    is_rejected = True\n"
    (tmp_path / "probing.py").write_text(source)
    monkeypatch.syspath_prepend(tmp_path)
    assert outcomes({"app": gathering(lambda: __import__("probing") and None)}) == {"app": ""}
    assert sys.modules.pop("probing").is_rejected


def test_a_cancellation_that_escapes_from_a_worker_is_its_exit() -> None:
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

    with pytest.raises(AssertionError, match="worker exited with code 1: CancelledError") as caught:
        podwire.run(main, time="virtual")
    assert caught.traceback[-1].name == "worker"
