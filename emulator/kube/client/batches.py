"""A kubelet's client that batches its writes about pods while the API server is busy.

A separate request costs both sides as much as its write, and a process that wakes for each response
runs with cold caches.  So writes that arrive while a request is in flight are sent with the next
one (``apiserver/handlers/batches.py``).  Heartbeats bypass this queue.
"""

from __future__ import annotations

import asyncio
import re
from collections import deque
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import msgpack

from podwire.emulator.kube.client.errors import ApiUnreachableError
from podwire.emulator.kube.client.rest import RawResponse, RestClient

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.kube.client.config import KubeConfig

BATCH_PATH: Final = "/batch"
BATCH_TYPE: Final = "application/vnd.podwire.requests+msgpack"
# Method and path of what may be in a batch.  None of these has an answer that lasts.
BATCHED: Final = re.compile(
    r"PATCH /api/v1/namespaces/[^/]+/pods/[^/]+/status"
    r"|DELETE /api/v1/namespaces/[^/]+/pods/[^/]+"
    r"|POST /api/v1/namespaces/[^/]+/serviceaccounts/[^/]+/token"
)
# Requests of a batch, which take the server some 20 ms; one with a larger body goes alone.
MAX_REQUESTS: Final = 32
MAX_BODY_BYTES: Final = 32 * 1024
# A server that takes longer to answer is busy: the next request waits so many times as long for
# others to join it.
BUSY_S: Final = 0.02
REST_FACTOR: Final = 4.0
MAX_REST_S: Final = 0.5


class _Write(NamedTuple):
    method: str
    path: str
    headers: Mapping[str, str]
    data: bytes
    response: asyncio.Future[RawResponse]


class BatchingClient(RestClient):
    """The same verbs, answers and errors; servers that know no batches get single requests."""

    def __init__(self, config: KubeConfig, **options: Any) -> None:
        """See ``RestClient``."""
        super().__init__(config, **options)
        # Each belongs to a pod's worker that waits for it, so there are no more than of those.
        self._writes: deque[_Write] = deque()
        self._sending: asyncio.Task[None] | None = None
        self._has_batches = not config.is_upstream

    async def close(self) -> None:
        """See ``RestClient``."""
        if self._sending is not None:
            self._sending.cancel()
        await super().close()

    async def _exchange(
        self,
        method: str,
        path: str,
        params: Mapping[str, str] | None,
        data: bytes | None,
        headers: Mapping[str, str] | None,
    ) -> RawResponse:
        if (
            params
            or not (data and headers and self._has_batches)
            or len(data) > MAX_BODY_BYTES
            or not BATCHED.fullmatch(f"{method} {path}")
        ):
            return await super()._exchange(method, path, params, data, headers)
        loop = asyncio.get_running_loop()
        write = _Write(method, path, headers, data, loop.create_future())
        self._writes.append(write)
        if self._sending is None:
            self._sending = loop.create_task(self._send_all(), name="client.batches")
        return await write.response

    async def _send_all(self) -> None:
        now = asyncio.get_running_loop().time
        writes: list[_Write] = []
        try:
            while self._writes:
                taken = [
                    self._writes.popleft() for _ in range(min(len(self._writes), MAX_REQUESTS))
                ]
                # A cancelled write must not be sent later, where it could overtake newer ones.
                writes = [write for write in taken if not write.response.done()]
                began_s = now()
                await self._send_batch(writes)
                if (took_s := now() - began_s) > BUSY_S and len(self._writes) < MAX_REQUESTS:
                    await asyncio.sleep(min(REST_FACTOR * took_s, MAX_REST_S))
        finally:
            self._sending = None
            for write in (*writes, *self._writes):
                write.response.cancel()
            self._writes.clear()

    async def _send_batch(self, writes: Sequence[_Write]) -> None:
        """Give each its answer, or the error of the request."""
        try:
            answers = await self._together(writes) if len(writes) > 1 else None
            for number, (method, path, headers, data, waiting) in enumerate(writes):
                if answers is None:
                    response = await super()._exchange(method, path, None, data, headers)
                else:
                    response = answers[number]
                if not waiting.done():
                    waiting.set_result(response)
        except Exception as error:  # it is raised where the writes are waited for
            for write in writes:
                if not write.response.done():
                    write.response.set_exception(error)

    async def _together(self, writes: Sequence[_Write]) -> list[RawResponse] | None:
        """The answers; None if the server has rejected the batch as a whole, and done nothing."""
        if not self._has_batches:
            return None
        body = msgpack.packb(
            [(w.method, w.path, w.headers["Content-Type"], w.data) for w in writes]
        )
        whole = await super()._exchange(
            "POST", BATCH_PATH, None, body, {"Content-Type": BATCH_TYPE}
        )
        if whole.status != 200:
            self._has_batches = whole.status not in (403, 404)
            return None
        try:
            pairs = zip(writes, msgpack.unpackb(whole.body), strict=True)
            return [RawResponse(*response) for _, response in pairs]
        except (ValueError, TypeError) as error:
            text = f"API server {self.config.server}: invalid batch response: {error}"
            raise ApiUnreachableError(text, sent=True) from None
