"""Requests that are answered before aiohttp sees them: nobody can tell."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
from typing import TYPE_CHECKING

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from podwire.emulator.userland.nginx.default_site import DOCUMENT_ROOT, DefaultSite
from podwire.emulator.userland.workloads import httpd, plain_gets
from tests.support.nginx_answers import Pod

if TYPE_CHECKING:
    from collections.abc import Iterator

GET = b"GET / HTTP/1.1\r\nHost: web\r\n\r\n"
FILES = {
    f"{DOCUMENT_ROOT}/a/b.css": "b {}",
    f"{DOCUMENT_ROOT}/empty": "",
    f"{DOCUMENT_ROOT}/large": "x" * (plain_gets.MAX_BODY_BYTES + 10),
    f"{DOCUMENT_ROOT}/largest-plain": "x" * plain_gets.MAX_BODY_BYTES,
}
TARGETS = ["/", "/?a=b", "/a", "/a/", "/a/b.css", "/a/../a//b%2Ecss", "/empty", "/large", "/../x"]
HEADERS = [
    *("Host: web", "User-Agent: a b", "user-agent: c", "Referer: http://a/", "Accept: */*"),
    *("Connection: close", "Connection: Keep-Alive", "Connection: upgrade", "Referer:  x "),
    *("X-Forwarded-For: 10.0.0.1", "Range: bytes=1-2", "Content-Length: 0", "User-Agent: é"),
]


@pytest.fixture
def pod() -> Iterator[Pod]:
    with contextlib.closing(Pod()) as made:
        made.run(FILES)
        yield made
        made.stop()


async def _talk(pod: Pod, requests: list[bytes]) -> list[tuple[bytes, bool]]:
    """The answer to each on one connection, and whether that has ended."""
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


def _told(requests: list[bytes]) -> tuple[object, ...]:
    with contextlib.closing(Pod()) as pod:
        pod.run(FILES)
        answers = pod.loop.run_until_complete(_talk(pod, requests))
        pod.stop()
        return answers, pod.out.text, pod.err.text


@st.composite
def requests(draw: st.DrawFn) -> bytes:
    line = f"GET {draw(st.sampled_from(TARGETS))} HTTP/1.{draw(st.sampled_from('110'))}"
    headers = draw(st.lists(st.sampled_from(HEADERS), max_size=2))
    return "\r\n".join((line, *draw(st.sampled_from([HEADERS[:1], []])), *headers, "\r\n")).encode()


@given(st.lists(requests(), min_size=1, max_size=3))
@example([GET, GET + GET, GET])
@example([GET.replace(b"web", b"web\r\nUser-Agent: a\r\nUser-Agent: b")])
@example([GET, GET[:9], GET[9:]])
@example([GET.replace(b"1.1", b"1.0"), GET])
@example([GET.replace(b" / ", f" {target} ".encode()) for target in TARGETS[4:]])
@example([GET.replace(b"web", f"web\r\n{header}".encode()) for header in HEADERS[1::2]])
def test_answers_and_logs_are_those_of_aiohttps_way(sent: list[bytes]) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(DefaultSite, "answer_plain", lambda *_: None)
        wanted = _told(sent)
    assert _told(sent) == wanted


def test_a_plain_get_does_not_reach_aiohttp(pod: Pod, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(DefaultSite, "handle")
    answers = pod.loop.run_until_complete(_talk(pod, [GET, GET]))
    assert [b"Welcome to nginx" in answer for answer, _ in answers] == [True, True]


def test_a_connection_is_closed_when_it_has_been_idle_or_nginx_ends(pod: Pod) -> None:
    async def open_for_s() -> float:
        reader, writer = await pod.network.open_connection("127.0.0.1", 80)
        with contextlib.closing(writer):
            await asyncio.sleep(httpd.KEEPALIVE_S - 1)
            writer.write(GET)
            asked_at = pod.loop.time()
            assert b"Welcome to nginx" in await reader.read()
            return pod.loop.time() - asked_at

    assert pod.loop.run_until_complete(open_for_s()) == pytest.approx(httpd.KEEPALIVE_S, abs=0.1)
    second = pod.loop.create_task(open_for_s())
    pod.loop.run_until_complete(asyncio.sleep(httpd.KEEPALIVE_S))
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


def test_aiohttp_works_for_the_server_and_not_for_who_has_sent_the_request(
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
        pod.loop.run_until_complete(_talk(pod, [GET, GET.replace(b"GET", b"HEAD")]))
        pod.stop()
    assert seen == ["nginx"]
