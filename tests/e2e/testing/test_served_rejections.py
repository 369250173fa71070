"""A program that cannot be served fails promptly, with advice that fits its cause."""

from __future__ import annotations

import asyncio
import ctypes
import functools
import select
import socket
import struct
import sys
from typing import TYPE_CHECKING

import pytest

from podwire import UsageError
from podwire.testing.instances.retry_loops import MAX_IGNORED
from tests.e2e.testing.test_served_network import in_virtual_time
from tests.support.loopback import OWN_PREFIX

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.filterwarnings("ignore:.*served code in pod|Rejected call"),
]

PORT = 8000
OWN_ADDRESS = f"{OWN_PREFIX}.0.1"


def test_a_server_that_ignores_its_rejection_on_the_event_loop_ends() -> None:
    caught: list[BaseException] = []

    def retry(listener: socket.socket) -> None:
        for _ in range(10 * MAX_IGNORED):
            try:
                select.select([listener], [], [])
            except BaseException as error:
                caught.append(error)

    def main() -> None:
        with socket.create_server(("0.0.0.0", PORT)) as listener:
            retry(listener)

    async def check(cluster: Cluster) -> None:
        tracer = sys.gettrace()
        with pytest.raises(UsageError, match=r"blocking server on the event loop.* run\(\)") as end:
            async with cluster.serve(main, name="server", port=PORT):
                pass
        assert sys.gettrace() is tracer
        assert "in retry" in str(end.getrepr(style="short"))

    in_virtual_time(check)
    assert len(caught) == MAX_IGNORED


def test_a_task_that_yields_between_rejections_continues() -> None:
    def wait(listener: socket.socket) -> None:
        with pytest.raises(UsageError, match="blocking server"):
            select.select([listener], [], [])

    async def main() -> str:
        with socket.create_server(("0.0.0.0", PORT)) as listener:
            for _ in range(2 * MAX_IGNORED):
                wait(listener)
                await asyncio.sleep(0)
        return "done"

    async def check(cluster: Cluster) -> None:
        assert await cluster.call(main, may_fail=UsageError) == "done"

    in_virtual_time(check)


def test_a_library_that_needs_the_main_thread_names_run() -> None:
    source = "import signal; signal.signal(signal.SIGTERM, print)"

    async def notes(cluster: Cluster, filename: str) -> str:
        main = functools.partial(exec, compile(source, filename, "exec"), {})
        with pytest.raises(ValueError, match="main thread") as caught:
            async with cluster.serve(lambda: asyncio.to_thread(main), name="server", port=PORT):
                pass
        return " ".join(caught.value.__notes__)

    async def check(cluster: Cluster) -> None:
        assert "run()" in await notes(cluster, "/venv/site-packages/server.py")
        assert "run()" not in await notes(cluster, "/project/server.py")

    in_virtual_time(check)


def test_a_blocking_dns_query_over_udp_names_the_alternatives() -> None:
    def query() -> None:
        with socket.socket(type=socket.SOCK_DGRAM) as sock:
            sock.sendto(b"?", (OWN_ADDRESS, 53))

    async def check(cluster: Cluster) -> None:
        with pytest.raises(UsageError, match=r"over TCP, use an asyncio resolver, or .* run\(\)"):
            await cluster.call(asyncio.to_thread, query)

    in_virtual_time(check)


@pytest.mark.skipif(sys.platform != "linux", reason="native calls are checked only on Linux")
def test_a_native_server_fails_at_bind() -> None:
    address = struct.pack("=H", socket.AF_INET) + struct.pack(
        "!H4s8x", PORT, socket.inet_aton(OWN_ADDRESS)
    )
    results = []

    async def main() -> None:
        for kind in (socket.SOCK_DGRAM, socket.SOCK_STREAM):
            with socket.socket(type=kind) as sock:
                results.append(ctypes.CDLL(None).bind(sock.fileno(), address, len(address)))

    async def check(cluster: Cluster) -> None:
        with pytest.raises(UsageError, match=r"in native code .* run\(\)"):
            async with cluster.serve(main, name="server", port=PORT):
                pass

    in_virtual_time(check)
    assert results == [-1, -1]
