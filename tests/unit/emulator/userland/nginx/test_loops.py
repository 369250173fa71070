"""Proxy loops and configuration cycles fail with an error, in bounded time and memory."""

from __future__ import annotations

import asyncio
import re
import tracemalloc
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.net.aio.stack_http import MAX_LINE_BYTES
from podwire.emulator.userland.nginx.core import capacity
from tests.support.programs.image_pods import in_virtual_time

if TYPE_CHECKING:
    from tests.support.programs.image_pods import ImagePod, ImagePods

TO_ITSELF = "location / { proxy_pass http://127.0.0.1; }"


async def nginx(
    pods: ImagePods, server: str, connections: int = 16, *, main: str = "", http: str = ""
) -> ImagePod:
    text = (
        f"{main} events {{ worker_connections {connections}; }}\n"
        f"http {{ {http} server {{ listen 80; location = /ok {{ return 200; }} {server} }} }}"
    )
    pods.mounted["/etc/nginx/nginx.conf"] = (text.encode(), 0.0)
    pod = pods.run("nginx")
    await asyncio.sleep(1)  # virtual time
    return pod


# The first two rows were recorded from nginx 1.22.1.
@pytest.mark.parametrize(
    ("connections", "main", "status", "requests", "alert"),
    [
        (16, "", 502, 7, ": 16 worker_connections are not enough\n"),
        (17, "", 500, 8, " 17 worker_connections are not enough while connecting to upstream"),
        (16, "worker_processes 2;", 502, 14, ": 16 worker_connections are not enough\n"),
        (16384, "", 502, 20, ": 40 worker_connections (Podwire's limit) are not enough\n"),
    ],
)
def test_a_proxy_to_itself_runs_out_of_connections(
    monkeypatch: pytest.MonkeyPatch,
    connections: int,
    main: str,
    status: int,
    requests: int,
    alert: str,
) -> None:
    monkeypatch.setattr(capacity, "MAX_CONNECTIONS", 40)

    async def scenario(pods: ImagePods) -> None:
        pod = await nginx(pods, TO_ITSELF, connections, main=main)
        # The second request finds the whole table free again.
        for number in (1, 2):
            began = pods.clock.time()
            assert (await pods.ask(pod, "/"))[0].status == status
            assert pods.clock.time() - began < 1
            assert (await pods.ask(pod, "/ok"))[0].status == 200
            assert pod.log.count('"GET / HTTP/1.') - pod.log.count("request: ") == number * requests
            assert pod.log.count(alert) == pod.log.count("[alert]") == number

    in_virtual_time(scenario)


def test_two_servers_that_proxy_to_each_other() -> None:
    async def scenario(pods: ImagePods) -> None:
        to = "location / { proxy_pass http://%s; }"
        back = await nginx(pods, to % "$remote_addr")
        front = await nginx(pods, to % back.ip)
        assert (await pods.ask(front, "/"))[0].status == 502
        assert "worker_connections are not enough" in front.log + back.log

    in_virtual_time(scenario)


def test_a_loop_keeps_one_copy_of_the_body() -> None:
    async def scenario(pods: ImagePods) -> None:
        pod = await nginx(pods, TO_ITSELF, 42)
        body = bytes(300_000)
        tracemalloc.start()
        try:
            assert (await pods.ask(pod, "/", "POST", body))[0].status == 502
            _, peak = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
        assert peak < 12 * len(body), "the loop has 20 hops"

    in_virtual_time(scenario)


def test_retries_stop_when_the_client_is_gone() -> None:
    async def scenario(pods: ImagePods) -> None:
        silent = await pods.client.create_server(asyncio.Protocol, "0.0.0.0", 81)
        http = "upstream slow { %s }" % (f"server {pods.client_ip}:81;" * 3)
        pod = await nginx(pods, "location / { proxy_pass http://slow; }", http=http)
        _, writer = await pods.client.open_connection(pod.ip, 80)
        writer.write(b"GET / HTTP/1.0\r\n\r\n")
        await asyncio.sleep(1)
        writer.close()
        await pods.until(lambda: '"GET / HTTP/1.0" 499' in pod.log)
        assert "upstream timed out" not in pod.log
        silent.close()

    in_virtual_time(scenario)


def test_a_branching_loop_stops_when_its_client_disconnects() -> None:
    async def scenario(pods: ImagePods) -> None:
        # Each hop sends two requests, so 30 hops would make a billion.
        again = "error_page 502 500 = @again; proxy_intercept_errors on; location @again"
        server = f"{TO_ITSELF} {again} {{ proxy_pass http://127.0.0.1; }}"
        pod = await nginx(pods, server, 64)
        _, writer = await pods.client.open_connection(pod.ip, 80)
        writer.write(b"GET /loop HTTP/1.0\r\n\r\n")
        # Virtual time does not advance while the loop is busy.
        while "are not enough" not in pod.log:
            await asyncio.sleep(0)
        writer.close()
        await asyncio.sleep(1)
        log = pod.log
        assert re.search(rf'^{pods.client_ip} .*"GET /loop HTTP/1.0" 499 0', log, re.MULTILINE)
        await asyncio.sleep(120)
        assert pod.log == log
        assert (await pods.ask(pod, "/ok"))[0].status == 200

    in_virtual_time(scenario)


