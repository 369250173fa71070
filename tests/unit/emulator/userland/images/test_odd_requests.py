"""The images' servers accept, show and pass on any bytes in targets and headers."""

from __future__ import annotations

import asyncio
import json
import re

import pytest

from podwire.emulator.net.aio.stack_http import MAX_HEAD_BYTES
from tests.support.programs.image_pods import ImagePod, ImagePods, in_virtual_time
from tests.support.programs.wire_heads import Message, exchange, listening

TARGET = b"/\xc5\x81\xff/http://b.test/?q=\xc5\x81\xff"
VALUE = b"Dvo\xc5\x99\xc3\xa1k \xff\xc2\xa0"
ECHO_BASIC = "registry.k8s.io/gateway-api/echo-basic"


def request(target: bytes, *headers: tuple[bytes, bytes]) -> Message:
    own = [(b"Host", b"a.test"), (b"Connection", b"close")]
    return Message(b"GET %s HTTP/1.1" % target, [*own, *headers])


async def started(pods: ImagePods, image: str) -> ImagePod:
    pod = pods.run(image)
    await asyncio.sleep(1)  # in virtual time
    return pod


@pytest.mark.parametrize(
    ("image", "port"),
    [
        ("traefik/whoami", 80),
        ("jmalloc/echo-server", 8080),
        ("registry.k8s.io/echoserver:1.10", 8080),
    ],
)
def test_a_text_echo_has_the_bytes_of_the_request(image: str, port: int) -> None:
    async def scenario(pods: ImagePods) -> None:
        pod = await started(pods, image)
        agents = (b"User-Agent", b"first"), (b"User-Agent", b"second")
        sent = request(TARGET, (b"X-A", VALUE), *agents)
        reply = await exchange(pods.client.open_connection(pod.ip, port), sent)
        assert [each for each in (TARGET, VALUE, b"first", b"second") if each not in reply] == []

    in_virtual_time(scenario)


@pytest.mark.parametrize(("image", "port"), [("traefik/whoami", 80), (ECHO_BASIC, 3000)])
def test_a_json_echo_has_repeated_empty_and_large_headers(image: str, port: int) -> None:
    async def scenario(pods: ImagePods) -> None:
        pod = await started(pods, image)
        sent = request(b"/api", (b"x-a", VALUE), (b"X-A", b""), (b"Cookie", b"c" * 90_000))
        reply = await exchange(pods.client.open_connection(pod.ip, port), sent)
        headers = json.loads(reply.partition(b"\r\n\r\n")[2])["headers"]
        assert headers["X-A"] == ["Dvořák \ufffd\xa0", ""]
        assert headers["Cookie"] == ["c" * 90_000]

    in_virtual_time(scenario)


def test_a_connection_stays_usable_around_a_non_ascii_target_in_parts() -> None:
    async def scenario(pods: ImagePods) -> None:
        pod = await started(pods, ECHO_BASIC)
        reader, writer = await pods.client.open_connection(pod.ip, 3000)
        post = b"POST %s HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\n\xff\xff"
        last = request(b"/", (b"X-Echo-Set-Header", b"X-A:" + VALUE)).encode()
        for data in (post % b"/", post % TARGET, last):
            for at in range(0, len(data), 3):
                writer.write(data[at : at + 3])
                await asyncio.sleep(0.01)
        replies = await reader.read()
        writer.close()
        assert replies.count(b"HTTP/1.1 200 OK") == 3
        assert b"\r\nX-A: %s\r\n" % VALUE in replies

    in_virtual_time(scenario)


