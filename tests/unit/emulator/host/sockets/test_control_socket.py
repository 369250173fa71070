"""Control sockets: calls, streams, errors and garbage."""

from __future__ import annotations

import asyncio
import logging
import socket
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.base.control_frames import MAX_FRAME_BYTES
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.host.sockets.control import (
    MAX_FEED_ITEMS,
    Call,
    ControlClient,
    ControlError,
    ControlServer,
)

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, AsyncIterator
    from pathlib import Path

LOG = logging.getLogger("test")


async def add(call: Call) -> int:
    a: int = call.param("a", int)
    b: int = call.param("b", int)
    return a + b


async def count(call: Call) -> AsyncGenerator[object]:
    for number in range(call.param("to", int)):
        yield number


async def echo(call: Call) -> AsyncGenerator[object]:
    while (item := await call.feed.get()) is not None:
        yield item


class Endless:
    """A stream that notices when it is cancelled."""

    def __init__(self) -> None:
        self.closed = asyncio.Event()

    async def run(self, call: Call) -> AsyncGenerator[object]:
        try:
            while True:
                yield b"x"
                await asyncio.sleep(0)
        finally:
            self.closed.set()


@pytest.fixture
async def socket_path(tmp_path: Path) -> AsyncIterator[str]:
    path = str(tmp_path / "role.sock")
    server = ControlServer({"add": add, "count": count, "echo": echo}, LOG)
    await server.listen(path)
    yield path
    await server.close()
    assert not (tmp_path / "role.sock").exists()


async def test_a_call_returns_the_result(socket_path: str) -> None:
    async with ControlClient(socket_path) as client:
        assert await client.call("add", a=2, b=3) == 5


async def test_overlapping_calls_get_their_own_responses(socket_path: str) -> None:
    async with ControlClient(socket_path) as client:
        answers = await asyncio.gather(*(client.call("add", a=n, b=1) for n in range(50)))
        assert answers == list(range(1, 51))


@pytest.mark.parametrize(
    ("method", "params", "text"),
    [
        ("nope", {}, "unknown method 'nope' .*add, count, echo"),
        ("add", {"a": 1}, "parameter 'b' is missing"),
        ("add", {"a": 1, "b": "2"}, "parameter 'b' must be int"),
    ],
)
async def test_errors_name_what_is_wrong(
    socket_path: str, method: str, params: dict[str, Any], text: str
) -> None:
    async with ControlClient(socket_path) as client:
        with pytest.raises(UsageError, match=text):
            await client.call(method, **params)


async def test_a_stream_yields_its_items_in_order(socket_path: str) -> None:
    async with ControlClient(socket_path) as client:
        assert [item async for item in client.stream("count", to=5)] == [0, 1, 2, 3, 4]


async def test_a_stream_gets_the_callers_input(socket_path: str) -> None:
    async def typed() -> AsyncIterator[object]:
        yield b"ls\n"
        yield None

    async with ControlClient(socket_path) as client:
        assert [item async for item in client.stream("echo", feed=typed())] == [b"ls\n"]


async def test_a_caller_that_stops_reading_cancels_the_stream(tmp_path: Path) -> None:
    endless = Endless()
    server = ControlServer({"endless": endless.run}, LOG)
    await server.listen(str(tmp_path / "s"))
    async with ControlClient(str(tmp_path / "s")) as client:
        stream = client.stream("endless")
        assert await anext(stream) == b"x"
        await stream.aclose()
        async with asyncio.timeout(30):
            await endless.closed.wait()
    await server.close()


async def test_calls_fail_after_the_server_has_stopped(tmp_path: Path) -> None:
    server = ControlServer({"add": add}, LOG)
    await server.listen(str(tmp_path / "s"))
    async with ControlClient(str(tmp_path / "s")) as client:
        assert await client.call("add", a=1, b=1) == 2
        await server.close()
        for _ in range(2):
            with pytest.raises(ControlError, match="the process disconnected"):
                async with asyncio.timeout(30):
                    await client.call("add", a=1, b=1)


async def test_oversized_messages_fail_only_their_call(tmp_path: Path) -> None:
    async def much(call: Call) -> bytes:
        return bytes(call.param("size", int))

    async def pieces(call: Call) -> AsyncGenerator[object]:
        yield b"short"
        yield bytes(MAX_FRAME_BYTES)

    server = ControlServer({"much": much, "pieces": pieces}, LOG)
    await server.listen(str(tmp_path / "s"))
    async with ControlClient(str(tmp_path / "s")) as client:
        with pytest.raises(ControlError, match=r"of 167\d+ bytes is too long .* 16777216\)"):
            await client.call("much", size=MAX_FRAME_BYTES)
        with pytest.raises(ControlError, match="is too long"):
            assert [item async for item in client.stream("pieces")] == [b"short"]
        with pytest.raises(PodwireError, match="is too long"):
            await client.call("much", size=1, more=bytes(MAX_FRAME_BYTES))
        assert await client.call("much", size=1) == b"\0"
    await server.close()


async def test_an_invalid_response_is_reported(tmp_path: Path) -> None:
    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(1)
        writer.write(b"HTTP/1.1 400 Bad Request")
        writer.close()

    path = str(tmp_path / "s")
    async with await asyncio.start_unix_server(answer, path), ControlClient(path) as client:
        for _ in range(2):
            with pytest.raises(ControlError, match=r"a message of 1213486160 bytes is too"):
                await client.call("add")


async def test_garbage_closes_only_the_affected_connection(socket_path: str) -> None:
    reader, writer = await asyncio.open_unix_connection(socket_path)
    writer.write(b"\xff\xff\xff\xffgarbage")
    async with asyncio.timeout(30):
        assert await reader.read() == b""
    writer.close()
    async with ControlClient(socket_path) as client:
        assert await client.call("add", a=1, b=1) == 2


async def test_a_missing_process_is_reported_clearly(tmp_path: Path) -> None:
    with pytest.raises(UsageError, match=r"nothing is listening on .*podwire status"):
        async with ControlClient(str(tmp_path / "gone.sock")):
            pass


async def test_unread_input_closes_the_connection_instead_of_being_lost(
    tmp_path: Path,
) -> None:
    async def ignore_input(call: Call) -> AsyncGenerator[object]:
        yield "ready"
        await asyncio.Event().wait()

    async def pieces() -> AsyncIterator[object]:
        for number in range(MAX_FEED_ITEMS + 1):
            yield number

    server = ControlServer({"ignore_input": ignore_input}, LOG)
    await server.listen(str(tmp_path / "s"))
    async with ControlClient(str(tmp_path / "s")) as client:
        stream = client.stream("ignore_input", feed=pieces())
        assert await anext(stream) == "ready"
        with pytest.raises(ControlError, match="the process disconnected"):
            await anext(stream)
    await server.close()


async def test_a_connection_that_arrives_during_the_close_is_not_served() -> None:
    server = ControlServer({"add": add}, LOG)
    await server.close()
    near, far = socket.socketpair()
    with far:
        reader, writer = await asyncio.open_connection(sock=near)
        await asyncio.wait_for(server.accept(reader, writer), 10)
        await writer.wait_closed()
        assert far.recv(1) == b""
