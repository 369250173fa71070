"""Responses and logs are the same whether nginx serves a request immediately or streams it."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import re
from typing import TYPE_CHECKING

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from podwire.emulator.net.aio.stack_http import KEEPALIVE_S
from podwire.emulator.userland.nginx.configured import ConfiguredSite
from podwire.emulator.userland.nginx.connections import MAX_WRITE_BYTES
from podwire.emulator.userland.nginx.default_site import DOCUMENT_ROOT, DefaultSite
from tests.support.effort import examples
from tests.support.programs.nginx_answers import Pod

if TYPE_CHECKING:
    from collections.abc import Iterator

GET = b"GET / HTTP/1.1\r\nHost: web\r\n\r\n"
FILES = {
    f"{DOCUMENT_ROOT}/a/b.css": "b {}",
    f"{DOCUMENT_ROOT}/empty": "",
    f"{DOCUMENT_ROOT}/large": "x" * MAX_WRITE_BYTES,
    f"{DOCUMENT_ROOT}/largest-plain": "x" * (MAX_WRITE_BYTES - 1000),
}
SERVER = f"""server {{
    listen 80; root {DOCUMENT_ROOT}; add_header X-Target $request_uri;
    access_log /dev/stdout;
    location = /status {{ stub_status; }}
    location = /drop {{ return 444; }}
    location = /moved {{ return 302 /a; }}
    location = /proxied {{ proxy_pass http://127.0.0.1/a/b.css; }}
}}"""
SITES = {DefaultSite: FILES, ConfiguredSite: FILES | {"/etc/nginx/conf.d/default.conf": SERVER}}
TARGETS = [
    "/status",
    "/drop",
    "/moved",
    "/proxied",
    "/a%0D%0Ab",
    "/",
    "/?a=b",
    "/a",
    "/a/",
    "/a/b.css",
    "/a/../a//b%2Ecss",
    "/empty",
    "/large",
    "/../x",
]
HEADERS = [
    *("Host: web", "User-Agent: a b", "user-agent: c", "Referer: http://a/", "Accept: */*"),
    *("Connection: close", "Connection: Keep-Alive", "Connection: upgrade", "Referer:  x "),
    *("X-Forwarded-For: 10.0.0.1", "Range: bytes=1-2", "Content-Length: 0", "User-Agent: é"),
    *("Cookie: a=b", "Sec-Fetch-Mode: navigate", "If-None-Match: *", "Expect: 100-continue"),
]


@pytest.fixture
def pod() -> Iterator[Pod]:
    with contextlib.closing(Pod()) as made:
        made.run(FILES)
        yield made
        made.stop()


async def _talk(pod: Pod, requests: list[bytes]) -> list[tuple[bytes, bool]]:
    """Send each request on one connection; return the responses and whether it closed."""
    reader, writer = await pod.network.open_connection("127.0.0.1", 80, limit=1 << 20)
    answers = []
    with contextlib.closing(writer):
        for request in requests:
            writer.write(request)
            await asyncio.sleep(1)
            answer = b""
            with contextlib.suppress(TimeoutError, ConnectionError):
                async with asyncio.timeout(1):
                    answer = await reader.read(1 << 20)
            answers.append((answer, reader.at_eof()))
    return answers


def _observed(site: type, requests: list[bytes]) -> tuple[object, ...]:
    with contextlib.closing(Pod()) as pod:
        pod.run(SITES[site])
        answers = pod.loop.run_until_complete(_talk(pod, requests))
        pod.stop()
        return answers, pod.out.text, pod.err.text


@st.composite
def requests(draw: st.DrawFn) -> bytes:
    method = draw(st.sampled_from(["GET", "GET", "HEAD"]))
    line = f"{method} {draw(st.sampled_from(TARGETS))} HTTP/1.{draw(st.sampled_from('110'))}"
    headers = draw(st.lists(st.sampled_from(HEADERS), max_size=2))
    return "\r\n".join((line, *draw(st.sampled_from([HEADERS[:1], []])), *headers, "\r\n")).encode()


@pytest.mark.parametrize("site", SITES)
@settings(max_examples=examples(48))
@given(sent=st.lists(requests(), min_size=1, max_size=3))
@example(sent=[GET, GET + GET, GET])
@example(sent=[GET.replace(b"web", b"web\r\nUser-Agent: a\r\nUser-Agent: b")])
@example(sent=[GET, GET[:9], GET[9:]])
@example(sent=[GET.replace(b"1.1", b"1.0"), GET])
@example(sent=[GET.replace(b" / ", f" {target} ".encode()) for target in TARGETS[4:]])
@example(sent=[GET.replace(b" / ", b" /%s " % name) for name in (b"status", b"proxied", b"status")])
@example(sent=[GET.replace(b"web", f"web\r\n{header}".encode()) for header in HEADERS[1::2]])
def test_responses_and_logs_equal_the_streamed_ones(site: type, sent: list[bytes]) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(site, "serve", lambda *_: False)
        wanted = _observed(site, sent)
    assert _observed(site, sent) == wanted


@pytest.mark.parametrize("site", SITES)
def test_every_site_serves_static_files_without_aiohttp(
    site: type, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr(site, "handle")
    browser = GET.replace(b"web", b"web\r\ncookie: a=b\r\nRange: bytes=1-2")
    sent = [GET, browser, GET.replace(b"GET", b"HEAD"), GET.replace(b" / ", b" /missing ")]
    answers = _observed(site, sent)[0]
    assert [answer.split()[1] for answer, _ in answers] == [b"200", b"206", b"200", b"404"]


@pytest.mark.parametrize("site", SITES)
@pytest.mark.parametrize("line", [b"GET /\r\n", b"GET /\n"])
def test_a_request_without_a_version_gets_only_the_body(site: type, line: bytes) -> None:
    (whole, _), simple = _observed(site, [GET, line])[0]
    assert simple == (whole.partition(b"\r\n\r\n")[2], True)


def test_a_connection_is_closed_when_idle_or_when_nginx_stops(pod: Pod) -> None:
    async def open_for_s() -> float:
        reader, writer = await pod.network.open_connection("127.0.0.1", 80)
        with contextlib.closing(writer):
            await asyncio.sleep(KEEPALIVE_S - 1)
            writer.write(GET)
            asked_at = pod.loop.time()
            assert b"Welcome to nginx" in await reader.read()
            return pod.loop.time() - asked_at

    assert pod.loop.run_until_complete(open_for_s()) == pytest.approx(KEEPALIVE_S, abs=0.1)
    second = pod.loop.create_task(open_for_s())
    pod.loop.run_until_complete(asyncio.sleep(KEEPALIVE_S))
    pod.stop()
    assert pod.loop.run_until_complete(second) < 2


def test_a_client_that_reads_nothing_is_not_answered_for_ever(pod: Pod) -> None:
    async def ask(times: int) -> None:
        _, writer = await pod.network.open_connection("127.0.0.1", 80)
        for _ in range(times):
            writer.write(GET.replace(b" / ", b" /largest-plain "))
            await asyncio.sleep(0.01)
        assert 0 < pod.out.text.count("largest-plain") < times / 2
        writer.transport.abort()

    pod.loop.run_until_complete(ask(200))


def test_aiohttp_handlers_run_in_the_context_of_the_server(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    program, handle, seen = contextvars.ContextVar("program", default=""), DefaultSite.handle, []

    def noting(site: DefaultSite, request: object) -> object:
        seen.append(program.get())
        return handle(site, request)

    def start() -> None:
        program.set("nginx")
        pod.run({})

    monkeypatch.setattr(DefaultSite, "handle", noting)
    with contextlib.closing(Pod()) as pod:
        contextvars.copy_context().run(start)
        pod.loop.run_until_complete(_talk(pod, [GET, GET.replace(b"GET", b"PUT")]))
        pod.stop()
    assert seen == ["nginx"]


@pytest.mark.parametrize("site", SITES)
@pytest.mark.parametrize(
    ("sent", "statuses"),
    [
        (GET.replace(b"web", b"web\r\nConnection: close") + GET, [b"200"]),
        (GET.replace(b"web", b"web\r\nConnection: foo, Close") + GET, [b"200"]),
        (b"GET / HTTP/1.0\r\n\r\n" * 2, [b"200"]),
        (GET + b"BAD\r\n\r\n", [b"200", b"400"]),
        (GET * 40, [b"200"] * 40),
    ],
    ids=["close", "list", "1.0", "malformed", "many"],
)
def test_a_request_is_served_whatever_follows_it(
    site: type, sent: bytes, statuses: list[bytes]
) -> None:
    [(answer, _)] = _observed(site, [sent])[0]
    assert re.findall(rb"HTTP/1.1 (\d+)", answer) == statuses
