"""Serves a kubelet's batch of writes in one request; the client is ``kube/client/batches.py``.

The body is a msgpack list of [method, path, content type, body], and the response a list of
[status, headers, body].  Each write is authorized, admitted and stored separately.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import msgpack
from aiohttp import web
from multidict import CIMultiDict

from podwire.agents.apiserver.protocol import body as bodies
from podwire.agents.apiserver.protocol.negotiate import JSON, respond
from podwire.agents.apiserver.protocol.request import Request
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.client.batches import BATCH_TYPE, BATCHED, MAX_REQUESTS

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable


async def serve_batch(
    request: Request, handle: Callable[[Request], Awaitable[web.StreamResponse]]
) -> web.StreamResponse:
    """Run a batch's requests concurrently; a malformed batch raises StatusError and runs none."""
    if request.method != "POST":
        raise errors.method_not_allowed()
    if bodies.media_type(request) != BATCH_TYPE:
        raise errors.unsupported_media_type((BATCH_TYPE,))
    requests = []
    for method, path, media, data in _read(await request.read()):
        headers = CIMultiDict(request.headers)
        headers.update({"Content-Type": media, "Accept": JSON})
        requests.append(Request.in_memory(method, path, None, data, headers))
        # Check the path that the handler will see, which can differ from the client's text.
        if not BATCHED.fullmatch(f"{method} {requests[-1].path}"):
            raise errors.bad_request(f"{method} {path} is not allowed in a batch")
    results = []
    for response in await asyncio.gather(*map(handle, requests)):
        assert isinstance(response, web.Response), "requests in a batch cannot be streamed"
        retry = response.headers.get("Retry-After")
        results.append((response.status, {"Retry-After": retry} if retry else {}, response.body))
    return respond(msgpack.packb(results), media=BATCH_TYPE)


def _read(data: bytes) -> tuple[tuple[str, str, str, bytes], ...]:
    try:
        found = msgpack.unpackb(data, use_list=False, max_array_len=MAX_REQUESTS, max_map_len=0)
        if isinstance(found, tuple) and all(
            tuple(map(type, each)) == (str, str, str, bytes) for each in found
        ):
            return found
    except ValueError, TypeError:
        pass
    raise errors.bad_request(
        f"a batch must be a list of at most {MAX_REQUESTS} [method, path, content type, body] items"
    )
