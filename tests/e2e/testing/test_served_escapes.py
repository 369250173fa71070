"""Native code, child processes and other event loops do not leave a pod unnoticed."""

from __future__ import annotations

import _socket
import asyncio
import concurrent.futures
import contextlib
import ctypes
import errno
import functools
import multiprocessing
import multiprocessing.pool
import os
import select
import signal
import socket
import struct
import subprocess
import sys
import threading
import time
from typing import TYPE_CHECKING, Any

import grpc
import grpc._channel
import pytest
import uvloop

import podwire
from podwire.emulator.net.sim.loop import SimLoop
from podwire.testing.instances.errors import COLLECTORS, ServedError
from podwire.testing.instances.instance import outside_pods
from podwire.testing.serving import loaded_settings, strictness
from tests.e2e.testing.test_served_network import in_virtual_time, pod, run, running

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from podwire import Cluster
    from tests.e2e.testing.test_served_network import Check

__all__ = ["run", "running"]
pytestmark = [
    pytest.mark.e2e,
    pytest.mark.filterwarnings("ignore:.*served code in pod|Rejected call"),
    pytest.mark.filterwarnings("ignore:.*is multi-threaded, use of fork:DeprecationWarning"),
]

LIBC = ctypes.CDLL(None, use_errno=True)
LIMIT_S = 0.04


@pytest.fixture
def reports() -> Iterator[list[ServedError]]:
    """What the ``serve`` blocks of the test report when they exit."""
    COLLECTORS.append([])
    yield COLLECTORS[-1]
    COLLECTORS.pop()


@pytest.fixture
def strict(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PODWIRE_STRICT_SERVE", "1")


def connect_in_c(port: int) -> int:
    """Open and close a connection to the loopback address; return the error number."""
    address = struct.pack("H", socket.AF_INET) + struct.pack("!H4B8x", port, 127, 0, 0, 1)
    descriptor = LIBC.socket(socket.AF_INET, socket.SOCK_STREAM, 0)
    try:
        return ctypes.get_errno() if LIBC.connect(descriptor, address, len(address)) else 0
    finally:
        os.close(descriptor)


def start_grpc_server() -> int:
    server = grpc.server(concurrent.futures.ThreadPoolExecutor(1))
    port: int = server.add_insecure_port("127.0.0.1:0")
    server.start()
    server.stop(None).wait()
    return port


@pytest.mark.thorough("real")
@pytest.mark.usefixtures("strict")
def test_native_code_is_rejected_only_in_pods(
    run: Callable[[Check], None], reports: list[ServedError]
) -> None:
    async def check(cluster: Cluster) -> None:
        async with pod(cluster, "a") as (in_a, _), pod(cluster, "b") as (in_b, _):
            assert await in_a(lambda: asyncio.to_thread(connect_in_c, port)) == errno.EACCES
            with pytest.raises(RuntimeError, match="Failed to bind"):
                await in_b(lambda: asyncio.to_thread(start_grpc_server))
            assert not select.select([listener], [], [], 0)[0]
            assert connect_in_c(port) == 0
            assert connect_in_c(unused.getsockname()[1]) == errno.ECONNREFUSED

    with socket.create_server(("127.0.0.1", 0)) as listener, socket.socket() as unused:
        port = listener.getsockname()[1]
        unused.bind(("127.0.0.1", 0))
        assert connect_in_c(port) == 0  # the function is resolved before the block
        listener.accept()[0].close()
        run(check)

    assert start_grpc_server() > 0
    of_b, of_a = reports
    assert of_a.is_fatal
    assert of_b.is_fatal
    assert f"default/a cannot use native code (ctypes) to connect to 127.0.0.1:{port}" in of_a.text
    assert "default/b cannot use native code (cygrpc" in of_b.text
    assert "run()" in of_b.text


@pytest.mark.usefixtures("strict")
def test_a_background_thread_belongs_to_the_last_user_of_its_library(
    reports: list[ServedError],
) -> None:
    # A reference from before the block bypasses the early error for channels.
    open_channel = grpc._channel.Channel.__init__
    failed = grpc.ChannelConnectivity.TRANSIENT_FAILURE.value[0]

    def dial(listener: socket.socket) -> bool:
        """Return whether the connection reaches the listener, or else wait for its failure."""
        channel = object.__new__(grpc._channel.Channel)
        target = f"127.0.0.1:{listener.getsockname()[1]}"
        open_channel(channel, target, [("grpc.enable_http_proxy", 0)], None, None)
        with channel, select.epoll() as poller:
            poller.register(listener, select.EPOLLIN)
            while channel._channel.check_connectivity_state(True) != failed:
                if real_poll(poller, 0.01):
                    return True
            return bool(real_poll(poller, 0))

    async def use_library() -> None:
        with pytest.raises(RuntimeError, match="Failed to bind"):
            start_grpc_server()
        assert not dial(for_pod)

    async def check(cluster: Cluster) -> None:
        async with pod(cluster, "a") as (inside, _):
            assert dial(for_test)
            await inside(use_library)

    def real_poll(poller: select.epoll, seconds: float) -> object:
        return outside_pods().run(poller.poll, seconds)

    with (
        socket.create_server(("127.0.0.1", 0)) as for_test,
        socket.create_server(("127.0.0.1", 0)) as for_pod,
    ):
        in_virtual_time(check)
        (report,) = [each for each in reports if "to connect to" in each.place]
        assert f":{for_pod.getsockname()[1]} on the host" in report.place
        assert report.is_fatal


def outcome(call: Callable[[], object]) -> tuple[object, bool]:
    """Return the result or the error of a call, and whether it has waited for the limit."""
    began = time.monotonic()
    try:
        result = call()
    except OSError as error:
        result = errno.errorcode[error.errno or 0]
    return result, time.monotonic() - began > LIMIT_S * 0.7


def limited_socket() -> socket.socket:
    sock = socket.socket()
    for option in (socket.SO_RCVTIMEO, socket.SO_SNDTIMEO):
        sock.setsockopt(socket.SOL_SOCKET, option, struct.pack("ll", 0, int(LIMIT_S * 1e6)))
    return sock


def send_forever(sock: socket.socket) -> None:
    while True:
        sock.sendall(bytes(1 << 20))


def connect_error(sock: socket.socket, address: tuple[str, int]) -> int:
    """Return the result of connecting, which on a busy host can take longer than the limit."""
    code = sock.connect_ex(address)
    if code != errno.EINPROGRESS:
        return code
    assert select.select([], [sock], [], 60)[1]
    return sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)


