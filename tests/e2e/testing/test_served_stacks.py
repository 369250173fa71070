"""Each network library works as served code, or fails promptly and names ``run()``."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import gc
import inspect
import socket
import subprocess
import sys
import threading
import time
from typing import TYPE_CHECKING, Any

import anyio
import pytest
import trio  # before any served code can import it, which would give it the hooks
import zmq

from podwire import PodwireError, UsageError
from podwire.testing.instances.thread_exit import MAX_SAME_KILLS
from podwire.testing.serving.network.unhooked import DELIVERY_S
from tests.e2e.testing.test_served_network import in_virtual_time, run, running
from tests.support.loopback import OWN_PREFIX
from tests.support.paths import ROOT
from tests.support.stacks import GREETING, load
from tests.support.stacks.table import NEEDS_RUN, STACKS, WORKS, Stack

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterator

    from podwire import Cluster
    from tests.e2e.testing.test_served_network import Check

__all__ = ["run", "running"]
pytestmark = [
    pytest.mark.e2e,
    pytest.mark.slow,
]

PORT = 8000
# A library that escapes its pod uses this address of the host.
ON_HOST = f"{OWN_PREFIX}.0.1"
DEADLINE_S = 60
EARLY_ACCEPT, EARLY_GETADDRINFO = socket.socket.accept, socket.getaddrinfo


def each_stack(condition: Callable[[Stack], bool]) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("stack", [*filter(condition, STACKS)], ids=lambda row: row.name)


def works(stack: Stack) -> bool:
    return {stack.server, stack.client} <= {WORKS, None}


def bound(module: str, name: str, host: str) -> Callable[[], Awaitable[Any]]:
    """Return a coroutine function that calls a stack's function, in a thread if it blocks."""
    function = load(module, name)
    if inspect.iscoroutinefunction(function):
        return functools.partial(function, host, PORT)
    return functools.partial(asyncio.to_thread, function, host, PORT)


@pytest.fixture(autouse=True)
def _finalize_leftovers() -> Iterator[None]:
    """An error in a finalizer must fail the test of its library, and not a later one."""
    yield
    gc.collect()


@each_stack(lambda stack: WORKS in (stack.server, stack.client))
def test_requests_cross_the_emulated_network(stack: Stack, run: Callable[[Check], None]) -> None:
    serve = bound(stack.server_module, "serve", "0.0.0.0")
    request = bound(stack.client_module, "request", "server")

    async def check(cluster: Cluster) -> None:
        async with (
            asyncio.timeout(DEADLINE_S),
            cluster.serve(serve, name="server", port=PORT),
            cluster.session(pod="client"),
        ):
            assert await cluster.call(request, pod="client") == GREETING
            async with cluster.cut("client", "server") as cut:
                blocked = asyncio.create_task(cluster.call(request, pod="client"))
                await cluster.until(lambda: cut.packets)
                assert not blocked.done()
                blocked.cancel()
                await asyncio.wait({blocked})

    run(check)


@each_stack(lambda stack: stack.server is WORKS)
def test_a_server_restarts_after_a_crash(stack: Stack) -> None:
    serve = bound(stack.module, "serve", "0.0.0.0")

    async def check(cluster: Cluster) -> None:
        async with cluster.serve(serve, name="server", port=PORT):
            async with cluster.crash("pod/server"):
                pass
            address = (await cluster.wait("pod/server"))["status"]["podIP"]
            assert await cluster.call(bound(stack.client_module, "request", address)) == GREETING

    in_virtual_time(check)


@each_stack(lambda stack: stack.server is NEEDS_RUN)
@pytest.mark.filterwarnings("ignore:unclosed <socket:ResourceWarning")  # gevent's rejected listener
def test_an_unsupported_server_names_run(stack: Stack, run: Callable[[Check], None]) -> None:
    serve = bound(stack.module, "serve", ON_HOST)

    async def check(cluster: Cluster) -> None:
        with pytest.raises(PodwireError, match=r"start the program with run\(\)"):
            async with cluster.serve(serve, name="server", port=PORT, startup_timeout=10):
                pass

    run(check)


@each_stack(lambda stack: stack.client is NEEDS_RUN)
def test_an_unsupported_client_names_run(stack: Stack, run: Callable[[Check], None]) -> None:
    host = "server" if stack.fails_at_lookup else ON_HOST

    async def check(cluster: Cluster) -> None:
        async with asyncio.timeout(DEADLINE_S):
            await cluster.call(bound(stack.module, "request", host))

    with pytest.raises(UsageError, match=r"with run\(\)"):
        run(check)


def command(stack: Stack, function: str, host: str) -> list[str]:
    return [sys.executable, "-m", "tests.support.stacks", stack.module, function, host, str(PORT)]


@pytest.mark.thorough("twisted", "gevent", "trio", "grpcio_aio")
@each_stack(lambda stack: not works(stack))
async def test_an_unsupported_stack_works_through_run(stack: Stack, running: Cluster) -> None:
    server, client = command(stack, "serve", "0.0.0.0"), command(stack, "request", "server")
    async with (
        running.run(server, name="server", port=PORT, cwd=ROOT),
        running.run(client, name="client", cwd=ROOT, stdout=subprocess.PIPE) as process,
    ):
        assert await process.stdout.read() == GREETING


def accept_early() -> None:
    with socket.create_server(("0.0.0.0", PORT)) as listener:
        EARLY_ACCEPT(listener)


