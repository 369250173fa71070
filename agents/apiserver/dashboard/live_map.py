"""Serves the frames of the live map as JSON lines."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING
from urllib.parse import parse_qs

import orjson

from podwire.agents.apiserver.dashboard.topology import duration_s
from podwire.agents.apiserver.protocol.streaming import stream
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.kube.apimachinery.status import unavailable

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.agents.apiserver.config import MapFrames
    from podwire.agents.apiserver.protocol.request import Request
    from podwire.agents.apiserver.protocol.streaming import Write


async def serve(request: Request, subscribe: MapFrames) -> web.StreamResponse:
    """Stream frames for at most ``timeoutSeconds``; raises UsageError for a bad query."""
    timeout_s = duration_s(request)
    query = parse_qs(request.connection.rel_url.raw_query_string, keep_blank_values=True)
    query.pop("timeoutSeconds", None)
    async with contextlib.aclosing(subscribe(query)) as frames:
        try:
            first = await anext(frames)
        except PodwireError as error:
            raise unavailable(f"the map is unavailable: {error}") from None

        async def produce(write: Write) -> None:
            await write(orjson.dumps(first, option=orjson.OPT_APPEND_NEWLINE))
            with contextlib.suppress(PodwireError, TimeoutError):
                async with asyncio.timeout(timeout_s):
                    async for frame in frames:
                        await write(orjson.dumps(frame, option=orjson.OPT_APPEND_NEWLINE))

        return await stream(request.connection, "application/json", produce)
