"""Lets the event loop wait for the plain sockets of served code.

The loop's selector is of no use: it does not exist in virtual time, and in real time it would
report a ready socket over and over while its pod is frozen.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import select
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Callable


def poll(descriptor: int, events: int) -> int:
    """Return which of the events a descriptor has now; a hang-up or an error always counts."""
    poller = select.poll()
    poller.register(descriptor, events)
    return sum(found for _, found in poller.poll(0))


class Watch:
    """Runs a callback in each iteration of the loop in which a socket is ready."""

    def __init__(self, is_ready: Callable[[], bool], callback: Callable[[], object]) -> None:
        self._loop = asyncio.get_running_loop()
        self._context = contextvars.copy_context()
        self._is_ready = is_ready
        self._callback = callback
        self._is_scheduled = False

    def wake(self) -> None:
        """Check the socket in the next iteration."""
        if not self._is_scheduled:
            self._is_scheduled = True
            self._loop.call_soon(self._check, context=self._context)

    def _check(self) -> None:
        self._is_scheduled = False
        if self._is_ready():
            try:
                self._callback()
            finally:
                self.wake()  # after the callbacks that this one has scheduled, as in asyncio


async def _retry(event: int, sock: Any, call: Callable[..., Any], *args: Any) -> Any:
    """Call a method of a non-blocking socket until it succeeds."""
    loop = asyncio.get_running_loop()
    add = loop.add_reader if event == select.POLLIN else loop.add_writer
    remove = loop.remove_reader if event == select.POLLIN else loop.remove_writer
    while True:
        with contextlib.suppress(BlockingIOError):
            return call(*args)
        ready = asyncio.Event()
        add(sock, ready.set)
        try:
            await ready.wait()
        finally:
            if sock.fileno() >= 0:
                remove(sock)


async def _accept(sock: Any) -> Any:
    connection, address = await _retry(select.POLLIN, sock, sock.accept)
    connection.setblocking(False)
    return connection, address


async def _sendall(sock: Any, data: Any) -> None:
    rest = memoryview(data).cast("B")
    while rest:
        rest = rest[await _retry(select.POLLOUT, sock, sock.send, rest) :]


# The event loop's methods for a socket.
SOCKET_METHODS: Final[dict[str, Callable[..., Any]]] = {
    "sock_accept": _accept,
    "sock_sendall": _sendall,
    "sock_recv": lambda sock, n: _retry(select.POLLIN, sock, sock.recv, n),
    "sock_recv_into": lambda sock, buf: _retry(select.POLLIN, sock, sock.recv_into, buf),
}