def use_timeouts() -> list[object]:
    """Make each blocking call time out, on the host or in a pod."""
    with limited_socket() as listener, limited_socket() as client, limited_socket() as refused:
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        seen: list[object] = [outcome(listener.accept)]
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        assert connect_error(client, listener.getsockname()) == 0
        seen.append(client.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY))
        assert select.select([listener], [], [], 60)[0]
        with listener.accept()[0] as accepted:
            seen.append(accepted.getsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, 16))
            seen.append(outcome(lambda: accepted.recv(1)))
            seen.append(outcome(lambda: client.recvfrom(1)))
            accepted.sendall(b"ab")
            assert select.select([client], [], [], 60)[0]
            seen.append(outcome(lambda: client.recv(3, socket.MSG_WAITALL)))
            seen.append(outcome(lambda: send_forever(client)))
        with socket.socket() as unused:
            unused.bind(("127.0.0.1", 0))
            seen.append(connect_error(refused, unused.getsockname()))
    return seen


@pytest.mark.thorough("real")
def test_timeout_options_work_as_on_real_sockets(run: Callable[[Check], None]) -> None:
    def connect_twice(sock: socket.socket, address: str) -> list[object]:
        return [outcome(lambda: sock.connect((address, 80))) for _ in range(2)]

    def wait_until_connected(sock: socket.socket) -> Any:
        with sock:
            assert select.select([], [sock], [], 60)[1]
            return sock.getpeername()

    async def check(cluster: Cluster) -> None:
        async with pod(cluster, "a") as (inside, _):
            assert await inside(lambda: asyncio.to_thread(use_timeouts)) == expected
            if cluster_is_virtual():
                await check_connect(cluster, inside)

    async def check_connect(cluster: Cluster, inside: Any) -> None:
        sock = limited_socket()
        async with pod(cluster, "b") as (_, b):
            async with cluster.cut("a", "b"):
                seen = await inside(lambda: asyncio.to_thread(connect_twice, sock, b))
            assert seen == [("EINPROGRESS", True), ("EALREADY", True)]
            assert await inside(lambda: asyncio.to_thread(wait_until_connected, sock)) == (b, 80)

    expected = use_timeouts()
    run(check)