# The log lines were recorded from nginx 1.22.1.
@pytest.mark.parametrize("leave", ["close", "abort", "write_eof"])
@pytest.mark.parametrize(
    ("ignore", "sent", "logged"),
    [
        ("off", b"", "499 -"),
        ("off", b"HTTP/1.0 200 OK\r\n\r\n" + bytes(20_000), "200 200"),
        ("on", b"", "504 504"),
    ],
    ids=["waiting", "relaying", "ignored"],
)
def test_a_client_that_leaves_cancels_its_upstream_request(
    leave: str, ignore: str, sent: bytes, logged: str
) -> None:
    async def scenario(pods: ImagePods) -> None:
        open_requests: list[asyncio.Protocol] = []

        class Stalling(asyncio.Protocol):
            def connection_made(self, transport: Any) -> None:
                open_requests.append(self)
                transport.write(sent)

            def connection_lost(self, exc: Exception | None) -> None:
                open_requests.remove(self)

        upstream = await pods.client.create_server(Stalling, "0.0.0.0", 81)
        # Two servers, because nginx never marks a single one as failed.
        servers = f"server {pods.client_ip}:81 fail_timeout=1h;" * 2
        http = f"upstream slow {{ {servers} }} log_format short '[$status $upstream_status]';"
        server = (
            f"access_log /dev/stdout short; proxy_ignore_client_abort {ignore};"
            "location / { proxy_pass http://slow; proxy_next_upstream_tries 1; }"
        )
        pod = await nginx(pods, server, http=http)
        rounds = 1 if ignore == "on" else 3
        for _ in range(rounds):
            _, writer = await pods.client.open_connection(pod.ip, 80)
            writer.write(b"GET / HTTP/1.0\r\n\r\n")
            await asyncio.sleep(1)
            assert len(open_requests) == 1
            getattr(writer.transport, leave)()
            await asyncio.sleep(1)
            assert len(open_requests) == (ignore == "on")
            writer.close()
        await asyncio.sleep(60)
        assert pod.log.count(f"[{logged}]") == rounds, pod.log
        upstream.close()

    in_virtual_time(scenario)


def test_too_few_connections_for_the_sockets_are_rejected() -> None:
    async def scenario(pods: ImagePods) -> None:
        pod = await nginx(pods, "", 1)
        assert await pod.ended() == 1
        assert "[emerg] 1 worker_connections are not enough for 1 listening sockets" in pod.log

    in_virtual_time(scenario)


@pytest.mark.parametrize(
    "server",
    [
        "location / { rewrite ^ /again last; }",
        "location / { try_files /none /again; }",
        "location / { try_files /none @a; } location @a { try_files /none @a; }",
        "location / { index /; }",
        "recursive_error_pages on; error_page 404 /none;",
        "recursive_error_pages on; error_page 404 500 @missing;",
        "recursive_error_pages on; error_page 502 /; location / { proxy_pass http://127.0.0.1:1; }",
    ],
)
def test_internal_redirects_in_a_cycle(server: str) -> None:
    async def scenario(pods: ImagePods) -> None:
        pod = await nginx(pods, server)
        assert (await pods.ask(pod, "/"))[0].status == 500
        assert pod.log.count("rewrite or internal redirection cycle") == 1

    in_virtual_time(scenario)


def test_maps_in_a_cycle() -> None:
    async def scenario(pods: ImagePods) -> None:
        maps = "map $uri $a { default x$b; } map $uri $b { default $a; }"
        pod = await nginx(pods, "location / { return 200 $a; }", http=maps)
        assert (await pods.ask(pod, "/"))[0].status == 200
        assert 'cycle while evaluating variable "a"' in pod.log

    in_virtual_time(scenario)


def test_an_httpd_proxy_loop_stops_when_its_headers_are_too_large() -> None:
    async def scenario(pods: ImagePods) -> None:
        modules = ("mpm_event", "authz_core", "unixd", "log_config", "proxy", "proxy_http")
        text = "".join(f"LoadModule {name}_module modules/mod_{name}.so\n" for name in modules)
        text += "ServerName proxy\nListen 80\nProxyPass / http://127.0.0.1/\n"
        text += "CustomLog /proc/self/fd/1 forwarded\n"
        pods.mounted["/usr/local/apache2/conf/httpd.conf"] = (text.encode(), 0.0)
        pod = pods.run("httpd")
        await pods.until(lambda: "resuming normal operations" in pod.log)
        # Each hop appends an address, so about ten hops reach the limit.
        forwarded = b"a" * (MAX_LINE_BYTES - 120)
        reader, writer = await pods.client.open_connection(pod.ip, 80)
        writer.write(b"GET / HTTP/1.0\r\nX-Forwarded-For: %s\r\n\r\n" % forwarded)
        assert (await reader.readline()).split()[1] == b"400"
        writer.close()
        assert pod.log.count("forwarded") > 5

    in_virtual_time(scenario)
