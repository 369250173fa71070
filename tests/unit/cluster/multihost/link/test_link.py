"""Streams, datagrams, notes and heartbeats over a real TLS connection."""

import asyncio
import random
import socket
import time

import pytest

from podwire.cluster.multihost.link import frames
from podwire.cluster.multihost.link import link as link_module
from podwire.cluster.multihost.link.frames import HEADER, Kind, encode
from podwire.cluster.multihost.link.streams import WINDOW_BYTES
from tests.support.cluster.links import first_machine
from tests.support.waiting import until


@pytest.fixture
async def links(tmp_path):
    async with first_machine(tmp_path) as first:
        yield await first.dial(await first.join())


@pytest.fixture
async def connect(links):
    """Opens a stream, and returns it and the connection at its other end."""
    writers = []

    async def run(near=links[0], far=links[1]):
        ends = [await asyncio.open_connection(sock=each) for each in socket.socketpair()]

        async def on_stream(header):
            assert header == {"port": 80}
            return ends[0]

        far.on_stream = on_stream
        stream = await near.open_stream({"port": 80})
        writers.extend([stream[1], ends[1][1]])
        return stream, ends[1]

    yield run
    for writer in writers:
        if not writer.is_closing():
            writer.transport.abort()


@pytest.mark.parametrize("side", [0, 1])
async def test_a_stream_carries_data_after_a_half_close(links, connect, side):
    (reader, writer), (far_reader, far_writer) = await connect(links[side], links[1 - side])
    data = random.Random(1).randbytes(5 * WINDOW_BYTES)
    writer.write(data)
    writer.write_eof()
    assert await far_reader.read() == data
    far_writer.write(data[::-1])
    far_writer.close()
    assert await reader.read() == data[::-1]
    await until(lambda: not links[0]._streams and not links[1]._streams)


async def test_a_slow_reader_stops_only_its_stream(connect):
    (_, stuck), _ = await connect()
    stuck.write(bytes(20 * WINDOW_BYTES))
    (_, writer), (reader, _) = await connect()
    writer.write(bytes(40 * WINDOW_BYTES))
    await reader.readexactly(40 * WINDOW_BYTES)
    assert stuck.transport.get_write_buffer_size() > 10 * WINDOW_BYTES


async def test_closing_sends_what_was_written(connect):
    (_, writer), (reader, _) = await connect()
    writer.write(bytes(3 * WINDOW_BYTES))
    writer.close()
    assert len(await reader.read()) == 3 * WINDOW_BYTES
    await writer.wait_closed()


@pytest.mark.parametrize("error", [ConnectionRefusedError("no"), FileNotFoundError(2, "no")])
async def test_the_error_of_the_far_side_is_raised(links, error):
    async def on_stream(header):
        raise error

    links[1].on_stream = on_stream
    with pytest.raises(type(error), match="no"):
        await links[0].open_stream({})
    assert not links[0]._streams
    assert not links[1]._streams


async def test_a_reset_reaches_a_real_socket_through_a_relay(links):
    accepted = asyncio.Queue()
    server = await asyncio.start_server(lambda *pair: accepted.put_nowait(pair), "127.0.0.1", 0)
    links[1].on_stream = links[1].open_stream
    links[0].on_stream = lambda _: asyncio.open_connection(*server.sockets[0].getsockname())
    _, writer = await links[0].open_stream({})
    far_reader, far_writer = await accepted.get()
    writer.write(b"hello")
    assert await far_reader.readexactly(5) == b"hello"
    writer.transport.abort()
    with pytest.raises(ConnectionResetError):
        await far_reader.read()
    far_writer.close()
    server.close()


async def test_closing_a_link_resets_its_streams(links, connect):
    (reader, _), _ = await connect()
    links[1].close("it stops")
    assert await links[0].wait_closed() == "machine a reports: it stops"
    with pytest.raises(ConnectionResetError, match="it stops"):
        await reader.read()
    with pytest.raises(ConnectionResetError):
        await links[0].open_stream({})


async def test_datagrams_beyond_the_queue_are_counted_and_notes_overtake_them(links):
    got = []
    links[1].on_datagram = lambda header, payload: got.append((header, bytes(payload)))
    links[1].on_note = got.append
    payload = random.Random(1).randbytes(65536)
    sent = [bytes([i]) for i in range(100) if links[0].send_datagram(bytes([i]), payload)]
    assert not links[0].send_datagram(b"", bytes(100_000))
    links[0].send_note({"n": b"1"})
    assert links[0].drops == {"queue full": 100 - len(sent), "too large": 1}
    await until(lambda: len(got) > len(sent))
    assert got == [{"n": b"1"}, *((header, payload) for header in sent)]


async def test_only_a_silent_peer_closes_the_link(links, monkeypatch):
    monkeypatch.setattr(link_module, "HEARTBEAT_S", 0.02)
    await until(lambda: links[0].round_trip_s is not None)
    for link in links:
        link._timer.cancel()
        link._beat()
    time.sleep(0.2)  # noqa: ASYNC251 (the loop is late)
    woke = asyncio.get_running_loop().time()
    await until(lambda: links[0]._heard_at > woke + 0.03)
    assert not links[0].is_closed
    links[1]._timer.cancel()
    monkeypatch.setattr(links[1], "receive", lambda data: None)
    assert (await links[0].wait_closed()).startswith("no heartbeat for")


OPEN = encode(Kind.OPEN, 1, frames.pack({}))


@pytest.mark.parametrize(
    ("data", "problem"),
    [
        (HEADER.pack(Kind.NOTE, 0, 1 << 31), "a NOTE frame has 2147483648 bytes"),
        (HEADER.pack(99, 0, 0), "unexpected kind 99"),
        (encode(Kind.NOTE, 0, b"\xc1"), "not valid MessagePack"),
        (encode(Kind.DATAGRAM, 0, b"\x05ab"), "shorter than its header"),
        (encode(Kind.OPEN, 2, frames.pack({})), "cannot be opened"),
        (OPEN + OPEN, "cannot be opened"),
        (OPEN + encode(Kind.CREDIT, 1, b"\0\0\0\1"), "credit"),
        (OPEN + encode(Kind.END, 1) + encode(Kind.DATA, 1, b"x"), "after its end"),
        (OPEN + encode(Kind.DATA, 1, bytes(65536)) * 20, "exceeds its window"),
    ],
    ids=lambda each: each if isinstance(each, str) else "",
)
async def test_a_malformed_frame_closes_the_link_with_one_line(links, caplog, data, problem):
    links[1].on_stream = lambda header: asyncio.Event().wait()
    links[0].send_frame(data)
    assert problem in await links[0].wait_closed()
    assert [problem in line for line in caplog.messages] == [True]