def cluster_is_virtual() -> bool:
    return isinstance(asyncio.get_running_loop(), SimLoop)


def test_options_and_addresses_of_sockets(reports: list[ServedError]) -> None:
    async def own_address() -> Any:
        with socket.socket(type=socket.SOCK_DGRAM) as udp:
            udp.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, 10)
            udp.connect((b, 53))
            assert udp.getpeername() == (b, 53)
            with pytest.raises(BrokenPipeError):
                os.write(udp.fileno(), b"?")
            return udp.getsockname()[0]

    async def connect_with_keepalive() -> Any:
        reader, writer = await asyncio.open_connection(b, 80)
        sock = writer.get_extra_info("socket")
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1000)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 1)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        return reader, writer

    async def check(cluster: Cluster) -> None:
        nonlocal b
        async with pod(cluster, "a") as (inside, a), pod(cluster, "b") as (_, b):
            assert await inside(own_address) == a
            probing, quiet = [await inside(connect_with_keepalive) for _ in range(2)]
            quiet[1].get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 0)
            async with cluster.cut("a", "b"):
                await asyncio.sleep(15)
            assert isinstance(probing[0].exception(), TimeoutError)
            assert quiet[0].exception() is None

    b = ""
    in_virtual_time(check)
    first, second = reports
    assert "default/a sets the socket option SO_RCVLOWAT, which is not emulated" in first.text
    assert "TCP_MAXSEG" in second.text
    assert not first.is_fatal


def submit_to_process(context: Any) -> int:
    with concurrent.futures.ProcessPoolExecutor(1, context) as pool:
        return pool.submit(pow, 2, 10).result()


def start_process(context: Any) -> None:
    context.Process(target=int).start()


def report_setting(results: Any) -> None:
    time.sleep(0.001)
    results.put(os.environ["SHOP_MODE"])


def test_processes_run_with_a_warning_in_virtual_time(
    reports: list[ServedError], monkeypatch: pytest.MonkeyPatch
) -> None:
    seen: list[object] = []

    @functools.cache
    def load_settings() -> None:
        os.environ["SHOP_MODE"] = "test"

    async def main() -> None:
        load_settings()
        # On Python 3.11, a process that is forked in a thread pool always exits with 1.
        threading.Thread(target=use_children).start()
        await asyncio.sleep(9999)

    def use_children() -> None:
        seen.append(subprocess.check_output("echo $SHOP_MODE", shell=True))
        fork, spawn = multiprocessing.get_context("fork"), multiprocessing.get_context("spawn")
        results = fork.Queue()
        for child in (
            fork.Process(target=report_setting, args=(results,)),
            spawn.Process(target=exec, args=("import os; os.environ['SHOP_MODE']",)),
        ):
            child.start()
            child.join()
            seen.append(child.exitcode)
        seen.append(results.get())

    async def check(cluster: Cluster) -> None:
        async with cluster.serve(main, name="a", replicas=2):
            assert seen == [b"test\n", 0, 0, "test"] * 2

    monkeypatch.setattr(loaded_settings, "_SETTINGS", {})
    in_virtual_time(check, dns=False)
    assert subprocess.check_output("echo $SHOP_MODE", shell=True) == b"\n"
    assert ["uses a subprocess" in each.text for each in reports] == [True, True]
    assert not any(each.is_fatal for each in reports)


def test_a_search_fails_only_for_a_process_that_survives_a_crash(
    reports: list[ServedError],
) -> None:
    fork = multiprocessing.get_context("fork")
    joined, survivor = fork.Process(target=int), fork.Process(target=signal.pause, daemon=True)

    async def check(cluster: Cluster) -> None:
        async with pod(cluster, "a") as (in_a, _), pod(cluster, "b") as (in_b, _):
            await in_a(lambda: asyncio.to_thread(joined.start))
            await in_b(lambda: asyncio.to_thread(survivor.start))
            joined.join()
            async with cluster.crash("a"), cluster.crash("b"):
                survivor.kill()
                survivor.join()

    with strictness.searching():
        in_virtual_time(check, dns=False)
    (fatal,) = [each for each in reports if each.is_fatal]
    assert "default/b cannot use multiprocessing in a search" in fatal.text


