"""When the request of a trace counts a response as complete."""

from __future__ import annotations

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from podwire.agents.node.control.probing.client_probes import request
from podwire.testing.simulation.simulation import Simulation

SHORT = b"200 OK\r\nContent-Length: 9\r\n\r\nabc"


@pytest.mark.parametrize(
    ("start", "later", "result", "text"),
    [
        (SHORT, "nothing", "timeout", "after status 200, the body stalls for 3 s"),
        (SHORT, "close", "http-error", "is closed during the transfer"),
        (SHORT, "reset", "http-error", "is reset during the transfer"),
        (SHORT, "more", "ok", "HTTP 200"),
        (SHORT + b"defghi", "reset", "ok", "HTTP 200"),
        (b"200 OK\r\n\r\na stream", "nothing", "ok", "HTTP 200"),
        (
            b"200 OK\r\nContent-Length: 9\r\nTransfer-Encoding: chunked\r\n\r\n",
            "nothing",
            "ok",
            "200",
        ),
        (b"304 Not Modified\r\nContent-Length: 9\r\n\r\n", "close", "ok", "HTTP 304"),
    ],
)
def test_a_body_must_approach_its_length(start: bytes, later: str, result: str, text: str) -> None:
    async def main() -> None:
        reader = asyncio.StreamReader()
        reader.feed_data(b"HTTP/1.1 " + start)
        events = {
            "nothing": lambda: None,
            "close": reader.feed_eof,
            "reset": lambda: reader.set_exception(ConnectionResetError()),
            "more": lambda: reader.feed_data(b"d"),
        }
        asyncio.get_running_loop().call_later(2, events[later])
        writer = Mock(get_extra_info=lambda _: None)
        network = Mock(open_connection=AsyncMock(return_value=(reader, writer)))

        outcome = await request(network, ("10.0.0.1", 80), b"", "", insecure=False, timeout_s=3)

        assert outcome["result"] == result
        assert text in outcome["text"]

    with Simulation(0) as simulation:
        simulation.run(main())
