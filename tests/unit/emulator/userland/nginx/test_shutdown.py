"""A graceful shutdown closes listeners and idle connections, and lets requests finish."""

from __future__ import annotations

import asyncio
import contextlib

import pytest

from podwire.emulator.userland.nginx.command_line import run_command_line
from podwire.emulator.userland.nginx.programs import Master
from tests.support.programs.nginx_answers import OwnServer

CONFIG = """events {} http { server {
    listen 80;
    location / { proxy_pass http://127.0.0.1:81; }
    location /fast { return 200 done; }
} }"""
SLOW = b"POST / HTTP/1.1\r\nHost: web\r\nContent-Length: 2\r\n\r\nab"
BACKEND_S = 10
SIGNAL_AT_S = 2


async def respond_slowly(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer):
        await reader.readuntil(b"\r\n\r\nab")
        await asyncio.sleep(BACKEND_S)
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ndone")


def shut_down(
    before: bytes, after: bytes = b"", *, signal: str = "", version: str = "1.29.3", main: str = ""
) -> tuple[int, int]:
    """Send data around a signal; return the number of responses, and the seconds until the exit."""

    async def talk(server: OwnServer) -> tuple[int, int]:
        network = server.network
        (master,) = (each for each in Master.running.values() if each.ctx.network is network)
        (program,) = asyncio.all_tasks() - {asyncio.current_task()}
        backend = await network.start_server(respond_slowly, "127.0.0.1", 81)
        reader, writer = await network.open_connection("127.0.0.1", 80)
        writer.write(before)
        await asyncio.sleep(SIGNAL_AT_S)
        signaled_at = server.loop.time()
        if signal:
            await run_command_line(master.ctx, ["nginx", "-s", signal], version)
        else:
            master.ctx.stop.set()
        await asyncio.sleep(0.1)
        with pytest.raises(ConnectionRefusedError):
            await network.open_connection("127.0.0.1", 80)
        writer.write(after)
        assert await program == 0
        seconds = round(server.loop.time() - signaled_at)
        responses = (await reader.read()).count(b"done")
        writer.close()
        backend.close()
        await asyncio.sleep(BACKEND_S)
        return responses, seconds

    with contextlib.closing(OwnServer(version)) as server:
        assert server.start(main + CONFIG) == ""
        return server.loop.run_until_complete(talk(server))


FINISHED = (1, BACKEND_S - SIGNAL_AT_S)
DROPPED = (0, 1)


@pytest.mark.parametrize(
    ("version", "signal", "outcome"),
    [
        ("1.19.5", "", FINISHED),
        ("1.19.4", "", DROPPED),
        ("1.19.4", "quit", FINISHED),
        ("1.29.3", "stop", DROPPED),
    ],
)
def test_the_signal_decides_whether_a_request_finishes(version, signal, outcome) -> None:
    assert shut_down(SLOW, version=version, signal=signal) == outcome


def test_the_rest_of_a_body_is_still_read() -> None:
    assert shut_down(SLOW[:-1], SLOW[-1:]) == (1, BACKEND_S)


def test_a_further_request_is_not_served() -> None:
    assert shut_down(SLOW + SLOW) == FINISHED


@pytest.mark.parametrize(
    "answered", [b"GET /fast HTTP/1.1\r\nHost: web\r\n\r\n", SLOW.replace(b" / ", b" /fast ")]
)
def test_an_idle_connection_does_not_delay_the_exit(answered) -> None:
    assert shut_down(answered) == (1, 0)


@pytest.mark.parametrize(("limit", "outcome"), [("3s", (0, 4)), ("0", FINISHED), ("1m", FINISHED)])
def test_worker_shutdown_timeout_limits_the_wait(limit, outcome) -> None:
    assert shut_down(SLOW, main=f"worker_shutdown_timeout {limit};") == outcome
