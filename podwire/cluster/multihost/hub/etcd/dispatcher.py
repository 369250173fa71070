"""Decides which calls the hub serves, and forwards the others to etcd unchanged."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.cluster.multihost.hub.etcd.connection import MAX_REQUEST_BYTES
from podwire.cluster.multihost.hub.etcd.reads import RANGE, TXN, Reads
from podwire.cluster.multihost.hub.etcd.watches import WATCH, Watches
from podwire.etcd.client.channel import MAX_RENEWALS
from podwire.etcd.core import grpc
from podwire.etcd.core.errors import TOO_MANY_REQUESTS, EtcdError
from podwire.etcd.core.pb import rpc_pb2 as pb

if TYPE_CHECKING:
    from podwire.cluster.multihost.hub.etcd.connection import Call
    from podwire.etcd.client.channel import Channel
    from podwire.etcd.client.transport import ClientStream

# Marks a forwarded call, which the first machine's hub then forwards too.
_FORWARDED: Final = b"podwire-forwarded"
_CREDENTIALS: Final = (b"token", b"authorization")
_METADATA: Final[tuple[bytes, ...]] = (*_CREDENTIALS, b"hasleader", b"client-api-version")


class Forwarder:
    """Handles the calls of all clients, for as long as one connection to etcd lasts."""

    def __init__(self, channel: Channel, tasks: asyncio.TaskGroup, *, has_user: bool) -> None:
        self._channel = channel
        self._has_user = has_user
        self._reads = Reads(channel, tasks)
        self._watches = Watches(channel, tasks)

    async def handle(self, call: Call) -> None:
        """Serve a call; raises EtcdError with the status that ends it."""
        first = await call.receive()
        # A client with credentials may be allowed to see other keys than the hub.
        has_credentials = any(name in call.headers for name in _CREDENTIALS)
        if first is not None and not has_credentials:
            if call.path in (RANGE, TXN):
                if (response := await self._reads.read(call.path, first)) is not None:
                    await call.send(response)
                    return
            elif call.path == WATCH:
                if _has_one_watch(call) and await self._watches.serve(call, first):
                    return
                await self._renew_token()
        await self._forward(call, first)

    async def _renew_token(self) -> None:
        """Replace an expired token, for which etcd would cancel a watch without an error status."""
        if self._has_user:
            probe = pb.RangeRequest(key=b"\0", count_only=True)
            with contextlib.suppress(EtcdError):
                await self._channel.call(RANGE, probe, pb.RangeResponse, read=True)

    async def _forward(self, call: Call, first: bytes | None) -> None:
        metadata = [(name, call.headers[name]) for name in _METADATA if name in call.headers]
        metadata.append((_FORWARDED, b"1"))
        for renewals_left in range(MAX_RENEWALS, -1, -1):
            stream = await self._channel.open_for(call.path, tuple(metadata))
            # Only a call with a single request can be repeated.
            is_repeatable = call.has_no_more
            if first is not None:
                stream.send(first, last=is_repeatable)
            sending = None
            if first is None or not is_repeatable:
                sending = asyncio.create_task(_send_requests(call, stream), name="hub.etcd.send")
            try:
                while (response := await stream.receive()) is not None:
                    is_repeatable = False
                    await call.send(grpc.frame(response))
            except EtcdError as error:
                self._channel.leave_if_leaderless(stream.connection, error)
                is_stale = bool(stream.token) and self._channel.discard_stale_token(
                    stream.token, error.message
                )
                if not (is_stale and is_repeatable and renewals_left):
                    raise
            else:
                return
            finally:
                stream.cancel()
                if sending is not None:
                    sending.cancel()


def _has_one_watch(call: Call) -> bool:
    """Whether the call is from Podwire's client, which never sends a second request."""
    return call.headers.get(b"user-agent") == b"podwire" and _FORWARDED not in call.headers


async def _send_requests(call: Call, stream: ClientStream) -> None:
    while (request := await call.receive()) is not None:
        if stream.connection.queued_bytes(stream.id) > MAX_REQUEST_BYTES:
            stream.end(EtcdError(*TOO_MANY_REQUESTS))
            return
        stream.send(request)
    stream.connection.send(stream.id, b"", last=True)
