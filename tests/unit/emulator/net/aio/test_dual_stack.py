"""Sockets of both families between two namespaces, with a router between them."""

from __future__ import annotations

import asyncio
import errno
import logging
import random
import socket
from typing import Any

import pytest

from podwire.emulator.host.sockets.control import ControlServer
from podwire.emulator.net.addr import V6, Prefix, format_ip, parse_address
from podwire.emulator.net.aio.address_order import sort_addresses
from podwire.emulator.net.aio.happy_eyeballs import connect_first
from podwire.emulator.net.aio.kernel_driver import KernelDriver
from podwire.emulator.net.aio.remote_network import RemoteNetwork
from podwire.emulator.net.aio.socket_server import SocketServer
from podwire.emulator.net.aio.stack import StackNetwork
from podwire.emulator.net.stack.ip.fib import Route, RouteType
from podwire.emulator.net.stack.kernel import Kernel

A4, A6, B4, B6 = "10.0.1.2", "fd00:1::2", "10.0.2.2", "fd00:2::2"


class RoutedNamespaces:
    """The namespaces ``a`` and ``b``, whose router is the root namespace."""

    def __init__(self) -> None:
        loop = asyncio.get_running_loop()
        self.kernel = Kernel("node", clock=loop.time, rng=random.Random(1), ipv6=True)
        self.driver = KernelDriver(self.kernel, loop=loop)
        self.driver.start()
        self.root = self.kernel.root
        self.ns_a, self.ns_b = self._host(1), self._host(2)
        self.a = StackNetwork(self.ns_a, hosts={"b": [B4, B6]})
        self.b = StackNetwork(self.ns_b)

    def _host(self, number: int) -> Any:
        ns, root, veth = self.kernel.netns_add(f"ns{number}"), self.root, f"veth{number}"
        ns.link_set("lo", up=True)
        ns.link_add("eth0", "veth", peer=veth, peer_ns=root)
        for side, dev, host in ((root, veth, 1), (ns, "eth0", 2)):
            side.sysctl[f"net.ipv6.conf.{dev}.accept_dad"] = 0
            side.link_set(dev, up=True)
            side.addr_add(dev, parse_address(f"10.0.{number}.{host}"), 24)
            side.addr_add(dev, parse_address(f"fd00:{number}::{host}"), 64)
            side.addr_add(dev, parse_address(f"fe80::{host}"), 64)
        for default, via in ((0, f"10.0.{number}.1"), (V6, f"fd00:{number}::1")):
            ns.route_add(Route(Prefix(default, 0), gateway=parse_address(via), dev="eth0"))
        return ns


@pytest.fixture
async def world():
    made = RoutedNamespaces()
    yield made
    made.driver.stop()


