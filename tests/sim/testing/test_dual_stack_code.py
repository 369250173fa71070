"""Served Python code and the sockets of the Python API in a dual-stack cluster."""

from __future__ import annotations

import asyncio
import socket
import urllib.request
from typing import TYPE_CHECKING, Any

import aiohttp
import pytest
from aiohttp import web

from podwire import Cluster

if TYPE_CHECKING:
    from pathlib import Path

SERVICE = {
    "apiVersion": "v1",
    "kind": "Service",
    "metadata": {"name": "six"},
    "spec": {"selector": {"app": "six"}, "ports": [{"port": 80}], "ipFamilies": ["IPv6"]},
}


async def show_client(scope: Any, receive: Any, send: Any) -> None:
    """An ASGI application."""
    if scope["type"] == "http":
        host, _ = scope["client"]
        await send({"type": "http.response.start", "status": 200})
        await send({"type": "http.response.body", "body": host.encode()})


async def call_six(request: web.Request) -> web.Response:
    loop = asyncio.get_running_loop()
    async with aiohttp.ClientSession() as session, session.get("http://six") as response:
        seen = await response.text()

    def blocking() -> list[Any]:
        with urllib.request.urlopen("http://six") as response:
            text = response.read().decode()
        with pytest.raises(socket.gaierror):
            socket.gethostbyname("six")
        return [text, socket.gethostbyname(socket.gethostname())]

    server = await asyncio.start_server(lambda _, writer: writer.close(), None, 81)
    families = [each.family.name for each in server.sockets]
    for host in ("127.0.0.1", "::1"):
        (await asyncio.open_connection(host, 81))[1].close()
    server.close()
    server = await asyncio.start_server(lambda _, writer: writer.close(), "::", 82)
    (await asyncio.open_connection("::1", 82))[1].close()
    with pytest.raises(ConnectionRefusedError):
        await asyncio.open_connection("127.0.0.1", 82)
    server.close()
    ((family, *_, address),) = await loop.getaddrinfo("six", 80, type=socket.SOCK_STREAM)
    assert (family, address[1:]) == (socket.AF_INET6, (80, 0, 0))
    return web.json_response([seen, *await asyncio.to_thread(blocking), families])


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=1, ip_family="dual")
async def test_served_code_listens_and_connects_over_ipv6(podwire_cluster: Cluster) -> None:
    cluster, caller = podwire_cluster, web.Application()
    caller.router.add_get("/", call_six)
    await cluster.apply(SERVICE)
    async with (
        cluster.serve(show_client, name="six", port=80),
        cluster.serve(caller, name="caller", port=80),
        cluster.session() as session,
    ):
        pod = await cluster.wait("pod/caller")
        assert pod is not None
        ipv4, ipv6 = (each["ip"] for each in pod["status"]["podIPs"])
        async with cluster.capture("caller", "eth0") as packets:
            for host in ("caller", f"[{ipv6}]"):
                async with session.get(f"http://{host}/") as response:
                    assert await response.json() == [ipv6, ipv6, ipv4, ["AF_INET", "AF_INET6"]]
        assert any(ipv6 in str(packet) for packet in packets)


def test_a_pool_inside_the_service_range_draws_a_warning(tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text("{ipFamily: dual, loadBalancerPool: 'fd00:10:96::/120'}")
    with pytest.warns(RuntimeWarning, match="fd00:10:96::/120 overlaps serviceCIDR"):
        Cluster(file=file, time="virtual")
