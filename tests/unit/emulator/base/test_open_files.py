"""The limit of open files is raised as far as the user may, and checked before a cluster starts."""

from __future__ import annotations

import asyncio
import logging
import resource
import socket

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.open_files import (
    AcceptFailures,
    allow_connections,
    check_limit,
    raise_limit,
)


def test_too_many_nodes_are_rejected_with_the_supported_maximum(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(resource, "getrlimit", lambda _: (1024, 4096))
    with pytest.raises(UsageError, match=r"limit is 4096 .*start at most 480 nodes"):
        check_limit(500)
    check_limit(480)


def test_the_soft_limit_becomes_the_hard_one() -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (min(soft, 512), hard))
        raise_limit()
        assert resource.getrlimit(resource.RLIMIT_NOFILE) == (hard, hard)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


@pytest.mark.parametrize(("nodes", "is_raised"), [(3, False), (1000, True)])
def test_a_subcommand_may_connect_to_every_node(nodes: int, *, is_raised: bool) -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (512, hard))
        allow_connections(nodes)
        assert resource.getrlimit(resource.RLIMIT_NOFILE)[0] == (hard if is_raised else 512)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


async def test_closing_a_server_with_pending_connections_logs_nothing_more(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    retry_s = 0.01
    monkeypatch.setattr(asyncio.constants, "ACCEPT_RETRY_DELAY", retry_s)
    loop = asyncio.get_running_loop()
    loop.set_exception_handler(AcceptFailures(logging.getLogger("server")))
    server = await asyncio.start_server(lambda reader, writer: None, "127.0.0.1", 0)
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with socket.create_connection(server.sockets[0].getsockname()) as client:
        resource.setrlimit(resource.RLIMIT_NOFILE, (client.fileno(), hard))
        try:
            while not caplog.records:
                await asyncio.sleep(0)
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
        server.close()
        await asyncio.sleep(2 * retry_s)  # timers fire in order: the next tries are over
    assert len(caplog.records) == 1


@pytest.mark.slow
async def test_connections_wait_for_file_descriptors_and_this_is_logged_once(
    caplog: pytest.LogCaptureFixture,
) -> None:
    loop = asyncio.get_running_loop()
    loop.set_exception_handler(AcceptFailures(logging.getLogger("server")))
    accepted = asyncio.Event()

    async def serve(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.close()
        await writer.wait_closed()
        accepted.set()

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    async with server:
        # The kernel connects it; the server accepts it when the loop runs.
        with socket.create_connection(server.sockets[0].getsockname()) as client:
            resource.setrlimit(resource.RLIMIT_NOFILE, (client.fileno(), hard))
            try:
                while not caplog.records:
                    await asyncio.sleep(0)
            finally:
                resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
            await accepted.wait()
    (record,) = caplog.records
    assert "new connections must wait until others close: Too many open files" in record.message


def test_without_a_hard_limit_the_soft_one_stays_finite(monkeypatch: pytest.MonkeyPatch) -> None:
    requested = []
    monkeypatch.setattr(resource, "getrlimit", lambda _: (256, resource.RLIM_INFINITY))
    monkeypatch.setattr(resource, "setrlimit", lambda _, limits: requested.append(limits))
    raise_limit()
    assert requested == [(10240, resource.RLIM_INFINITY)]
