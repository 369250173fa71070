"""Generated targets and headers: the built-in proxies and clients send what the real ones send.

``PODWIRE_TEST_HEADS=5000`` runs more examples; the first ones stay the same.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import re
import shutil
from asyncio.subprocess import DEVNULL
from typing import TYPE_CHECKING, Final
from urllib.parse import unquote_to_bytes

import pytest

import podwire
from podwire.emulator.base.http_head import to_text
from podwire.emulator.userland.shell.run import run_command
from tests.support.apiserver.api_servers import free_port
from tests.support.gateways import echo, gateway, listener, route, rule
from tests.support.net.kernel_timers import KernelTimers
from tests.support.paths import PEERS
from tests.support.programs.nginx_answers import (
    NGINX,
    NO_NGINX,
    OwnServer,
    RealServer,
    configuration,
)
from tests.support.programs.shells import memory, place
from tests.support.programs.wire_heads import (
    DEADLINE_S,
    Generator,
    Message,
    exchange,
    listening,
)

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
    from pathlib import Path

    from tests.support.programs.wire_heads import Backend, Streams

TRAEFIK: Final = PEERS / "traefik/bin/traefik"
EXAMPLES: Final = int(os.environ.get("PODWIRE_TEST_HEADS", "60"))
OK: Final = Message(b"HTTP/1.1 200 OK", [(b"Connection", b"close")])
_OWN_AGENT: Final = re.compile(rb"(?<=User-Agent: (?:curl|Wget))/[\d.]+")
# A request, and the backend's response.
Example = tuple[Message, Message]
# The request that reached the backend, if any, and the response that reached the client.
Observed = tuple[Message | None, Message]


def proxy_examples(seed: int, *prefixes: bytes) -> list[Example]:
    draw, examples = Generator(seed), []
    for _ in range(EXAMPLES):
        origin = draw.rng.choice((b"", b"", b"", b"http://other.test"))
        target = origin + draw.rng.choice(prefixes) + draw.target()
        headers = [(b"Host", b"shop.test"), *draw.headers(b"User-Agent", b"Trailer")]
        response = Message(b"HTTP/1.1 200 OK", draw.headers(b"Content-Disposition"))
        examples.append((Message(b"GET %s HTTP/1.1" % target, headers), response))
    return examples


async def observe(
    connect: Callable[[], Awaitable[Streams]], backend: Backend, examples: Sequence[Example]
) -> list[Observed]:
    observed: list[Observed] = []
    for request, response in examples:
        backend.expect(response)
        reply = Message.parse(await exchange(connect(), request))
        observed.append((Message.parse(backend.received[0]) if backend.received else None, reply))
    return observed


def assert_equal(
    examples: Sequence[object], ours: Sequence[object], real: Sequence[object]
) -> None:
    different = [each for each in zip(examples, ours, real, strict=True) if each[1] != each[2]]
    shown = ["example: {}\n   ours: {}\n   real: {}".format(*each) for each in different[:5]]
    if different:
        pytest.fail("\n".join([f"{len(different)} of {len(examples)} differ", *shown]), False)


# -- nginx -----------------------------------------------------------------------------------------

NGINX_SITE: Final = """
{settings}
upstream backend {{ server 127.0.0.1:{port}; }}
proxy_set_header X-Site "Łódź $host";
proxy_set_header X-Uri $request_uri;
proxy_set_header X-Copy $http_x_b;
server {{
  listen 18080;
  server_name shop.test other.test;
  add_header X-Added "Dvořák $http_x_b";
  location / {{ proxy_pass http://backend; }}
  location /strip/ {{ proxy_pass http://backend/new/; }}
  location /rewrite/ {{ rewrite ^/rewrite(.*) $1 break; proxy_pass http://backend; }}
}}
server {{ listen 18080; server_name b.test; return 403; }}
"""


@pytest.mark.skipif(not NGINX, reason=NO_NGINX)
@pytest.mark.parametrize(
    "settings", ["", "underscores_in_headers on;", "ignore_invalid_headers off;"]
)
def test_nginx_forwards_as_the_real_one(settings: str) -> None:
    examples = proxy_examples(len(settings), b"", b"", b"/strip", b"/rewrite")

    async def through_real(server: RealServer) -> list[Observed]:
        async with listening() as backend:
            site = NGINX_SITE.format(settings=settings, port=backend.port)
            assert not server.start(configuration("config", site))
            port = server.port("18080")
            return await observe(
                lambda: asyncio.open_connection("127.0.0.1", port), backend, examples
            )

    async def through_ours(server: OwnServer) -> list[Observed]:
        async with listening(server.network, port=3000) as backend:
            return await observe(
                lambda: server.network.open_connection("127.0.0.1", 18080), backend, examples
            )

    def comparable(observed: Observed) -> object:
        request, (status, headers) = observed
        return request, status, [each for each in headers if each[0] not in (b"Date", b"Server")]

    with contextlib.closing(RealServer()) as real_server:
        real = asyncio.run(through_real(real_server))
    with contextlib.closing(OwnServer()) as own:
        site = NGINX_SITE.format(settings=settings, port=3000)
        assert not own.start(configuration("config", site))
        ours = own.loop.run_until_complete(through_ours(own))
        own.stop()
    assert_equal(examples, [*map(comparable, ours)], [*map(comparable, real)])
    assert sum(request is not None for request, _ in real) > EXAMPLES // 2


# -- the Gateway -----------------------------------------------------------------------------------

# Each proxy's own headers; Traefik also asks for compression.
OWN_HEADERS: Final = (
    *(b"accept-encoding", b"connection", b"date", b"server", b"x-forwarded-for"),
    *(b"x-forwarded-port", b"x-forwarded-server", b"x-real-ip"),
)


def without_go_quirks(example: Example) -> Example:
    """Avoid the cases in which Traefik departs from the standard, and the Gateway does not."""
    request, response = example
    # It decodes and encodes the whole path, including %2F, if one byte of it needs an escape.
    if re.search(rb"[^\w/%!$&'()*+,;=:@\[\].~-]", request.start.split()[1].partition(b"?")[0]):
        request = request._replace(start=re.sub(rb"%2[Ff]", b"%3F", request.start))
    # It drops the slash that a final dot segment leaves, and sends one User-Agent at most.
    request = Message(
        re.sub(rb"(?i)(/(?:\.|%2e){1,2})(?=[? ])", rb"\1/", request.start),
        [each for each in request.headers if each[0] != b"User-Agent"],
    )
    # It replaces the semicolons in a query.
    path, mark, query = request.start.partition(b"?")
    request = request._replace(start=path + mark + query.replace(b";", b"&"))
    # It ignores the other words of a response's Connection if one of them is "close".
    *headers, (name, options) = response.headers
    return request, response._replace(headers=[*headers, (name, options.removesuffix(b", close"))])


def unescaped_delimiters(line: bytes) -> bytes:
    """Decode the characters that Go escapes only when it encodes a whole path again."""
    return re.sub(rb"%(21|27|28|29|2A|5B|5D)", lambda found: unquote_to_bytes(found[0]), line)


@contextlib.asynccontextmanager
async def traefik(directory: Path, backend: Backend) -> AsyncIterator[int]:
    """Run Traefik on loopback, with one route to the backend; yield its port once that works."""
    port, path = free_port(), directory / "routes.yaml"
    router = {"rule": "Host(`shop.test`) || Host(`other.test`)", "service": "shop"}
    service = {"loadBalancer": {"servers": [{"url": f"http://127.0.0.1:{backend.port}"}]}}
    routes = {"http": {"routers": {"shop": router}, "services": {"shop": service}}}
    await asyncio.to_thread(path.write_text, json.dumps(routes))
    process = await asyncio.create_subprocess_exec(
        TRAEFIK,
        f"--providers.file.filename={path}",
        f"--entrypoints.web.address=127.0.0.1:{port}",
        "--global.checknewversion=false",
        stdout=DEVNULL,
    )
    try:
        await until_routed(lambda: asyncio.open_connection("127.0.0.1", port), backend)
        yield port
    finally:
        process.kill()
        await process.wait()


async def until_routed(connect: Callable[[], Awaitable[Streams]], backend: Backend) -> None:
    backend.expect(OK)
    request = Message(b"GET / HTTP/1.1", [(b"Host", b"shop.test"), (b"Connection", b"close")])
    async with asyncio.timeout(DEADLINE_S):
        while not backend.received:
            await asyncio.sleep(0.05)
            with contextlib.suppress(ConnectionError):
                await exchange(connect(), request)


@pytest.mark.skipif(not TRAEFIK.exists(), reason="Traefik is not installed")
def test_the_gateway_forwards_as_traefik(tmp_path: Path) -> None:
    examples = [without_go_quirks(each) for each in proxy_examples(1, b"")]
    ours: list[Observed] = []

    async def through_traefik() -> list[Observed]:
        async with listening() as backend, traefik(tmp_path, backend) as port:
            return await observe(
                lambda: asyncio.open_connection("127.0.0.1", port), backend, examples
            )

    async def through_gateway() -> None:
        pod, service = echo("shop")
        pod["spec"]["containers"][0]["image"] = "registry.k8s.io/pause:3.10"
        shop = route("shop", rule("shop"), host="shop.test other.test")
        async with podwire.Cluster(nodes=1, time="virtual") as cluster:
            await cluster.apply([pod, service, gateway("edge", listener("http")), shop])
            await cluster.wait("service/shop")
            status = (await cluster.wait("gateway/edge", "condition=Programmed"))["status"]
            network = cluster.network("shop")

            def connect() -> Awaitable[Streams]:
                return network.open_connection(status["addresses"][0]["value"], 80)

            async with listening(network, "0.0.0.0", 3000) as backend:
                await until_routed(connect, backend)
                ours.extend(await observe(connect, backend, examples))

    def comparable(observed: Observed) -> object:
        request, response = observed
        if request is None:
            return response.start
        sent = request.by_name(without=OWN_HEADERS)
        return (
            unescaped_delimiters(request.start),
            sent,
            response.start,
            response.by_name(without=OWN_HEADERS),
        )

    real = asyncio.run(through_traefik())
    podwire.run(through_gateway, time="virtual", seed=1)
    assert_equal(examples, [*map(comparable, ours)], [*map(comparable, real)])
    assert sum(request is not None for request, _ in real) > EXAMPLES // 2


# -- curl and wget ---------------------------------------------------------------------------------


def client_example(draw: Generator, program: str, port: int) -> tuple[list[bytes], list[Message]]:
    """Return a command's arguments, and the responses: sometimes a redirect comes first."""
    rng, origin = draw.rng, b"127.0.0.1:%d" % port
    arguments = [b"-qsgL"] if program == "curl" else [b"-qO-"]
    if program == "curl" and rng.random() < 0.2:
        arguments.append(b"--path-as-is")
    for name, value in draw.headers(b"User-Agent", b"Host")[:-1]:
        forms = (b": " + value, b": " + value, b":" + value, b":  " + value + b" ")
        form = rng.choice((*forms, b";", b"; ") if program == "curl" else forms)
        arguments += [b"--header", name + form]
    # The real BusyBox takes any "://" for the end of the scheme.
    scheme = b"http://" if program == "busybox" else rng.choice((b"http://", b""))
    target = draw.target()
    arguments.append(scheme + origin + target + rng.choice((b"", b"", b"#top", b"/a b")))
    if rng.random() < 0.7 or b"--path-as-is" in arguments:
        return arguments, [OK]
    starts = [b"http://" + origin, b""]
    # BusyBox has no relative paths, and GNU wget resolves them wrongly after a "://".
    if program == "curl" or (program == "wget" and b"://" not in target):
        starts += [b"x", b"../x"]
    location = rng.choice(starts) + b"/x" + draw.target() + rng.choice((b"z", b"/a b"))
    return arguments, [Message(b"HTTP/1.1 302 Found", [(b"Location", location), *OK.headers]), OK]


@pytest.mark.parametrize("program", ["curl", "wget", "busybox"])
async def test_a_client_sends_what_the_real_one_sends(program: str) -> None:
    if not (path := shutil.which(program)):
        pytest.skip(f"{program} is not installed")
    real_command = [path, "wget"] if program == "busybox" else [path]
    ctx = place(memory())
    ctx.ns.link_set("lo", up=True)
    ctx.style = "busybox" if program == "busybox" else "gnu"
    ours, real = [], []

    def sent(backend: Backend, status: int) -> object:
        # The version in User-Agent is that of the installed program.
        return status, [_OWN_AGENT.sub(b"", each) for each in backend.received]

    async with contextlib.AsyncExitStack() as stack:
        stack.callback(KernelTimers(ctx.kernel).close)
        host = await stack.enter_async_context(listening())
        emulated = await stack.enter_async_context(listening(ctx.network, port=host.port))
        draw = Generator(2)
        examples = [client_example(draw, program, host.port) for _ in range(EXAMPLES // 2)]
        for arguments, responses in examples:
            host.expect(*responses)
            process = await asyncio.create_subprocess_exec(
                *real_command, *arguments, env={"LC_ALL": "C.UTF-8"}, stdout=DEVNULL, stderr=DEVNULL
            )
            real.append(sent(host, await asyncio.wait_for(process.wait(), DEADLINE_S)))
            emulated.expect(*responses)
            argv = ["curl" if program == "curl" else "wget", *map(to_text, arguments)]
            status = await asyncio.wait_for(run_command(ctx, argv), DEADLINE_S)
            ours.append(sent(emulated, status))
    assert_equal(examples, ours, real)
