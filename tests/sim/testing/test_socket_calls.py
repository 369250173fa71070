"""Random socket calls give the same results in served code as on the host's loopback device."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import functools
import random
import select
import socket
import struct
import threading
import time
from concurrent.futures import ThreadPoolExecutor, wait
from typing import TYPE_CHECKING, Any

import pytest

import podwire
from podwire import Cluster
from podwire.testing.serving.network.socket_view import SocketView

if TYPE_CHECKING:
    from collections.abc import Callable

SEEDS = range(60)
STEPS = 40


class Script:
    """Makes calls on non-blocking sockets.  It connects only to ports that it has bound."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.open: list[socket.socket] = []
        self.bound: list[socket.socket] = []
        self.has_dialed: list[socket.socket] = []

    def run(self, settle: Callable[[], None]) -> list[str]:
        results = []
        for _ in range(STEPS):
            if len(self.open) < 2 or self.random.random() < 0.15:
                self.open.append(socket.socket())
                self.open[-1].setblocking(False)
            sock = self.random.choice(self.open)
            number, call = self.open.index(sock), self.random.choice(self.calls(sock))
            try:
                result = call(sock)
            except OSError as error:
                result = errno.errorcode[error.errno or 0]
            settle()
            results.append(f"{number} {call.__name__}: {result}")
        while self.open:
            self.open.pop().close()
        return results

    def calls(self, sock: socket.socket) -> list[Any]:
        """Return the calls to choose from; those that lead to a new state are more likely."""
        common = [self.recv, self.send, self.error, self.peer, self.close]
        if sock in self.has_dialed:
            return [
                *common,
                self.recv,
                self.send,
                self.ready,
                self.ready,
                self.shutdown,
                self.linger,
            ]
        if sock not in self.bound:
            return [*common, self.reuse, *[self.bind] * 8, *[self.connect] * 8 * bool(self.bound)]
        if sock.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
            return [*common, self.bind, self.listen, self.ready, *[self.accept] * 10]
        return [*common, self.bind, self.accept, *[self.listen] * 10]

    def reuse(self, sock: socket.socket) -> None:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)

    def linger(self, sock: socket.socket) -> None:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))

    def bind(self, sock: socket.socket) -> str:
        addresses = [("127.0.0.1", 0), *(each.getsockname() for each in self.bound)]
        sock.bind(self.random.choice(addresses))
        self.bound.append(sock)
        return str(sock.getsockname()[0])

    def listen(self, sock: socket.socket) -> None:
        sock.listen()

    def connect(self, sock: socket.socket) -> None:
        self.has_dialed.append(sock)
        sock.connect(self.random.choice(self.bound).getsockname())

    def accept(self, sock: socket.socket) -> tuple[str, bool]:
        accepted, address = sock.accept()
        accepted.setblocking(False)
        self.open.append(accepted)
        self.has_dialed.append(accepted)
        return address[0], accepted.getsockname() == sock.getsockname()

    def recv(self, sock: socket.socket) -> bytes:
        return sock.recv(3)

    def send(self, sock: socket.socket) -> int:
        return sock.send(b"data")

    def error(self, sock: socket.socket) -> int:
        return sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)

    def peer(self, sock: socket.socket) -> str:
        return str(sock.getpeername()[0])

    def ready(self, sock: socket.socket) -> tuple[bool, bool]:
        readable, writable, _ = select.select([sock], [sock], [], 0)
        return bool(readable), bool(writable) and sock in self.has_dialed

    def shutdown(self, sock: socket.socket) -> None:
        sock.shutdown(socket.SHUT_WR)

    def close(self, sock: socket.socket) -> None:
        self.open.remove(sock)
        with contextlib.suppress(ValueError):
            self.bound.remove(sock)
        sock.close()


def in_a_pod(function: Callable[[], Any]) -> Any:
    results = []

    async def idle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None: ...

    async def start() -> Any:
        results.append(await asyncio.to_thread(function))
        return idle

    async def main() -> None:
        async with (
            Cluster(nodes=1, dns=False, time="virtual") as cluster,
            cluster.serve(start, name="app", port=80),
        ):
            pass

    podwire.run(main, time="virtual")
    return results[0]


@pytest.mark.slow
def test_socket_calls_have_the_results_of_linux() -> None:
    # Loopback delivers during the call that sends.
    expected = [Script(seed).run(lambda: None) for seed in SEEDS]
    settle = functools.partial(time.sleep, 0.001)
    results = in_a_pod(lambda: [Script(seed).run(settle) for seed in SEEDS])
    for seed, served, linux in zip(SEEDS, results, expected, strict=True):
        assert served == linux, f"seed {seed}"
    seen = {line.partition(" ")[2] for lines in expected for line in lines}
    assert seen >= {"bind: EADDRINUSE", "recv: b'dat'", "recv: ECONNRESET", "error: 111"}


