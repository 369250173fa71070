"""Served code starts, freezes, dies and restarts with its pod, in both time modes."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any
from unittest.mock import ANY

import aiohttp
import pytest
import uvloop
from aiohttp import web

import podwire
from podwire import Cluster, PodwireError, UsageError
from podwire.testing.instances.instance import Instance
from podwire.testing.serving.teardown import unwind
from podwire.testing.serving.threads import threads_in_pods
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator

    Check = Callable[[Cluster], Awaitable[None]]
    Run = Callable[[Check], None]

pytestmark = pytest.mark.e2e

TICK_S = 0.01


@pytest.fixture(scope="module")
def running() -> Iterator[Cluster]:
    cluster = Cluster(nodes=2).start()
    yield cluster
    cluster.stop()


def simulate(check: Check) -> None:
    async def main() -> None:
        async with Cluster(nodes=2, time="virtual") as cluster:
            await check(cluster)

    podwire.run(main, time="virtual", seed=1)


@pytest.fixture(params=["real", "virtual"])
def run(request: pytest.FixtureRequest) -> Run:
    if request.param == "virtual":
        return simulate
    cluster = request.getfixturevalue("running")
    return lambda check: podwire.run(lambda: check(cluster))


class Ticker:
    """An ASGI application with a task that holds a lock, and a timer."""

    def __init__(self) -> None:
        self.events: list[str] = []
        self.ticks = 0
        self.lock = asyncio.Lock()

    async def work(self) -> None:
        async with self.lock:
            self.events.append("locked")
            while True:
                self.ticks += 1
                await asyncio.sleep(TICK_S)

    def timer(self, run: int) -> None:
        self.ticks += 1
        self.last_timer = run
        asyncio.get_running_loop().call_later(TICK_S, self.timer, run)

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        if scope["type"] == "http":
            await send({"type": "http.response.start", "status": 200})
            text = f"{podwire.current_pod()} {scope['state'].pop('run')}"
            await send({"type": "http.response.body", "body": text.encode()})
            return
        await receive()
        assert scope["state"] == {}
        self.events.append("startup")
        scope["state"]["run"] = self.events.count("startup")
        self.task = asyncio.create_task(self.work())
        self.timer(scope["state"]["run"])
        await send({"type": "lifespan.startup.complete"})
        try:
            await receive()
            self.events.append("shutdown")
            await send({"type": "lifespan.shutdown.complete"})
        finally:
            self.events.append("finally")


async def text(http: aiohttp.ClientSession, url: str) -> str:
    async with asyncio.timeout(60):
        while True:
            with contextlib.suppress(aiohttp.ClientError, TimeoutError):
                async with asyncio.timeout(2), http.get(url) as response:
                    return await response.text()
            await asyncio.sleep(0.1)


@pytest.mark.parametrize(
    ("fault", "target"), [("poweroff", "node-1"), ("crash", "node-1"), ("crash", "pod/app")]
)
def test_killed_code_stops_and_starts_again(run: Run, fault: str, target: str) -> None:
    async def check(cluster: Cluster) -> None:
        app = Ticker()
        async with (
            cluster.serve(app, name="app", port=80, node="node-1"),
            cluster.session(node="node-0") as http,
        ):
            assert [await text(http, "http://app/") for _ in range(2)] == ["app 1"] * 2
            async with getattr(cluster, fault)(target):
                ticks = app.ticks
                await asyncio.sleep(10 * TICK_S)
                assert (app.ticks, app.events) == (ticks, ["startup", "locked"])
            assert await text(http, "http://app/") == "app 2"
            assert (app.events, app.last_timer) == (["startup", "locked"] * 2, 2)
        assert app.events.count("shutdown") == 1
        assert not app.lock.locked()

    run(check)


@pytest.mark.parametrize("target", ["node-1", "pod/app"])
def test_frozen_code_resumes_with_its_state(run: Run, target: str) -> None:
    async def check(cluster: Cluster) -> None:
        app = Ticker()
        async with (
            cluster.serve(app, name="app", port=80, node="node-1", grace_period=0),
            cluster.session(node="node-0") as http,
        ):
            async with cluster.hang(target):
                ticks = app.ticks
                request = asyncio.create_task(text(http, "http://app/"))
                with pytest.raises(TimeoutError):
                    await asyncio.wait_for(app.lock.acquire(), 20 * TICK_S)
                assert (app.ticks, request.done()) == (ticks, False)
            assert await request == "app 1"
            await cluster.until(lambda: app.ticks > ticks, timeout=60)
            await cluster.delete("pod/app")
            await cluster.wait("pod/app", "delete")
            ticks = -1
            while ticks != app.ticks:  # the kubelet learns of it after the API server
                ticks = app.ticks
                await asyncio.sleep(10 * TICK_S)
        assert "shutdown" not in app.events

    run(check)


def test_an_aiohttp_application_restarts_and_a_failed_restart_is_logged() -> None:
    events: list[str] = []

    async def context(app: web.Application) -> AsyncGenerator[None]:
        events.append("startup")
        app[web.AppKey("runs", int)] = len(events)
        if len(events) == 2:
            raise RuntimeError("no database")
        yield
        events.append("cleanup")

    async def check(cluster: Cluster) -> None:
        app = web.Application()
        app.cleanup_ctx.append(context)
        async with cluster.serve(app, name="app", port=80):
            async with cluster.crash("pod/app"):
                await cluster.wait("pod/app", "condition=Ready=False")
            await cluster.until(lambda: len(events) >= 3, timeout=60)
            await cluster.wait("pod/app", timeout=60)
            assert events == ["startup"] * 3
            assert "RuntimeError: no database" in await cluster.logs("app", previous=True)
        assert events == ["startup"] * 3 + ["cleanup"]

    simulate(check)


def test_a_frozen_handler_sends_nothing_and_poweroff_resets_nothing() -> None:
    async def count(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while line := await reader.readline():
            writer.write(line)

    async def check(cluster: Cluster) -> None:
        async with (
            cluster.serve(count, name="echo", port=7, node="node-1"),
            cluster.session(node="node-0"),
        ):
            reader, writer = await cluster.network("client").open_connection("echo", 7)
            async with cluster.hang("pod/echo"):
                writer.write(b"1\n")
                await asyncio.sleep(1)
                writer.write(b"2\n")
                with pytest.raises(TimeoutError):
                    await asyncio.wait_for(reader.readline(), 5)
            assert await reader.readexactly(4) == b"1\n2\n"
            async with cluster.poweroff("node-1"):
                with pytest.raises(TimeoutError):
                    await asyncio.wait_for(reader.readline(), 5)
            writer.close()

    simulate(check)


def test_replicas_of_a_wsgi_application_and_their_logs(run: Run) -> None:
    closed: list[str | None] = []

    def application(environ: dict[str, Any], start_response: Any) -> Iterator[bytes]:
        if environ["PATH_INFO"] == "/fail":
            raise RuntimeError("out of stock")
        logging.getLogger("shop").warning("selling %s", environ["QUERY_STRING"])
        start_response("201 Created", [("Set-Cookie", "a=1"), ("Set-Cookie", "b=2")])
        assert threading.current_thread() is not threading.main_thread()
        try:
            yield f"{podwire.current_pod()} ".encode()
            yield b""
            yield environ["wsgi.input"].read(int(environ["CONTENT_LENGTH"]))
        finally:
            closed.append(podwire.current_pod())

    created: list[str | None] = []

    async def create() -> Any:
        created.append(podwire.current_pod())
        return application

    async def check(cluster: Cluster) -> None:
        async with (
            cluster.serve(create, name="shop", port=80, replicas=2),
            cluster.session() as http,
        ):
            assert sorted(map(str, created)) == ["shop-0", "shop-1"]
            pods = [await cluster.get(f"pod/shop-{number}") for number in range(2)]
            assert len({pod["spec"]["nodeName"] for pod in pods}) == 2
            url = f"http://{pods[1]['status']['podIP']}"
            async with http.post(f"{url}/?tea", data=b"cup") as response:
                assert (response.status, await response.text()) == (201, "shop-1 cup")
                assert response.headers.getall("Set-Cookie") == ["a=1", "b=2"]
            assert closed == ["shop-1"]
            async with http.get(f"{url}/fail") as response:
                assert response.status == 500
            async with asyncio.timeout(30):
                while "RuntimeError: out of stock" not in (log := await cluster.logs("shop-1")):
                    await asyncio.sleep(TICK_S)
            assert "WARNING:shop:selling tea\n" in log
            assert await cluster.logs("shop-0") == ""
        assert podwire.current_pod() is None

    factory = logging.getLogRecordFactory()
    run(check)
    assert logging.getLogRecordFactory() is factory


def test_programs_that_cannot_start_are_reported() -> None:
    async def failing(scope: Any, receive: Any, send: Any) -> None:
        await receive()
        raise ConnectionRefusedError("no database")

    async def check(cluster: Cluster) -> None:
        wrong: list[tuple[Any, dict[str, Any], type[Exception], str]] = [
            (failing, {}, PodwireError, "startup failed: ConnectionRefusedError: no database"),
            (failing, {"replicas": 2}, PodwireError, "no database"),
            (lambda: 7, {}, UsageError, "7 cannot be served"),
            (web.Application(), {"replicas": 2}, UsageError, "pass a function"),
            (failing, {"replicas": 0}, UsageError, "replicas must be"),
        ]
        for program, options, error, message in wrong:
            with pytest.raises(error, match=message):
                async with cluster.serve(program, name="app", port=80, **options):
                    pass

    simulate(check)


def test_crashed_code_releases_its_locks_and_runs_no_cleanup(run: Run) -> None:
    ran: list[str] = []
    holders: list[str] = []
    tasks: list[asyncio.Task[None]] = []
    lock, manual, thread_lock = asyncio.Lock(), asyncio.Lock(), threading.Lock()

    @contextlib.asynccontextmanager
    async def transaction() -> AsyncGenerator[None]:
        try:
            yield
        finally:
            ran.append("rollback")

    async def releasing() -> None:
        await manual.acquire()
        try:
            holders.append("manual")
            await asyncio.sleep(9999)
        finally:
            manual.release()
            ran.append("after the release")

    async def nested() -> None:
        try:
            async with lock, transaction(), asyncio.TaskGroup() as group:
                group.create_task(releasing())
                try:
                    holders.append("lock")
                    with contextlib.suppress(asyncio.CancelledError):
                        await asyncio.sleep(9999)
                    ran.append("continued")
                except BaseException:
                    ran.append("except")
                    raise
                finally:
                    ran.append("inner")
        finally:
            with contextlib.nullcontext(ran.append("with")):  # type: ignore[func-returns-value]
                ran.append("outer")

    def blocking() -> None:
        try:
            with thread_lock:
                holders.append("thread")
                time.sleep(9999)
        finally:
            ran.append("thread")

    def start() -> Any:
        tasks.append(asyncio.create_task(nested()))
        tasks.append(asyncio.create_task(asyncio.to_thread(blocking)))
        return Ticker()

    async def check(cluster: Cluster) -> None:
        tracer = sys.gettrace()
        async with cluster.serve(start, name="app", port=80):
            await cluster.until(lambda: len(holders) == 3, timeout=60)
            async with cluster.crash("app=app"):
                pass
            await cluster.until(lambda: len(holders) == 6, timeout=60)
            assert (ran, sys.gettrace()) == ([], tracer)
        # A shutdown does clean up.
        await cluster.until(lambda: {"outer", "thread"} <= {*ran}, timeout=60)

    run(check)


def test_an_exit_in_a_handler_or_a_hook_ends_only_the_container() -> None:
    async def handle(request: web.Request) -> web.Response:
        sys.exit("lost the lease")

    async def asgi(scope: Any, receive: Any, send: Any) -> None:
        assert scope["type"] == "http"
        sys.exit(258)

    async def exit_now(_: web.Application) -> None:
        sys.exit(5)

    async def check(cluster: Cluster) -> None:
        app, starting, stopping = web.Application(), web.Application(), web.Application()
        app.router.add_get("/", handle)
        starting.on_startup.append(exit_now)
        stopping.on_cleanup.append(exit_now)
        programs: Any = [(app, 1), (asgi, 2), (lambda environ, start_response: sys.exit(), 0)]
        for program, code in programs:
            async with cluster.serve(program, name="app", port=80), cluster.session() as http:
                with pytest.raises(aiohttp.ClientError):
                    await http.get("http://app/")
                exited = "jsonpath={.status.containerStatuses[0].lastState.terminated.exitCode}"
                await cluster.wait("pod/app", f"{exited}={code}")
                await cluster.wait("pod/app")
                log = await cluster.logs("app", previous=True)
                assert log == ("lost the lease\n" if program is app else "")
        with pytest.raises(PodwireError, match="exited with code 5 while it started"):
            async with cluster.serve(starting, name="app", port=80):
                pass
        async with cluster.serve(stopping, name="app", port=80):
            pass

    simulate(check)


def test_a_pending_connection_does_not_fail_when_its_pod_crashes(run: Run) -> None:
    ran: list[object] = []

    async def check(cluster: Cluster) -> None:
        async def connect(address: str) -> None:
            try:
                ran.append("connecting")
                await asyncio.open_connection(address, 80)
            except OSError as error:
                ran.append(error)

        def start() -> Any:
            ran.append(asyncio.create_task(connect(address)))
            return Ticker()

        async with cluster.serve(Ticker(), name="db", port=80), cluster.cut("db"):
            address = (await cluster.get("pod/db"))["status"]["podIP"]
            async with cluster.serve(start, name="app", port=80), cluster.crash("service/app"):
                await cluster.wait("pod/app", "condition=Ready=False")
                assert ran[1:] == ["connecting"]

    run(check)


def test_threads_belong_to_the_pod_that_gives_them_work() -> None:
    found: list[str | None] = []

    async def main() -> None:
        def note() -> None:
            found.append(podwire.current_pod())

        async def served() -> None:
            await loop.run_in_executor(pool, note)
            thread = threading.Thread(target=note)
            thread.start()
            thread.join()

        loop = asyncio.get_running_loop()
        with threads_in_pods(), ThreadPoolExecutor(1) as pool:
            await loop.create_task(served(), context=Instance("default", "shop", ANY).context())
            await loop.run_in_executor(pool, note)

    start = threading.Thread.start
    asyncio.run(main())
    assert found == ["shop", "shop", None]
    assert threading.Thread.start is start


def test_a_killed_task_that_ignores_cancellation_never_runs_again() -> None:
    ticks: list[float] = []

    async def stubborn() -> None:
        while True:
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(0.001)
                ticks.append(0)

    async def main() -> None:
        instance = Instance("default", "shop", ANY)
        task = asyncio.create_task(stubborn(), context=instance.context())
        await until(lambda: ticks)
        instance.kill()
        ticks.clear()
        await unwind(instance)
        await asyncio.sleep(TICK_S)
        assert not task.done()

    asyncio.run(main())  # it must not wait for the task
    assert ticks == []


def test_a_fault_that_cannot_stop_the_code_fails_its_block(running: Cluster) -> None:
    async def worker() -> None:
        await asyncio.Event().wait()

    async def main() -> None:
        async with running.serve(worker, name="undisturbed"):
            pass
        with pytest.raises(UsageError, match=r"pod/frozen on the event loop of uvloop"):
            async with running.serve(worker, name="frozen"), running.hang("frozen", may_miss=True):
                pass

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(main())
