"""A relay lasts as long as both sides exist."""

from __future__ import annotations

import asyncio
import logging
from functools import partial

import pytest

from podwire.emulator.net.aio.relay import Relays, Stream
from tests.support.net.bridged_pods import BridgedPods, run_scenario

PORT = 80


class RelayedPods(BridgedPods):
    """A client, a server, and a pod with relays between them."""

    def __init__(self) -> None:
        super().__init__()
        self.relays = Relays(logging.getLogger("test"))
        self.server = self.add_network(4)
        self._client, self._middle = self.add_network(2), self.add_network(3)
        self._writers: list[asyncio.StreamWriter] = []

    async def connect(self) -> Stream:
        """The client's end."""
        dial = partial(self._middle.create_connection, host="10.2.59.4", port=PORT)
        await self._middle.create_server(self.relays.factory(dial, "test"), None, PORT)
        reader, writer = await self._client.open_connection("10.2.59.3", PORT)
        self._writers.append(writer)
        return reader, writer

    async def join(self) -> tuple[Stream, Stream]:
        """The client's end and the server's."""
        accepted: asyncio.Queue[Stream] = asyncio.Queue()
        await self.server.start_server(lambda *ends: accepted.put_nowait(ends), None, PORT)
        client, server = await self.connect(), await accepted.get()
        self._writers.append(server[1])
        return client, server

    async def ask(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Send a complete request, and return both sides of the response stream."""
        (answer, question), (heard, reply) = await self.join()
        question.write(b"question")
        question.write_eof()
        assert await heard.read() == b"question"
        return answer, reply

    async def close(self) -> None:
        for writer in self._writers:
            writer.close()
        await asyncio.sleep(0.1)


def test_a_slow_response_is_awaited() -> None:
    async def scenario(pods: RelayedPods) -> None:
        answer, reply = await pods.ask()
        await asyncio.sleep(300)
        reply.write(b"answer")
        reply.close()
        assert await answer.read() == b"answer"
        await pods.until(lambda: len(pods.relays) == 0)

    run_scenario(RelayedPods, scenario)


def test_a_vanished_server_times_out_within_about_a_minute() -> None:
    async def scenario(pods: RelayedPods) -> None:
        answer, _ = await pods.ask()
        # Its last acknowledgment has to arrive first.
        await asyncio.sleep(1)
        pods.unplug(4)
        began = asyncio.get_running_loop().time()
        with pytest.raises(ConnectionResetError):
            await answer.read()
        assert 50 < asyncio.get_running_loop().time() - began < 70
        assert len(pods.relays) == 0

    run_scenario(RelayedPods, scenario)


def test_data_sent_before_the_server_is_reached_arrives_with_its_eof() -> None:
    async def scenario(pods: RelayedPods) -> None:
        pods.unplug(4)
        joining = asyncio.create_task(pods.join())
        await pods.until(lambda: len(pods.relays) == 1)
        question = pods._writers[0]
        for part in (b"one ", b"two"):
            question.write(part)
            await asyncio.sleep(0.1)
        question.write_eof()
        await asyncio.sleep(0.1)
        pods._kernel.root.link_set("veth4", up=True)
        _, (heard, _) = await joining
        assert await heard.read() == b"one two"

    run_scenario(RelayedPods, scenario)


def test_refused_and_reset_connections_are_relayed_as_resets() -> None:
    async def refused(pods: RelayedPods) -> None:
        answer, _ = await pods.connect()
        with pytest.raises(ConnectionResetError):
            await answer.read()

    async def reset(pods: RelayedPods) -> None:
        (_, question), (heard, _) = await pods.join()
        question.transport.abort()
        with pytest.raises(ConnectionResetError):
            await heard.read()

    run_scenario(RelayedPods, refused)
    run_scenario(RelayedPods, reset)


def test_a_server_that_does_not_read_stops_the_client() -> None:
    async def scenario(pods: RelayedPods) -> None:
        (_, question), (heard, _) = await pods.join()
        data = bytes(range(256)) * 32768
        question.write(data)
        question.write_eof()
        await asyncio.sleep(5)
        assert question.transport.get_write_buffer_size() > len(data) / 2
        assert await heard.read() == data

    run_scenario(RelayedPods, scenario)