@pytest.mark.parametrize(
    "headers",
    [
        [(b"Host", b"b.test")],
        [(b"Content-Length", b"0"), (b"Content-Length", b"1")],
        [(b"X-A", b"a" * 100_000)] * 30,
    ],
    ids=["two hosts", "two lengths", "too large"],
)
def test_ambiguous_and_oversized_heads_are_rejected(headers: list[tuple[bytes, bytes]]) -> None:
    async def scenario(pods: ImagePods) -> None:
        pod = await started(pods, "traefik/whoami")
        reader, writer = await pods.client.open_connection(pod.ip, 80)
        # One byte more than a head and a line may have: unread data would reset the connection.
        writer.write(request(TARGET, *headers).encode()[: 2 * MAX_HEAD_BYTES + 1])
        assert await reader.readline() == b"HTTP/1.1 400 Bad Request\r\n"
        writer.transport.abort()

    in_virtual_time(scenario)


def test_httpd_forwards_bytes_without_hop_by_hop_headers() -> None:
    async def scenario(pods: ImagePods) -> None:
        modules = "".join(
            f"LoadModule {name}_module modules/mod_{name}.so\n"
            for name in ("mpm_event", "unixd", "authz_core", "proxy", "proxy_http")
        )
        config = f"{modules}Listen 80\nProxyPass / http://{pods.client_ip}:3000/\n"
        pods.mounted["/usr/local/apache2/conf/httpd.conf"] = config.encode(), 0.0
        pod = await started(pods, "httpd")
        headers = [(b"X-A", VALUE), (b"X-E", b""), (b"X-Hop", b"1"), (b"Connection", b"x-hop")]
        async with listening(pods.client, pods.client_ip, 3000) as backend:
            backend.expect(Message(b"HTTP/1.1 200 OK", headers))
            sent = request(b"/%FF%3F?\xff://", *headers)
            reply = await exchange(pods.client.open_connection(pod.ip, 80), sent)
        assert backend.received[0].startswith(b"GET /%FF%3F?\xff:// ")
        for message in (backend.received[0], reply):
            found = Message.parse(message).by_name()
            assert (found[b"x-a"], found[b"x-e"], found.get(b"x-hop")) == ([VALUE], [b""], None)

    in_virtual_time(scenario)


@pytest.mark.parametrize("part_bytes", [2, 1000])
@pytest.mark.parametrize(
    ("image", "status"), [("nginx", b"405"), ("httpd", b"501"), ("traefik/whoami", b"200")]
)
def test_the_program_decides_about_unknown_methods(
    image: str, status: bytes, part_bytes: int
) -> None:
    async def scenario(pods: ImagePods) -> None:
        pod = await started(pods, image)
        for method in (b"BAN", b"GETX", b"GE", b"PLAY", b"X_Y-Z"):
            reader, writer = await pods.client.open_connection(pod.ip, 80)
            data = method + b" / HTTP/1.1\r\nHost: a\r\n\r\n"
            for at in range(0, len(data), part_bytes):
                writer.write(data[at : at + part_bytes])
                await asyncio.sleep(0.01)
            assert (await reader.readline()).split()[1] == status, method
            writer.transport.abort()

    in_virtual_time(scenario)


UPGRADE = b"GET / HTTP/1.1\r\nHost: a\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n"
HEAD = b" / HTTP/1.1\r\nHost: a\r\n\r\n"


@pytest.mark.parametrize(
    ("sent", "statuses"),
    [
        (b"BAN" + HEAD + b"GET" + HEAD + b"get" + HEAD, [405, 200, 400]),
        (b"get" + HEAD, [400]),
        (b"PING\r\n", [400]),
        (b"\x16\x03\x01", [400]),
        (b"GET / HTTP/1.1\r\n\r\n", [400]),
        (UPGRADE * 2, [200, 200]),
    ],
)
def test_nginx_responds_to_unusual_requests(sent: bytes, statuses: list[int]) -> None:
    async def scenario(pods: ImagePods) -> None:
        pod = await started(pods, "nginx")
        reader, writer = await pods.client.open_connection(pod.ip, 80)
        writer.write(sent)
        received = await reader.read()
        writer.close()
        assert [*map(int, re.findall(rb"HTTP/1.1 (\d+)", received))] == statuses

    in_virtual_time(scenario)
