"""Native code, socket options and other event loops do not leave a pod."""

from __future__ import annotations

import _socket
import asyncio
import concurrent.futures
import contextlib
import ctypes
import errno
import multiprocessing
import multiprocessing.pool
import os
import select
import signal
import socket
import struct
import subprocess
import sys
import time
from typing import TYPE_CHECKING, Any

import grpc
import grpc._channel
import pytest
import uvloop

import podwire
from podwire import UsageError
from podwire.emulator.net.sim.loop import SimLoop
from podwire.testing.instances.instance import outside_pods
from tests.e2e.testing.test_served_network import in_virtual_time, pod, run, running

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire import Cluster
    from tests.e2e.testing.test_served_network import Check

__all__ = ["run", "running"]
pytestmark = pytest.mark.e2e

LIBC = ctypes.CDLL(None, use_errno=True)
LIMIT_S = 0.04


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
def test_native_code_is_rejected_only_in_pods(
    run: Callable[[Check], None], caplog: pytest.LogCaptureFixture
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
        with pytest.raises(UsageError, match=r"cannot use native code .* run\(\)"):
            run(check)

    assert start_grpc_server() > 0
    assert f"a cannot use native code (ctypes) to connect to 127.0.0.1:{port}" in caplog.text
    assert "default/b cannot use native code (cygrpc" in caplog.text


def test_a_background_thread_belongs_to_the_last_user_of_its_library(
    caplog: pytest.LogCaptureFixture,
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
        with pytest.raises(UsageError, match="cannot use native code"):
            in_virtual_time(check)
        (report,) = {each for each in caplog.messages if "to connect to" in each}
        assert f":{for_pod.getsockname()[1]} on the host" in report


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


def test_options_and_addresses_of_sockets() -> None:
    async def own_address() -> Any:
        with socket.socket(type=socket.SOCK_DGRAM) as udp:
            udp.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            udp.connect((b, 53))
            assert udp.getpeername() == (b, 53)
            with pytest.raises(BrokenPipeError):
                os.write(udp.fileno(), b"?")
            return udp.getsockname()[0]

    async def connect_with_keepalive() -> Any:
        reader, writer = await asyncio.open_connection(b, 80)
        sock = writer.get_extra_info("socket")
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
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


def test_an_option_that_is_not_emulated_is_rejected() -> None:
    async def set_on_plain_socket() -> None:
        with socket.socket() as sock, contextlib.suppress(UsageError):
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, 10)

    async def read_from_transport() -> None:
        _, writer = await asyncio.open_connection("a", 80)
        with contextlib.closing(writer):
            writer.get_extra_info("socket").getsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG)

    async def check(cluster: Cluster) -> None:
        with pytest.raises(UsageError, match=r"SO_RCVLOWAT, which is not emulated.* run\(\)"):
            await cluster.call(set_on_plain_socket)
        async with pod(cluster, "a"):
            with pytest.raises(UsageError, match="TCP_MAXSEG, which is not emulated"):
                await cluster.call(read_from_transport)

    in_virtual_time(check)


def test_the_test_cannot_start_a_pool_in_virtual_time() -> None:
    def submit_to_process() -> None:
        with concurrent.futures.ProcessPoolExecutor(1, fork) as pool:
            pool.submit(int)

    async def main() -> None:
        for start in (submit_to_process, fork.Pool, multiprocessing.pool.ThreadPool):
            with pytest.raises(podwire.NotSimulatedError, match="use a ThreadPoolExecutor"):
                await asyncio.to_thread(start)

    fork = multiprocessing.get_context("fork")
    podwire.run(main, time="virtual")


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
