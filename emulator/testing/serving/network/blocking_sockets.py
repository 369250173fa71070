"""Blocking sockets and name lookups in the threads of served code.

The thread's socket becomes one end of a loopback connection, so that TLS, ``select`` and timeouts
work as usual.  The event loop relays the other end to a connection in the pod.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import fcntl
import functools
import logging
import os
import socket
import termios
import threading
import time
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeVar

from podwire.emulator.net.addr import join_host_port
from podwire.emulator.net.aio.relay import Relays
from podwire.emulator.net.sim.loop import SimLoop
from podwire.emulator.testing.instances.instance import outside_pods
from podwire.emulator.testing.serving.network import endpoints
from podwire.emulator.testing.serving.network.errors import LOG, rejected
from podwire.emulator.testing.serving.network.pod import check_alive, local_addresses, resolve
from podwire.emulator.testing.serving.network.virtual_bridge import CHUNK_BYTES, VirtualBridge
from podwire.emulator.testing.serving.thread_pauses import between_pauses
from podwire.emulator.testing.simulation.membership import THREAD

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine

    from podwire.emulator.testing.instances.instance import Instance
    from podwire.emulator.testing.serving.network.transports import PodTransport

T = TypeVar("T")

# How often a waiting thread checks that its container and the event loop still run.
CHECK_S: Final = 0.1
# An event loop that does not respond for this long is assumed to wait for the calling thread.
BLOCKED_LOOP_S: Final = 10.0
# The oldest records are dropped above this number; sockets that are never closed leave one.
MAX_BRIDGES: Final = 65536


class Bridge(NamedTuple):
    """The owner of a loopback socket, and the addresses of the connection that it represents."""

    instance: Instance
    sockname: tuple[str, int]
    peername: tuple[str, int]
    virtual: VirtualBridge | None = None


# By inode, which stays the same when TLS moves the descriptor to a new socket object.
BRIDGES: Final[dict[int, Bridge]] = {}


def inode(sock: socket.socket) -> int:
    """Identify the kernel's socket; 0 if it is closed."""
    return os.fstat(sock.fileno()).st_ino if sock.fileno() >= 0 else 0


def lookup(instance: Instance, host: str) -> list[str]:
    """Return the addresses of a name in the pod."""
    what = f"a blocking lookup of {host!r}"
    known = local_addresses(instance, host)
    return known or between_pauses(_wait, instance, what, lambda: resolve(instance, host), None)


def connect(instance: Instance, sock: socket.socket, host: str, port: int) -> None:
    """Connect a socket from inside the pod, within the socket's timeout."""
    what = f"a blocking connection to {join_host_port(host, port)}"
    bridge = functools.partial(_bridge, instance, host, port, sock.family, sock.fileno())
    near = between_pauses(_wait, instance, what, bridge, sock.gettimeout() or None).detach()
    try:
        os.set_blocking(near, sock.gettimeout() is None)
        os.dup2(near, sock.fileno(), inheritable=False)
    finally:
        os.close(near)


def _wait(
    instance: Instance, what: str, work: Callable[[], Coroutine[Any, Any, T]], timeout: float | None
) -> T:
    """Run ``work`` on the event loop, and block the calling thread until it ends."""
    loop = instance.loop
    if asyncio._get_running_loop() is loop:
        raise rejected(instance, f"{what} on the event loop's thread", "call it in a thread")
    if isinstance(loop, SimLoop) and (THREAD.worker is None or asyncio._get_running_loop()):
        where = "a second event loop, or a thread that is not part of the simulation"
        raise rejected(instance, f"{what} from {where}", "use real time")
    check_alive(instance)

    async def limited() -> T:
        try:
            return await asyncio.wait_for(work(), timeout)
        except TimeoutError as error:
            raise (error if error.errno else TimeoutError("timed out")) from None

    responded, deadline = threading.Event(), time.monotonic() + BLOCKED_LOOP_S
    loop.call_soon_threadsafe(responded.set, context=outside_pods())
    future = asyncio.run_coroutine_threadsafe(limited(), loop)
    try:
        while not concurrent.futures.wait([future], CHECK_S).done:
            check_alive(instance)
            if not responded.is_set() and time.monotonic() > deadline:
                advice = "await the thread instead of blocking"
                raise rejected(instance, f"{what} while the event loop is blocked", advice)
        if future.cancelled():
            check_alive(instance)
        return future.result()
    finally:
        future.cancel()


def _loopback_pair() -> tuple[socket.socket, socket.socket]:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        near = socket.create_connection(listener.getsockname())
        near.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while True:
            far, peer = listener.accept()
            if peer == near.getsockname():
                return near, far
            far.close()


async def _bridge(
    instance: Instance, host: str, port: int, family: int, descriptor: int
) -> socket.socket:
    """Connect in the pod, and return the socket that will replace ``descriptor``."""
    transport = await endpoints.connect(instance, host, port, family=family)
    ends = transport.get_extra_info("sockname"), transport.get_extra_info("peername")
    drain = functools.partial(_drain, transport, descriptor)
    if isinstance(instance.loop, SimLoop):
        virtual = VirtualBridge(instance, transport)
        _record(virtual.near, Bridge(instance, *ends, virtual))
        transport.drain = functools.partial(drain, virtual.far, inode(virtual.near))
        return virtual.near
    with contextlib.ExitStack() as undo:
        undo.callback(transport.abort)
        near, far = outside_pods().run(_loopback_pair)
        undo.callback(near.close)
        far = await _relay(instance, far, transport)
        undo.pop_all()
    _record(near, Bridge(instance, *ends))
    transport.drain = functools.partial(drain, far, inode(near))
    return near


def _drain(transport: PodTransport, descriptor: int, far: socket.socket, near_inode: int) -> bool:
    """See ``PodTransport.drain``; the thread may have closed its descriptor."""
    with contextlib.suppress(OSError):
        while data := far.recv(CHUNK_BYTES):
            transport.write(data)
    with contextlib.suppress(OSError):
        is_open = os.fstat(descriptor).st_ino == near_inode
        return is_open and any(fcntl.ioctl(descriptor, termios.FIONREAD, bytes(4)))
    return False


def _record(sock: socket.socket, bridge: Bridge) -> None:
    BRIDGES[inode(sock)] = bridge
    if len(BRIDGES) > MAX_BRIDGES:
        BRIDGES.pop(next(iter(BRIDGES)), None)


class _RelaySocket(socket.socket):
    """The event loop's end, which belongs to the instance until it is closed."""

    instance: Instance

    def close(self) -> None:
        self.instance.sockets.pop(self, None)
        super().close()


async def _relay(instance: Instance, sock: socket.socket, transport: PodTransport) -> _RelaySocket:
    async def dial(factory: Callable[[], asyncio.Protocol]) -> None:
        transport.start(factory())

    far = _RelaySocket(fileno=sock.detach())
    far.instance = instance
    _record(far, Bridge(instance, far.getsockname(), far.getpeername()))
    factory = Relays(LOG, logging.DEBUG).factory(dial, "blocking socket")
    relay, _ = await instance.loop.connect_accepted_socket(factory, far)
    instance.sockets[far] = lambda: outside_pods().run(relay.abort)
    return far
