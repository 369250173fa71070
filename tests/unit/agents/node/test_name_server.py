"""The boundary stack's name server, queried over an emulated network, with a fake upstream."""

from __future__ import annotations

import asyncio
import contextlib
import random
import socket
from typing import TYPE_CHECKING

import pytest

from podwire.agents.node.boundary import host_resolver
from podwire.agents.node.boundary.host_resolver import HostResolver
from podwire.agents.node.boundary.name_server import MAX_WAITING, NameServer
from podwire.emulator.net.addr import parse_ip
from podwire.emulator.net.aio.kernel_driver import KernelDriver
from podwire.emulator.net.aio.stack import StackNetwork
from podwire.emulator.net.stack.kernel import Kernel
from podwire.emulator.userland.dns.exchange import send_queries
from podwire.emulator.userland.dns.queries import look_up
from tests.support.net.outside_names import HERE, LONG, outside_names

if TYPE_CHECKING:
    from collections.abc import AsyncIterator
    from pathlib import Path

RESOLV_CONF = f"nameserver {HERE}\n"
SERVFAIL, NXDOMAIN, REFUSED = 2, 3, 5


@contextlib.asynccontextmanager
async def name_server(host: HostResolver | None) -> AsyncIterator[StackNetwork]:
    """The server on the loopback device of an emulated kernel."""
    loop = asyncio.get_running_loop()
    kernel = Kernel("node", clock=loop.time, rng=random.Random(0))
    driver = KernelDriver(kernel, loop=loop)
    driver.start()
    network = StackNetwork(kernel.root, loop)
    server = NameServer(
        network, host, lambda name: {"node-1": [parse_ip("172.17.4.202")]}.get(name, [])
    )
    await server.start(HERE)
    try:
        yield network
    finally:
        server.close()
        driver.stop()


async def addresses(network: StackNetwork, name: str) -> list[str]:
    return await look_up(network, name, RESOLV_CONF, "glibc", random.Random(1))


async def rcode(network: StackNetwork, name: str = "shop.com", *, tcp: bool = False) -> int:
    """Return the rcode of a query that has no answer records."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    query = b"\0\7\1\0\0\1" + bytes(6) + labels + b"\0\0\1\0\1"
    (answer,) = await send_queries(network, (HERE, 53), [query], tcp=tcp, timeout_s=5)
    assert answer[:2] == query[:2]
    assert answer[4:] == query[4:]
    return answer[3]


@contextlib.contextmanager
def silent_server() -> object:
    """Yield the port of a server that receives queries and never responds."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
        udp.bind((HERE, 0))
        yield udp.getsockname()[1]


async def test_external_names_are_resolved_by_the_host() -> None:
    with outside_names() as port:
        async with name_server(HostResolver.of((HERE, port))) as network:
            assert await addresses(network, "shop.example") == ["192.0.2.7"]
            with pytest.raises(socket.gaierror, match="No address associated"):
                await addresses(network, "nobody.example")
            # The UDP response is truncated, so the client retries over TCP.
            assert sorted(await addresses(network, "long.example")) == sorted(LONG)


async def test_machines_have_names() -> None:
    async with name_server(None) as network:
        for name in ("node-1", "Node-1"):
            assert await addresses(network, name) == ["172.17.4.202"]
        with pytest.raises(socket.gaierror):
            await addresses(network, "node-2")


async def test_every_query_gets_rcode_refused_without_a_host_resolver() -> None:
    async with name_server(None) as network:
        assert await rcode(network) == REFUSED
        assert await rcode(network, tcp=True) == REFUSED


@pytest.mark.parametrize(
    "name",
    ["web", "web.default", "Web.Default.SVC", "web.team-1", "web.ns1", "3.1.2.10.in-addr.arpa"],
)
async def test_mistyped_services_do_not_exist(name: str) -> None:
    async with name_server(None) as network:
        assert await rcode(network, name) == NXDOMAIN
        with pytest.raises(socket.gaierror, match="Name or service not known"):
            await addresses(network, name)


@pytest.mark.parametrize("tcp", [False, True])
async def test_an_unreachable_server_gives_servfail(tcp: bool) -> None:
    with silent_server() as port:
        pass
    async with name_server(HostResolver.of((HERE, port))) as network:
        assert await rcode(network, tcp=tcp) == SERVFAIL


@pytest.mark.serial
async def test_the_next_server_answers_for_a_silent_one(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(host_resolver, "TIMEOUT_S", 0.2)
    with outside_names() as port, silent_server() as silent:
        servers = [(HERE, silent), (HERE, port)]
        async with name_server(HostResolver(lambda: servers)) as network:
            assert await addresses(network, "shop.example") == ["192.0.2.7"]
            # From then on, it is queried first.
            began = asyncio.get_running_loop().time()
            assert await addresses(network, "shop.example") == ["192.0.2.7"]
            assert asyncio.get_running_loop().time() - began < 0.1
            servers.remove((HERE, port))
            assert await rcode(network) == SERVFAIL


async def test_too_many_concurrent_queries_get_rcode_refused() -> None:
    with silent_server() as port:
        async with name_server(HostResolver.of((HERE, port))) as network:
            questions = [asyncio.ensure_future(rcode(network)) for _ in range(MAX_WAITING + 1)]
            done, waiting = await asyncio.wait(questions, return_when=asyncio.FIRST_COMPLETED)
            assert [each.result() for each in done] == [REFUSED]
            for each in waiting:
                each.cancel()
            await asyncio.wait(waiting)


def test_the_name_servers_of_the_host_are_reread(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "resolv.conf"
    monkeypatch.setattr(host_resolver, "HOST_CONFIG", file)
    assert list(host_resolver.servers_of_host()) == []
    file.write_text("# office\nnameserver\t192.0.2.1\nnameserver 2001:db8::1 # second\n")
    assert host_resolver.servers_of_host() == [("192.0.2.1", 53), ("2001:db8::1", 53)]
    file.write_text("nameserver 198.51.100.1\n")
    assert host_resolver.servers_of_host() == [("198.51.100.1", 53)]