def receive_with_flags() -> list[object]:
    def send() -> None:
        with server:
            for part in (b"ab", b"cd", b"ef", b"gh", b"i"):
                time.sleep(0.01)
                server.sendall(part)

    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(listener.getsockname()) as client,
    ):
        server, buffer = listener.accept()[0], bytearray(4)
        with pytest.raises(BlockingIOError):
            client.recv(1, socket.MSG_DONTWAIT)
        (sender := threading.Thread(target=send)).start()
        results = [
            client.recv(3, socket.MSG_WAITALL),
            client.recv_into(buffer, flags=socket.MSG_WAITALL),
            client.recv(5, socket.MSG_WAITALL),
        ]
        sender.join()
    return results


def test_blocking_sockets_obey_the_flags_that_decide_on_waiting() -> None:
    assert in_a_pod(receive_with_flags) == receive_with_flags() == [b"abc", 4, b"hi"]


def interrupt_blocked_calls() -> list[object]:
    """Shut a socket down as a watchdog does, while its peer neither reads nor writes."""
    with (
        ThreadPoolExecutor() as pool,
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(listener.getsockname()) as client,
        listener.accept()[0],
    ):
        client.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 65536)
        reading = pool.submit(client.recv, 1)
        selecting = pool.submit(select.select, [client], [], [])
        writing = pool.submit(client.sendall, bytes(16_000_000))
        assert not wait([reading, selecting, writing], timeout=0.5).done
        client.shutdown(socket.SHUT_RDWR)
        return [reading.result(5), selecting.result(5)[0] == [client], type(writing.exception(5))]


def test_shutdown_wakes_the_threads_that_wait_for_the_socket() -> None:
    expected = [b"", True, BrokenPipeError]
    assert in_a_pod(interrupt_blocked_calls) == interrupt_blocked_calls() == expected


def invalid_timers(sock: Any) -> list[tuple[str, int, int | None]]:
    invalid = []
    for name in ("TCP_USER_TIMEOUT", "TCP_KEEPIDLE", "TCP_KEEPINTVL", "TCP_KEEPCNT"):
        for value in (-1, 0, 1, 127, 128, 32767, 32768):
            try:
                sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
            except OSError as error:
                invalid.append((name, value, error.errno))
    return invalid


def invalid_timers_of_a_listener() -> list[tuple[str, int, int | None]]:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return invalid_timers(listener)


@pytest.mark.skipif(not hasattr(socket, "TCP_USER_TIMEOUT"), reason="compares with Linux")
def test_timer_options_have_the_ranges_of_linux() -> None:
    expected = invalid_timers_of_a_listener()
    assert ("TCP_KEEPINTVL", 0, errno.EINVAL) in expected

    def in_both_kinds_of_socket() -> list[object]:
        view = SocketView(socket.SOCK_STREAM, ("127.0.0.1", 80))
        return [invalid_timers_of_a_listener(), invalid_timers(view)]

    assert in_a_pod(in_both_kinds_of_socket) == [expected, expected]


def in_each_socket(function: Callable[[Any], object]) -> list[object]:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return [function(listener), function(SocketView(socket.SOCK_STREAM, ("127.0.0.1", 80)))]


@pytest.mark.skipif(not hasattr(socket, "TCP_KEEPIDLE"), reason="uses Linux's names")
def test_an_option_that_was_not_set_reads_as_its_default() -> None:
    def defaults(sock: Any) -> list[int]:
        assert sock.getsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF) > 0
        assert sock.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF) > 0
        timers = socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL, socket.TCP_KEEPCNT
        return [sock.getsockopt(socket.IPPROTO_TCP, timer) for timer in timers]

    assert in_a_pod(lambda: in_each_socket(defaults)) == [[7200, 75, 9]] * 2


def test_a_linger_value_without_both_fields_is_rejected() -> None:
    def errors(sock: Any) -> list[int | None]:
        found = []
        for value in (0, 1, struct.pack("i", 1), b"1", struct.pack("ii", 1, 0)):
            try:
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, value)
            except OSError as error:
                found.append(error.errno)
        return found

    with socket.socket() as real:
        expected = errors(real)
    assert in_a_pod(lambda: in_each_socket(errors)) == [expected] * 2 == [[errno.EINVAL] * 4] * 2