def send_peer(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    host, _, *rest = writer.get_extra_info("peername")
    writer.write(" ".join(map(str, (host, *rest))).encode())
    writer.close()


async def seen_as(network: Any, host: str, **options: Any) -> str:
    """The client's address at the server, without the port; or the name of the errno."""
    try:
        reader, writer = await network.open_connection(host, 80, **options)
    except OSError as error:
        return errno.errorcode[error.errno or 0]
    text = await reader.read()
    writer.close()
    return text.decode()


class Datagrams(asyncio.DatagramProtocol):
    def __init__(self) -> None:
        self.queue: asyncio.Queue[Any] = asyncio.Queue()

    def datagram_received(self, data: bytes, addr: Any) -> None:
        self.queue.put_nowait((data, addr))

    def error_received(self, exc: Exception) -> None:
        self.queue.put_nowait(exc)


@pytest.mark.parametrize(
    ("host", "bindv6only", "over_ipv4", "over_ipv6"),
    [
        ("0.0.0.0", 0, A4, "ECONNREFUSED"),
        ("::", 0, f"::ffff:{A4} 0 0", f"{A6} 0 0"),
        ("::", 1, "ECONNREFUSED", f"{A6} 0 0"),
        (None, 0, A4, f"{A6} 0 0"),
        (B6, 0, "ECONNREFUSED", f"{A6} 0 0"),
        (f"::ffff:{B4}", 0, f"::ffff:{A4} 0 0", "ECONNREFUSED"),
    ],
)
async def test_a_listener_accepts_its_families(
    world: RoutedNamespaces, host: str | None, bindv6only: int, over_ipv4: str, over_ipv6: str
) -> None:
    world.ns_b.sysctl["net.ipv6.bindv6only"] = bindv6only
    await world.b.start_server(send_peer, host, 80)
    assert await seen_as(world.a, "b", family=socket.AF_INET) == over_ipv4
    assert await seen_as(world.a, "b", family=socket.AF_INET6) == over_ipv6


@pytest.mark.parametrize("protocol", ["tcp", "udp"])
@pytest.mark.parametrize(
    ("one", "other", "conflicts"),
    [
        ("::", "0.0.0.0", True),
        ("::", B4, True),
        ("::", B6, True),
        ("::", ":: only", True),
        (":: only", "0.0.0.0", False),
        (":: only", B4, False),
        (":: only", "::1", True),
        ("0.0.0.0", B6, False),
        (B4, f"::ffff:{B4}", True),
        (B6, "::1", False),
    ],
)
async def test_bind_conflicts(
    world: RoutedNamespaces, protocol: str, one: str, other: str, conflicts: bool
) -> None:
    def bind(text: str, port: int) -> None:
        table = world.ns_b.sockets
        opening: Any = table.tcp_listen if protocol == "tcp" else table.udp_bind
        opening(parse_address(text.split()[0]), port, v6only="only" in text)

    for port, (first, second) in enumerate(((one, other), (other, one)), 80):
        bind(first, port)
        if conflicts:
            with pytest.raises(OSError, match="already in use"):
                bind(second, port)
        else:
            bind(second, port)


async def test_link_local_addresses_need_and_keep_their_scope(world: RoutedNamespaces) -> None:
    router = StackNetwork(world.root)
    await router.start_server(send_peer, "::", 80)
    assert await seen_as(world.a, "fe80::1") == "EINVAL"
    for network, veth in ((world.a, "veth1"), (world.b, "veth2")):
        index = world.root.device(veth).index
        local = ("fe80::2%eth0", 0)
        assert await seen_as(network, "fe80::1%eth0", local_addr=local) == f"fe80::2 0 {index}"
    server, received = await router.create_datagram_endpoint(Datagrams, ("::", 53))
    client, replies = await world.b.create_datagram_endpoint(Datagrams, ("::", 0))
    client.sendto(b"query", ("fe80::1%eth0", 53))
    server.sendto(b"reply", (await received.queue.get())[1])
    assert (await replies.queue.get())[0] == b"reply"
    with pytest.raises(socket.gaierror):
        await world.a.getaddrinfo("fe80::1%eth9")


@pytest.mark.parametrize(
    ("kind", "error"), [(RouteType.PROHIBIT, "EACCES"), (RouteType.UNREACHABLE, "ENETUNREACH")]
)
async def test_icmpv6_errors_fail_a_connection(
    world: RoutedNamespaces, kind: RouteType, error: str
) -> None:
    world.root.route_add(Route(Prefix.parse_any("fd00:9::/64"), type=kind))
    assert await seen_as(world.a, "fd00:9::1") == error


@pytest.mark.parametrize("syncookies", [1, 2])
async def test_tcp_follows_the_path_mtu(world: RoutedNamespaces, syncookies: int) -> None:
    world.ns_b.sysctl["net.ipv4.tcp_syncookies"] = syncookies
    received: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()

    async def read_all(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        received.set_result(await reader.read())
        writer.close()

    await world.b.start_server(read_all, "::", 80)
    _, writer = await world.a.open_connection(B6, 80)
    (connection,) = world.ns_a.sockets.tcp_connections()
    assert connection.snd.mss == 1440
    world.root.link_set("veth2", mtu=1300)
    data = random.Random(1).randbytes(200_000)
    writer.write(data)
    writer.close()
    assert await received == data
    assert connection.snd.mss == 1240


async def test_udp_fragments_mapped_peers_and_closed_ports(world: RoutedNamespaces) -> None:
    server, received = await world.b.create_datagram_endpoint(Datagrams, ("::", 53))
    for host, seen in ((B4, f"::ffff:{A4}"), (B6, A6)):
        client, replies = await world.a.create_datagram_endpoint(Datagrams, None, (host, 53))
        client.sendto(bytes(5000))
        data, peer = await received.queue.get()
        assert (len(data), peer[0]) == (5000, seen)
        server.sendto(b"reply", peer)
        assert await replies.queue.get() == (b"reply", client.get_extra_info("peername"))
    server.close()
    client.sendto(b"again")
    assert isinstance(await replies.queue.get(), ConnectionRefusedError)


async def test_ping(world: RoutedNamespaces) -> None:
    reply = await world.a.ping(B6, timeout=30)
    assert reply is not None
    assert (reply.ok, reply.answer.ttl) == (True, 63)
    expired = await world.a.ping(B6, ttl=1, timeout=30)
    assert expired is not None
    assert (expired.ok, format_ip(expired.answer.source)) == (False, "fd00:1::1")


async def test_programs_outside_the_cluster_see_the_same_names(
    world: RoutedNamespaces, tmp_path
) -> None:
    sockets = SocketServer()

    async def use_socket(call: Any, *streams: Any) -> None:
        await sockets.serve(call.params, world.a, *streams)

    async def find() -> str:
        return str(tmp_path / "s")

    control = ControlServer({}, logging.getLogger("a"), taking_over={"use_socket": use_socket})
    await control.listen(await find())
    remote = RemoteNetwork(find, "default/a")
    assert await remote.getaddrinfo("b", family=socket.AF_INET6) == [B6]
    server = await remote.start_server(send_peer, None, 80)
    assert [await seen_as(world.b, host) for host in (A4, A6)] == [B4, f"{B6} 0 0"]
    near, received = await remote.create_datagram_endpoint(Datagrams, ("::", 53))
    far, replies = await world.b.create_datagram_endpoint(Datagrams, None, (A6, 53))
    far.sendto(b"query")
    _, peer = await received.queue.get()
    assert peer == far.get_extra_info("sockname")
    near.sendto(b"reply", peer)
    assert (await replies.queue.get())[0] == b"reply"
    near.close()
    server.close()
    await control.close()


async def test_the_second_family_starts_while_the_first_is_silent(world: RoutedNamespaces) -> None:
    await world.b.start_server(send_peer, None, 80)
    world.root.route_add(Route(Prefix.parse_any(B6), type=RouteType.BLACKHOLE))
    reader, writer = await connect_first([B6, B4], lambda ip: world.a.open_connection(ip, 80), 0.01)
    assert await reader.read() == A4.encode()
    writer.close()
    assert not [each for each in world.ns_a.sockets.sockets() if each.version == 6]


@pytest.mark.parametrize(
    ("libc", "ipv6", "source", "first"),
    [
        ("glibc", B6, A6, B6),
        ("musl", B6, A6, B4),
        ("go", B6, A6, B4),
        ("glibc", B6, None, B4),
        ("musl", "2001:db8::2", "2001:db8::1", "2001:db8::2"),
        ("glibc", "2001:db8::2", A6, B4),  # the labels differ
    ],
)
def test_order_of_families(libc: str, ipv6: str, source: str | None, first: str) -> None:
    sources = {parse_address(B4): parse_address(A4)}
    if source:
        sources[parse_address(ipv6)] = parse_address(source)
    assert sort_addresses([B4, ipv6], sources.get, libc)[0] == first