def test_an_early_accept_names_run_in_the_message_itself(run: Callable[[Check], None]) -> None:
    async def grouped() -> None:
        await asyncio.to_thread(trio.run, trio.serve_tcp, trio.aclose_forcefully, PORT)

    async def check(cluster: Cluster) -> None:
        with pytest.raises(UsageError) as at_start:
            async with cluster.serve(grouped, name="server", port=PORT):
                pass
        with pytest.raises(UsageError) as called:
            await cluster.call(asyncio.to_thread, accept_early)
        for caught in (at_start, called):
            assert "socket.accept" in str(caught.value)
            assert "run()" in str(caught.value)

    run(check)


def test_an_early_accept_whose_error_is_hidden_fails_the_start() -> None:
    def main() -> None:
        with contextlib.suppress(OSError):
            accept_early()
        threading.Event().wait()

    async def check(cluster: Cluster) -> None:
        with pytest.raises(UsageError, match=r"socket\.accept.* run\(\)"):
            async with cluster.serve(lambda: asyncio.to_thread(main), name="hidden", port=PORT):
                pass

    in_virtual_time(check)


def test_an_early_accept_after_the_start_fails_the_block(run: Callable[[Check], None]) -> None:
    async def check(cluster: Cluster) -> None:
        has_started, has_failed = asyncio.Event(), asyncio.Event()

        async def main() -> None:
            await has_started.wait()
            try:
                await asyncio.to_thread(accept_early)
            finally:
                has_failed.set()

        async def block() -> None:
            async with cluster.serve(main, name="late"):
                has_started.set()
                await has_failed.wait()

        with pytest.raises(UsageError, match=r"socket\.accept.* run\(\)"):
            await block()

    run(check)


def test_a_program_that_handles_a_rejected_lookup_continues() -> None:
    async def main() -> str:
        with pytest.raises(UsageError, match="the host's resolver"):
            await anyio.to_thread.run_sync(EARLY_GETADDRINFO, "server", PORT)
        await asyncio.sleep(2 * DELIVERY_S)
        return "done"

    async def check(cluster: Cluster) -> None:
        assert await cluster.call(main, may_fail=UsageError) == "done"

    in_virtual_time(check)


LATE_IMPORT = """
import asyncio, podwire

async def serve():
    from tests.support.stacks import with_trio
    await asyncio.to_thread(with_trio.serve, "0.0.0.0", 8000)

async def main():
    from tests.support.stacks.with_asyncio import request
    async with podwire.Cluster(nodes=1, time="virtual") as cluster:
        async with cluster.serve(serve, name="server", port=8000):
            print(await cluster.call(request, "server", 8000))

podwire.run(main, time="virtual")
"""


def test_a_library_that_served_code_imports_first_gets_the_hooks() -> None:
    script = [sys.executable, "-c", LATE_IMPORT]
    output = subprocess.check_output(script, cwd=ROOT, text=True, timeout=DEADLINE_S)
    assert output == f"{GREETING}\n"


GLOBAL_REACTOR = """
import asyncio, podwire
from twisted.internet import protocol, reactor

def serve():
    reactor.listenTCP(8000, protocol.Factory.forProtocol(protocol.Protocol))
    reactor.run(installSignalHandlers=False)

async def main():
    async with podwire.Cluster(nodes=1, dns=False, time="virtual") as cluster:
        for name in ("first", "second"):
            async with cluster.serve(lambda: asyncio.to_thread(serve), name=name, port=8000):
                print(name)

podwire.run(main, time="virtual")
"""


def test_twisteds_global_reactor_stops_and_names_run_on_its_second_start() -> None:
    script = [sys.executable, "-c", GLOBAL_REACTOR]
    result = subprocess.run(script, capture_output=True, text=True, timeout=DEADLINE_S, check=False)
    assert result.stdout == "first\n"
    assert result.stderr.count("Traceback") < 2 * MAX_SAME_KILLS
    assert "twisted.internet.error.Reactor" in result.stderr
    assert "needs a new process each time, start the program with run()" in result.stderr


def test_a_thread_that_ignores_its_end_is_killed_without_affecting_others(
    run: Callable[[Check], None],
) -> None:
    caught: list[BaseException] = []
    cleaned: list[str] = []

    def ignore() -> None:
        while True:
            try:
                time.sleep(0.01)
            except BaseException as error:
                caught.append(error)

    def clean_up() -> None:
        try:
            time.sleep(3600)
        finally:
            cleaned.append("done")

    async def main() -> None:
        await asyncio.gather(asyncio.to_thread(ignore), asyncio.to_thread(clean_up))

    async def check(cluster: Cluster) -> None:
        async with cluster.serve(main, name="worker"):
            pass

    run(check)
    assert (len(caught), cleaned) == (MAX_SAME_KILLS, ["done"])


def test_a_native_server_on_another_port_is_rejected() -> None:
    async def main() -> None:
        with zmq.Context() as context, context.socket(zmq.PUB) as sock:
            with contextlib.suppress(zmq.ZMQError):
                sock.bind(f"tcp://{ON_HOST}:{PORT + 1}")
            await bound("with_asyncio", "serve", "0.0.0.0")()

    async def check(cluster: Cluster) -> None:
        async with cluster.serve(main, name="server", port=PORT):
            assert await cluster.call(bound("with_asyncio", "request", "server")) == GREETING

    with pytest.raises(UsageError, match=f"to bind {ON_HOST}:{PORT + 1} on the host's network"):
        in_virtual_time(check)
