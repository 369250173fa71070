"""Streaming and deferred calls: watch, lease keepalive, health watch and others."""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Protocol

from podwire.etcd.core.auth_check import WATCH
from podwire.etcd.core.errors import EtcdError
from podwire.etcd.core.pb import health_pb2
from podwire.etcd.core.pb import rpc_pb2 as pb
from podwire.etcd.server.auth_calls import AuthenticateCall
from podwire.etcd.server.services import decode

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.etcd.server.member import Member


class Reply(Protocol):
    """Sends the responses of a call to its client."""

    def authorize(self, path: str, request: object) -> None:
        """Raise EtcdError unless the client is permitted to send this message."""

    def send(self, payload: bytes) -> None:
        """Send one response message now."""

    def send_durable(self, payload: bytes) -> None:
        """Send one response message when all pending changes are durable."""

    def respond(self, payload: bytes) -> None:
        """Send the response of a unary call when all pending changes are durable, and end it."""

    def writable(self) -> bool:
        """Whether the client reads fast enough to send it more."""

    def finish(self, error: EtcdError | None = None) -> None:
        """End the call."""


class StreamCall(Protocol):
    """One call in progress."""

    def on_message(self, data: bytes) -> None:
        """Handle one request message."""

    def on_half_close(self) -> None:
        """The client has sent its last message."""

    def on_end(self) -> None:
        """The call has ended, for whatever reason; nothing may be sent any more."""


class WatchCall:
    """Watch.Watch."""

    def __init__(self, member: Member, reply: Reply) -> None:
        self._member = member
        self._reply = reply
        self._stream = member.hub.open(reply)

    def on_message(self, data: bytes) -> None:
        request = decode(pb.WatchRequest, data)
        assert isinstance(request, pb.WatchRequest)
        if request.HasField("create_request"):
            try:
                self._reply.authorize(WATCH, request.create_request)
            except EtcdError as error:
                # Only this watch fails, not the whole stream.
                text = f"rpc error: code = {error.code.camel} desc = {error.message}"
                self._member.hub.reject(self._stream, text)
                return
        self._member.hub.receive(self._stream, request)
        self._member.schedule_sync()

    def on_half_close(self) -> None:
        """Nothing to do: the watches continue, as in etcd."""

    def on_end(self) -> None:
        self._member.hub.close(self._stream)


class KeepAliveCall:
    """Lease.LeaseKeepAlive."""

    def __init__(self, member: Member, reply: Reply) -> None:
        self._member = member
        self._reply = reply

    def on_message(self, data: bytes) -> None:
        request = decode(pb.LeaseKeepAliveRequest, data)
        assert isinstance(request, pb.LeaseKeepAliveRequest)
        self._reply.authorize("/etcdserverpb.Lease/LeaseKeepAlive", request)
        member = self._member
        response = member.engine.lease_keep_alive(request.ID, now=member.loop.time())
        self._reply.send_durable(response.SerializeToString())

    def on_half_close(self) -> None:
        if self._member.engine.dirty:
            # Not before the last response, which waits for the flush of this loop iteration.
            self._member.loop.call_soon(self._reply.finish)
        else:
            self._reply.finish()

    def on_end(self) -> None:
        pass


class HealthWatchCall:
    """grpc.health.v1 Health.Watch: always SERVING."""

    def __init__(self, _: Member, reply: Reply) -> None:
        self._reply = reply

    def on_message(self, data: bytes) -> None:
        decode(health_pb2.HealthCheckRequest, data)
        serving = health_pb2.HealthCheckResponse.SERVING
        self._reply.send(health_pb2.HealthCheckResponse(status=serving).SerializeToString())

    def on_half_close(self) -> None:
        pass

    def on_end(self) -> None:
        pass


def _imported_on_use(module: str, table: str, path: str) -> Callable[[Member, Reply], StreamCall]:
    """Return a factory that imports the module at the first call: most servers don't need it."""

    def make(member: Member, reply: Reply) -> StreamCall:
        calls = getattr(importlib.import_module(module), table)
        call: StreamCall = calls[path](member, reply)
        return call

    return make


_LONG_CALLS = (
    "/etcdserverpb.KV/Compact",
    *(f"/etcdserverpb.Maintenance/{name}" for name in ("Snapshot", "HashKV", "Hash")),
)
_RECIPES = (
    *(f"/v3lockpb.Lock/{name}" for name in ("Lock", "Unlock")),
    *(
        f"/v3electionpb.Election/{name}"
        for name in ("Campaign", "Proclaim", "Leader", "Observe", "Resign")
    ),
)
STREAMS: dict[str, Callable[[Member, Reply], StreamCall]] = {
    "/etcdserverpb.Watch/Watch": WatchCall,
    "/etcdserverpb.Lease/LeaseKeepAlive": KeepAliveCall,
    "/grpc.health.v1.Health/Watch": HealthWatchCall,
    "/etcdserverpb.Auth/Authenticate": AuthenticateCall,
    **{
        path: _imported_on_use("podwire.etcd.server.long_calls", "LONG_CALLS", path)
        for path in _LONG_CALLS
    },
    **{
        path: _imported_on_use("podwire.etcd.server.recipe_calls", "RECIPE_CALLS", path)
        for path in _RECIPES
    },
}
