"""Users' code sees the host's error numbers and constants, whatever the host is."""

from __future__ import annotations

import asyncio
import errno
import selectors
import socket
import sys
from typing import TYPE_CHECKING, Any

import aiohttp
import pytest

if TYPE_CHECKING:
    import podwire

pytestmark = [pytest.mark.slow, pytest.mark.podwire(time="virtual", nodes=1)]
CLOSED = ("127.0.0.1", 1)
WAIT_S = 60


async def idle() -> None:
    await asyncio.Event().wait()


async def test_errors_of_a_pods_network(podwire_cluster: podwire.Cluster) -> None:
    async with podwire_cluster.serve(idle, name="idle"):
        network = podwire_cluster.network("idle")
        with pytest.raises(ConnectionRefusedError) as refused:
            await network.create_connection(asyncio.Protocol, *CLOSED)
        assert refused.value.errno == errno.ECONNREFUSED
        with pytest.raises(socket.gaierror) as unknown:
            await network.getaddrinfo("missing.default.svc.cluster.local.")
        assert unknown.value.errno == unknown.value.args[0] == socket.EAI_NONAME
        async with podwire_cluster.session(pod="idle") as session:
            with pytest.raises(aiohttp.ClientConnectorError) as wrapped:
                await session.get("http://127.0.0.1:1/")
        assert wrapped.value.errno == errno.ECONNREFUSED


def use_sockets() -> dict[str, Any]:
    """Return what a blocking program observes."""
    seen: dict[str, Any] = {}
    with socket.create_server(("", 0)) as server, selectors.DefaultSelector() as selector:
        address = (socket.gethostbyname(socket.gethostname()), server.getsockname()[1])
        try:
            socket.create_server(address)
        except OSError as error:
            seen["bind"] = error.errno
        selector.register(server, selectors.EVENT_READ)
        seen["idle"] = selector.select(WAIT_S)
        with socket.create_connection(address):
            seen["ready"] = len(selector.select(WAIT_S))
        with socket.socket() as client:
            seen["connect_ex"] = client.connect_ex((address[0], 1))
        with socket.socket() as client:
            client.setblocking(False)
            seen["started"] = client.connect_ex((address[0], 1))
            selector.unregister(server)
            selector.register(client, selectors.EVENT_WRITE)
            selector.select(WAIT_S)
            seen["SO_ERROR"] = client.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
    try:
        socket.getaddrinfo("missing.default.svc.cluster.local.", 80)
    except socket.gaierror as error:
        seen["lookup"] = error.errno
    seen["family"] = socket.getaddrinfo("fd00::1", 80)[0][0]
    return seen


async def test_errors_of_served_code(podwire_cluster: podwire.Cluster) -> None:
    seen: asyncio.Queue[dict[str, Any]] = asyncio.Queue()

    async def program() -> None:
        seen.put_nowait(await asyncio.to_thread(use_sockets))
        await idle()

    async with podwire_cluster.serve(program, name="app"):
        assert await asyncio.wait_for(seen.get(), 3 * WAIT_S) == {
            "bind": errno.EADDRINUSE,
            "idle": [],
            "ready": 1,
            "connect_ex": errno.ECONNREFUSED,
            "started": errno.EINPROGRESS,
            "SO_ERROR": errno.ECONNREFUSED,
            "lookup": socket.EAI_NONAME,
            "family": socket.AF_INET6,
        }


async def test_usage_is_reported_only_where_it_is_measured(
    podwire_cluster: podwire.Cluster,
) -> None:
    await asyncio.sleep(30)
    is_measured, message = sys.platform == "linux", "measured only when Podwire runs on Linux"
    free = await podwire_cluster.exec("node-0", "free")
    assert ("Mem:" in free.stdout, message in free.stderr) == (is_measured, not is_measured)
    kubelet = "/api/v1/nodes/node-0/proxy"
    for path in (
        "/apis/metrics.k8s.io/v1beta1/nodes",
        "/apis/metrics.k8s.io/v1beta1/pods",
        f"{kubelet}/stats/summary",
        f"{kubelet}/metrics/resource",
    ):
        response = await podwire_cluster._api.client.raw("GET", path)
        assert response.status == (200 if is_measured else 503), path
        assert (b"memory" if is_measured else message.encode()) in response.body, path
