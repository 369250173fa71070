"""exec and attach over SPDY."""

from __future__ import annotations

import asyncio

import pytest

from podwire.emulator.kube.apimachinery.pod_options import PodAttachOptions
from podwire.emulator.kube.streaming import remote_command
from podwire.emulator.kube.streaming.channels import (
    CLOSE,
    ERROR,
    RESIZE,
    STDERR,
    STDIN,
    STDOUT,
    V1,
    V2,
    V3,
    V4,
    V5,
    result_message,
)
from podwire.emulator.kube.streaming.remote_command import SpdyChannels, expected_channels
from tests.support.spdy_client import SpdyClient, connection_of
from tests.support.waiting import until

STREAMS = {"error": 1, "stdin": 3, "stdout": 5, "resize": 7}
FAILURE = b'{"status":"Failure","message":"it failed"}'
SUCCESS = b'{"status":"Success"}'


async def connected(protocol: str = V4) -> tuple[SpdyClient, asyncio.StreamReader, SpdyChannels]:
    client = SpdyClient()
    connection = connection_of(client)
    for name, stream in STREAMS.items():
        connection[0].feed_data(client.open(stream, streamType=name))
    channels = SpdyChannels(connection, protocol)
    assert await channels.accept(frozenset({ERROR, STDIN, STDOUT, RESIZE}))
    assert client.accepted == [1, 3, 5, 7]
    return client, connection[0], channels


@pytest.mark.parametrize(
    ("protocol", "options", "expected"),
    [
        (V4, "stdout", {ERROR, STDOUT}),
        (V4, "stdin stderr", {ERROR, STDIN, STDERR}),
        (V4, "stdout stderr tty", {ERROR, STDOUT, RESIZE}),
        (V3, "stdout tty", {ERROR, STDOUT, RESIZE}),
        (V2, "stdout tty", {ERROR, STDOUT}),
    ],
)
def test_the_streams_that_a_client_opens(protocol: str, options: str, expected: set[int]) -> None:
    chosen = PodAttachOptions(**dict.fromkeys(options.split(), True))
    assert expected_channels(protocol, chosen) == expected


def test_the_result_is_a_status_since_version_4_and_text_before() -> None:
    for protocol in (V4, V5):
        assert result_message(FAILURE, protocol) == FAILURE
    for protocol in (V1, V2, V3):
        assert result_message(FAILURE, protocol) == b"it failed"
        assert result_message(SUCCESS, protocol) == b""


async def test_input_sizes_and_the_end_of_input_arrive_in_order() -> None:
    client, wire, channels = await connected()
    wire.feed_data(client.send(3, b"a") + client.send(7, b"size") + client.ping(9))
    wire.feed_data(client.send(5, b"not input", end=True) + client.send(3, b"b"))
    wire.feed_data(client.send(3, b"", end=True))
    wire.feed_data(client.reset(7) + client.reset(3))
    wire.feed_eof()
    messages = [await channels.receive() for _ in range(6)]
    closed = (CLOSE, bytes([STDIN]))
    assert messages == [(STDIN, b"a"), (RESIZE, b"size"), (STDIN, b"b"), closed, closed, None]
    assert client.pings == [b"\0\0\0\x09"]


async def test_input_stays_in_the_connection_until_the_command_asks_for_it() -> None:
    client, wire, channels = await connected()
    frame = client.send(3, bytes(32 * 1024))
    wire.feed_data(frame * 100)
    wire.feed_eof()
    assert await channels.receive() == (STDIN, bytes(32 * 1024))
    assert len(await wire.read()) > 95 * len(frame)


async def test_a_client_that_does_not_read_stops_the_output_but_not_its_input() -> None:
    client, wire, channels = await connected()
    client.is_reading.clear()
    sending = asyncio.create_task(channels.send(STDOUT, b"output"))
    wire.feed_data(client.send(3, b"input"))
    assert await asyncio.wait_for(channels.receive(), 10) == (STDIN, b"input")
    await asyncio.sleep(0)
    assert (client.data[5], sending.done()) == (b"output", False)
    client.is_reading.set()
    await sending


async def test_output_may_exceed_a_frame_and_precedes_the_result() -> None:
    client, wire, channels = await connected(V3)
    output = bytes(range(256)) * 1000
    await channels.send(STDOUT, output)
    await channels.send(STDERR, b"the client has no such stream")
    finishing = asyncio.create_task(channels.finish(FAILURE))
    await until(lambda: client.ended)
    assert (client.data, client.ended) == ({5: output, 1: b"it failed"}, [5, 1])
    wire.feed_data(client.send(3, b"late input"))
    await asyncio.sleep(0)
    assert not finishing.done(), "the client closes the connection first"
    wire.feed_eof()
    await finishing


@pytest.mark.parametrize("failure", ["disconnects", "garbage", "floods", "waits"])
async def test_a_client_that_does_not_open_its_streams_is_dropped(
    failure: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    client = SpdyClient()
    wire, writer = connection_of(client)
    wire.feed_data(client.open(1, streamtype="error") + client.open(3, streamtype="stdin"))
    if failure == "disconnects":
        wire.feed_eof()
    elif failure == "garbage":
        wire.feed_data(b"\xff" * 8)
    elif failure == "floods":
        wire.feed_data(client.send(3, bytes(32 * 1024)) * 40 + client.open(5, streamtype="stdout"))
    else:
        monkeypatch.setattr(remote_command, "STREAMS_TIMEOUT_S", 0.01)
    async with asyncio.timeout(10):
        assert not await SpdyChannels((wire, writer), V4).accept(frozenset({ERROR, STDOUT}))
