"""Serves the cluster's topology events as JSON lines, beginning with a snapshot."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.protocol.streaming import stream
from podwire.emulator.base import fast_json
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.kube.apimachinery.options import ListOptions
from podwire.emulator.kube.apimachinery.status import bad_request, unavailable
from podwire.emulator.net import events

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.agents.apiserver.config import TopologyEvents
    from podwire.agents.apiserver.protocol.request import Request
    from podwire.agents.apiserver.protocol.streaming import Write

# Ends the streams of clients that disappeared while nothing changed; the others reconnect.
MAX_STREAM_S: Final = 300
# The supervisor responds within milliseconds unless it is suspended.
SNAPSHOT_TIMEOUT_S: Final = 10.0


def duration_s(request: Request) -> int:
    """Return how long a stream lasts; raises StatusError 400 for a bad ``timeoutSeconds``."""
    seconds = request.decode(ListOptions).timeout_seconds
    if seconds < 0:
        raise bad_request(f"timeoutSeconds must not be negative, got {seconds}")
    return min(seconds or MAX_STREAM_S, MAX_STREAM_S)


async def serve(request: Request, subscribe: TopologyEvents) -> web.StreamResponse:
    """Stream events for at most ``timeoutSeconds``; StatusError 503 if there is no snapshot."""
    timeout_s = duration_s(request)
    async with contextlib.aclosing(subscribe()) as source:
        try:
            async with asyncio.timeout(SNAPSHOT_TIMEOUT_S):
                snapshot = await anext(source)
        except (PodwireError, TimeoutError) as error:
            raise unavailable(f"the topology is unavailable: {str(error) or 'timeout'}") from None

        async def produce(write: Write) -> None:
            await write(_line(snapshot))
            with contextlib.suppress(PodwireError, TimeoutError):
                async with asyncio.timeout(timeout_s):
                    async for event in source:
                        await write(_line(event))

        return await stream(request.connection, "application/json", produce)


def _line(event: events.Event) -> bytes:
    return fast_json.dumps(events.to_json(event), option=fast_json.OPT_APPEND_NEWLINE)