@pytest.mark.parametrize("is_search", [False, True])
def test_a_native_client_reaches_the_tests_server_outside_a_search(
    reports: list[ServedError], is_search: bool
) -> None:
    async def check(cluster: Cluster) -> None:
        async with pod(cluster, "a") as (inside, _):
            error = await inside(lambda: asyncio.to_thread(connect_in_c, port))
            assert error == (errno.EACCES if is_search else 0)

    mode = strictness.searching() if is_search else contextlib.nullcontext()
    with socket.create_server(("127.0.0.1", 0)) as listener, mode:
        port = listener.getsockname()[1]
        in_virtual_time(check, dns=False)
    (report,) = reports
    assert f"native code (ctypes) to connect to 127.0.0.1:{port}" in report.text
    assert report.is_fatal is is_search


@pytest.mark.usefixtures("strict")
def test_processes_are_rejected_in_virtual_time(reports: list[ServedError]) -> None:
    fork = multiprocessing.get_context("fork")
    pools: list[Callable[[], object]] = [
        functools.partial(submit_to_process, fork),
        functools.partial(fork.Pool, 1),
        functools.partial(multiprocessing.pool.ThreadPool, 1),
    ]
    children: list[Callable[[], object]] = [lambda: os.fork() or os._exit(0)]
    for method in multiprocessing.get_all_start_methods():
        children.append(functools.partial(start_process, multiprocessing.get_context(method)))

    async def check(cluster: Cluster) -> None:
        async with pod(cluster, "a") as (inside, _):
            for call in (*pools, *children):
                with pytest.raises(podwire.NotSimulatedError, match=r"virtual time.*run\(\)"):
                    await inside(functools.partial(asyncio.to_thread, call))
            assert await inside(lambda: asyncio.to_thread(subprocess.call, ["false"])) == 1
        for call in pools:
            with pytest.raises(podwire.NotSimulatedError, match="use a ThreadPoolExecutor"):
                await asyncio.to_thread(call)

    in_virtual_time(check)
    *rejections, warning = reports
    assert {each.is_fatal for each in rejections} == {True}
    assert "uses a subprocess" in warning.text
    assert not warning.is_fatal


async def test_a_process_pool_of_the_test_is_reported_in_real_time(
    running: Cluster, reports: list[ServedError]
) -> None:
    with concurrent.futures.ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
        assert pool.submit(pow, 2, 3).result() == 8
        async with pod(running, "a") as (inside, _):
            assert await inside(lambda: asyncio.wrap_future(pool.submit(pow, 2, 10))) == 1024
    (report,) = reports
    assert "default/a uses a subprocess, which runs on the host" in report.text


STALLING = """
import asyncio, os, threading, podwire
from podwire.testing.simulation import threads
threads.STUCK_AFTER_S = 0.2

async def main():
    threading.Thread(target=threading.Event().wait).start()
    await asyncio.to_thread(os.read, os.pipe()[0], 1)

threading.Thread(target=lambda: (threading.main_thread().join(), print("joined"))).start()

try:
    podwire.run(main, time="virtual")
except podwire.PodwireError as error:
    print(type(error).__name__)
"""


def test_python_exits_after_a_thread_has_stalled() -> None:
    command = [sys.executable, "-c", STALLING]
    result = subprocess.run(command, capture_output=True, text=True, timeout=60, check=True)
    assert (result.stdout, result.stderr) == ("StalledError\njoined\n", "")


def test_other_event_loops_run_in_the_pod() -> None:
    seen: list[object] = []

    def read_until_reset() -> object:
        with socket.create_connection(("a", 80)) as sock:
            assert select.select([sock], [], [], 60)[0]
            return outcome(lambda: _socket.socket.recv(sock, 1))[0]

    def wait_for_a_rounding_error() -> bool:
        began = time.monotonic()
        select.select([], [], [], 1e-11)
        return time.monotonic() - began >= 1e-7

    async def main() -> None:
        loop, stopping = asyncio.get_running_loop(), asyncio.Event()
        loop.add_signal_handler(signal.SIGTERM, stopping.set)
        seen.append(isinstance(loop, uvloop.Loop))
        seen.append(read_until_reset())
        seen.append(wait_for_a_rounding_error())
        await stopping.wait()
        seen.append("terminated")

    def worker() -> None:
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            runner.run(main())

    async def check(cluster: Cluster) -> None:
        async with pod(cluster, "a"), cluster.serve(worker, name="worker"):
            await asyncio.sleep(6)
            await cluster.reset("a")
            await asyncio.sleep(1)

    in_virtual_time(check)
    assert seen == [True, "ECONNRESET", True, "terminated"]
