"""The JSON API: every method of every service under /v3/, like grpc-gateway.

A unary call returns one JSON object.  A streaming call reads consecutive JSON objects from the body
and returns a line ``{"result":…}`` per message.  Source: etcd api/etcdserverpb/gw, grpc-gateway
v1.16 runtime/{handler,errors}.go.
"""

from __future__ import annotations

import asyncio
from collections import deque
from http import HTTPStatus
from typing import TYPE_CHECKING, Final, NamedTuple

from aiohttp import web

from podwire.etcd.core.encoding import gojson, jsonpb
from podwire.etcd.core.encoding.gojson import GoJsonError
from podwire.etcd.core.errors import TOO_MANY_REQUESTS, Code, EtcdError
from podwire.etcd.core.pb import (
    CLIENT_STREAMS,
    MESSAGES,
    SERVER_STREAMS,
    methods_of,
    rpc_pb2,
    v3election_pb2,
    v3lock_pb2,
)
from podwire.etcd.server.auth import Credentials
from podwire.etcd.server.services import unknown_method
from podwire.etcd.server.streams import STREAMS

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from podwire.etcd.server.auth import AuthService
    from podwire.etcd.server.member import Member
    from podwire.etcd.server.services import Services
    from podwire.etcd.server.streams import StreamCall

# Limit of a body, which is base64 in JSON, as a multiple of the largest gRPC message.
BODY_BYTES_PER_MESSAGE_BYTE = 8
# JSON values scanned for one message of a stream.  An incomplete message is scanned again from its
# start with every chunk that arrives.
MAX_SCANNED_VALUES = 5 * gojson.MAX_VALUES
# Bytes queued for a slow client before its watchers stop getting new events.
MAX_BACKLOG_BYTES = 1024 * 1024

_KV, _LEASE = "/etcdserverpb.KV/", "/etcdserverpb.Lease/"
_CLUSTER, _MAINTENANCE = "/etcdserverpb.Cluster/", "/etcdserverpb.Maintenance/"
_AUTH, _LOCK, _ELECTION = "/etcdserverpb.Auth/", "/v3lockpb.Lock/", "/v3electionpb.Election/"
ROUTES: Final = {
    "/v3/kv/range": _KV + "Range",
    "/v3/kv/put": _KV + "Put",
    "/v3/kv/deleterange": _KV + "DeleteRange",
    "/v3/kv/txn": _KV + "Txn",
    "/v3/kv/compaction": _KV + "Compact",
    "/v3/watch": "/etcdserverpb.Watch/Watch",
    "/v3/lease/grant": _LEASE + "LeaseGrant",
    "/v3/lease/revoke": _LEASE + "LeaseRevoke",
    "/v3/kv/lease/revoke": _LEASE + "LeaseRevoke",
    "/v3/lease/keepalive": _LEASE + "LeaseKeepAlive",
    "/v3/lease/timetolive": _LEASE + "LeaseTimeToLive",
    "/v3/kv/lease/timetolive": _LEASE + "LeaseTimeToLive",
    "/v3/lease/leases": _LEASE + "LeaseLeases",
    "/v3/kv/lease/leases": _LEASE + "LeaseLeases",
    "/v3/cluster/member/add": _CLUSTER + "MemberAdd",
    "/v3/cluster/member/remove": _CLUSTER + "MemberRemove",
    "/v3/cluster/member/update": _CLUSTER + "MemberUpdate",
    "/v3/cluster/member/list": _CLUSTER + "MemberList",
    "/v3/cluster/member/promote": _CLUSTER + "MemberPromote",
    "/v3/maintenance/alarm": _MAINTENANCE + "Alarm",
    "/v3/maintenance/status": _MAINTENANCE + "Status",
    "/v3/maintenance/defragment": _MAINTENANCE + "Defragment",
    "/v3/maintenance/hash": _MAINTENANCE + "Hash",
    "/v3/maintenance/snapshot": _MAINTENANCE + "Snapshot",
    "/v3/maintenance/transfer-leadership": _MAINTENANCE + "MoveLeader",
    "/v3/maintenance/downgrade": _MAINTENANCE + "Downgrade",
    "/v3/auth/enable": _AUTH + "AuthEnable",
    "/v3/auth/disable": _AUTH + "AuthDisable",
    "/v3/auth/status": _AUTH + "AuthStatus",
    "/v3/auth/authenticate": _AUTH + "Authenticate",
    "/v3/auth/user/add": _AUTH + "UserAdd",
    "/v3/auth/user/get": _AUTH + "UserGet",
    "/v3/auth/user/list": _AUTH + "UserList",
    "/v3/auth/user/delete": _AUTH + "UserDelete",
    "/v3/auth/user/changepw": _AUTH + "UserChangePassword",
    "/v3/auth/user/grant": _AUTH + "UserGrantRole",
    "/v3/auth/user/revoke": _AUTH + "UserRevokeRole",
    "/v3/auth/role/add": _AUTH + "RoleAdd",
    "/v3/auth/role/get": _AUTH + "RoleGet",
    "/v3/auth/role/list": _AUTH + "RoleList",
    "/v3/auth/role/delete": _AUTH + "RoleDelete",
    "/v3/auth/role/grant": _AUTH + "RoleGrantPermission",
    "/v3/auth/role/revoke": _AUTH + "RoleRevokePermission",
    "/v3/lock/lock": _LOCK + "Lock",
    "/v3/lock/unlock": _LOCK + "Unlock",
    "/v3/election/campaign": _ELECTION + "Campaign",
    "/v3/election/proclaim": _ELECTION + "Proclaim",
    "/v3/election/leader": _ELECTION + "Leader",
    "/v3/election/observe": _ELECTION + "Observe",
    "/v3/election/resign": _ELECTION + "Resign",
}
# runtime/errors.go HTTPStatusFromCode.
HTTP_STATUS: Final = {
    Code.OK: HTTPStatus.OK,
    Code.CANCELLED: HTTPStatus.REQUEST_TIMEOUT,
    Code.INVALID_ARGUMENT: HTTPStatus.BAD_REQUEST,
    Code.DEADLINE_EXCEEDED: HTTPStatus.GATEWAY_TIMEOUT,
    Code.NOT_FOUND: HTTPStatus.NOT_FOUND,
    Code.ALREADY_EXISTS: HTTPStatus.CONFLICT,
    Code.PERMISSION_DENIED: HTTPStatus.FORBIDDEN,
    Code.UNAUTHENTICATED: HTTPStatus.UNAUTHORIZED,
    Code.RESOURCE_EXHAUSTED: HTTPStatus.TOO_MANY_REQUESTS,
    Code.FAILED_PRECONDITION: HTTPStatus.BAD_REQUEST,
    Code.ABORTED: HTTPStatus.CONFLICT,
    Code.OUT_OF_RANGE: HTTPStatus.BAD_REQUEST,
    Code.UNIMPLEMENTED: HTTPStatus.NOT_IMPLEMENTED,
    Code.UNAVAILABLE: HTTPStatus.SERVICE_UNAVAILABLE,
}
_METADATA: Final = {"Grpc-Metadata-Content-Type": "application/grpc"}


def _credentials_of(request: web.BaseRequest) -> Credentials:
    """The JSON API accepts only tokens: a client certificate may be a proxy's."""
    token = request.headers.get("Grpc-Metadata-Token") or request.headers.get("Authorization")
    return Credentials(token)


class _Method(NamedTuple):
    """A method as declared in the .proto files."""

    request: type[Message]
    response: type[Message]
    client_streams: bool
    server_streams: bool


METHODS: Final[dict[str, _Method]] = {
    path: _Method(
        MESSAGES[method.input_type.full_name],
        MESSAGES[method.output_type.full_name],
        path in CLIENT_STREAMS,
        path in SERVER_STREAMS,
    )
    for path, method in methods_of(rpc_pb2, v3lock_pb2, v3election_pb2).items()
}


class _Call:
    """A call from the JSON API: a stream's ``Reply`` and a member's ``Caller``."""

    def __init__(self, member: Member, auth: AuthService, credentials: Credentials) -> None:
        self._member = member
        self._auth = auth
        self._credentials_of = credentials
        self._messages: deque[bytes] = deque()
        self._backlog = 0
        self._wake = asyncio.Event()
        self._over = False
        self._error: EtcdError | None = None

    # streams.Reply

    def authorize(self, path: str, request: object) -> None:
        self._auth.authorize(path, request, self._credentials_of)

    def send(self, payload: bytes) -> None:
        if not self._over:
            self._messages.append(payload)
            self._backlog += len(payload)
            self._wake.set()

    def send_durable(self, payload: bytes) -> None:
        self._member.respond(self, 0, payload, final=False)

    def respond(self, payload: bytes) -> None:
        self._member.respond(self, 0, payload)

    def writable(self) -> bool:
        return self._backlog < MAX_BACKLOG_BYTES

    def finish(self, error: EtcdError | None = None) -> None:
        if not self._over:
            self._over, self._error = True, error
            self._wake.set()

    # member.Caller

    def send_response(self, call_id: int, payload: bytes, final: bool) -> None:
        self.send(payload)
        if final:
            self.finish()

    def send_error(self, call_id: int, error: EtcdError) -> None:
        self.finish(error)

    def flush(self) -> None:
        """Nothing to do: ``send`` and ``finish`` wake the reader."""

    async def next(self) -> bytes | None:
        """Return the next message, None at the end; EtcdError when the call ends with one."""
        while not self._messages:
            if self._over:
                if self._error is not None:
                    raise self._error
                return None
            self._wake.clear()
            await self._wake.wait()
        payload = self._messages.popleft()
        self._backlog -= len(payload)
        if not self._messages:
            self._member.schedule_sync()
        return payload


class _Body:
    """The JSON values of a request's body."""

    def __init__(self, request: web.BaseRequest, max_message: int) -> None:
        self._content = request.content
        self._max_message = max_message
        self._data = b""
        self._ended = False

    async def next(self, method: _Method) -> Message | None:
        """Return the next message, None at the body's end; GoJsonError for an invalid one."""
        while not method.client_streams and not self._ended:
            await self._read_more()
        scanned = 0
        while True:
            scanner = gojson.Scanner(self._data)
            try:
                span = scanner.value()
                # A number may continue in the next chunk.
                if span is not None and (span[1] < len(self._data) or self._ended):
                    return self._message(method, *span)
                if span is not None and self._data[span[1] - 1] in b'}]"':
                    return self._message(method, *span)
            except gojson.UnfinishedError:
                span = 0, 0
            scanned += scanner.values
            if scanned > MAX_SCANNED_VALUES:
                raise EtcdError(*TOO_MANY_REQUESTS)
            if self._ended:
                if span is None:
                    return None
                raise GoJsonError("unexpected EOF")
            await self._read_more()

    async def _read_more(self) -> None:
        chunk = await self._content.readany()
        self._data += chunk
        self._ended = not chunk
        limit = BODY_BYTES_PER_MESSAGE_BYTE * self._max_message
        if len(self._data) > limit:
            raise EtcdError(Code.RESOURCE_EXHAUSTED, f"request body is larger than {limit} bytes")

    def _message(self, method: _Method, start: int, end: int) -> Message:
        value = gojson.tree(self._data[start:end])
        self._data = self._data[end:]
        message = method.request()
        jsonpb.fill(message, value)
        if message.ByteSize() > self._max_message:
            raise EtcdError(
                Code.RESOURCE_EXHAUSTED,
                f"grpc: received message larger than max ({message.ByteSize()} vs. "
                f"{self._max_message})",
            )
        return message


class JsonApi:
    """The paths under /v3/ of one member."""

    def __init__(self, member: Member, services: Services, cors: dict[str, str]) -> None:
        self._member = member
        self._services = services
        self._cors = cors
        self._calls: dict[_Call, None] = {}

    def end_calls(self) -> None:
        """End all calls in progress because the server stops."""
        for call in self._calls:
            call.finish(self._member.stopped_error())

    async def handle(self, request: web.BaseRequest, path: str) -> web.StreamResponse:
        """Answer a request to a path under /v3/."""
        name = ROUTES.get(path)
        if name is None:
            return web.Response(status=404, text="Not Found\n", headers=self._plain())
        if request.method != "POST":
            return web.Response(status=405, text="Method Not Allowed\n", headers=self._plain())
        method = METHODS[name]
        body = _Body(request, self._member.config.max_message_bytes)
        try:
            if method.server_streams:
                return await self._stream(name, method, body, request)
            message = await self._single_message(method, body)
            payload = await self._unary(name, message, _credentials_of(request))
        except EtcdError as error:
            return self._error_response(error)
        text = jsonpb.message_text(method.response.FromString(payload))
        return self._json(HTTPStatus.OK, text, _METADATA)

    def _plain(self) -> dict[str, str]:
        return {**self._cors, "X-Content-Type-Options": "nosniff"}

    def _json(self, status: int, text: str, extra: dict[str, str]) -> web.Response:
        return web.Response(
            status=status,
            body=text.encode(),
            headers={**self._cors, **extra, "Content-Type": "application/json"},
        )

    def _error_response(self, error: EtcdError) -> web.Response:
        text = gojson.dumps(
            {"error": error.message, "code": int(error.code), "message": error.message}
        )
        return self._json(HTTP_STATUS.get(error.code, 500), text, {})

    async def _single_message(self, method: _Method, body: _Body) -> Message:
        """Return the request of a call with a single one; an empty body is an empty message."""
        try:
            return await body.next(method) or method.request()
        except GoJsonError as error:
            raise EtcdError(Code.INVALID_ARGUMENT, str(error)) from None

    async def _unary(self, name: str, message: Message, credentials: Credentials) -> bytes:
        call = _Call(self._member, self._services.auth, credentials)
        unary = self._services.unary.get(name)
        counts = self._services.counts[name]
        counts.started += 1
        stream: StreamCall | None = None
        self._calls[call] = None
        try:
            if unary is not None:
                call.authorize(name, message)
                call.respond(unary.call(message).SerializeToString())
            else:
                stream = self._open(name, call, credentials)
                stream.on_message(message.SerializeToString())
                stream.on_half_close()
            payload = await call.next()
        except EtcdError as error:
            counts.fail(error.code)
            raise
        finally:
            del self._calls[call]
            if stream is not None:
                stream.on_end()
        assert payload is not None, "a unary call answers or fails"
        counts.ok += 1
        return payload

    def _open(self, name: str, call: _Call, credentials: Credentials) -> StreamCall:
        if self._member.stopped:
            raise self._member.stopped_error()
        opened = STREAMS.get(name)
        if opened is None:
            raise unknown_method(name)
        self._services.auth.authorize_stream(name, credentials)
        return opened(self._member, call)

    async def _stream(
        self, name: str, method: _Method, body: _Body, request: web.BaseRequest
    ) -> web.StreamResponse:
        if method.client_streams:
            try:
                first = await body.next(method)
            except GoJsonError as error:
                # Not a gRPC status, so grpc-gateway reports it as UNKNOWN.
                raise EtcdError(Code.UNKNOWN, str(error)) from None
        else:
            first = await self._single_message(method, body)
        credentials = _credentials_of(request)
        call = _Call(self._member, self._services.auth, credentials)
        counts = self._services.counts[name]
        counts.started += 1
        stream = self._open(name, call, credentials)
        self._calls[call] = None
        response = web.StreamResponse(headers={**self._cors, "Content-Type": "application/json"})
        response.enable_chunked_encoding()
        try:
            async with asyncio.TaskGroup() as group:
                feeding = group.create_task(
                    self._feed(call, stream, method, first, body), name="etcd.json_api"
                )
                await self._forward(call, method, request, response)
                feeding.cancel()
        except* ConnectionError:
            # The client has disconnected: no error can be sent.
            counts.fail(Code.CANCELLED)
        else:
            counts.ok += 1
        finally:
            del self._calls[call]
            stream.on_end()
        return response

    async def _feed(
        self,
        call: _Call,
        stream: StreamCall,
        method: _Method,
        message: Message | None,
        body: _Body,
    ) -> None:
        """Pass the body's messages to the call; an invalid one counts as the body's end."""
        try:
            while message is not None:
                stream.on_message(message.SerializeToString())
                message = await body.next(method) if method.client_streams else None
        except GoJsonError:
            pass
        except EtcdError as error:
            call.finish(error)
            return
        stream.on_half_close()

    async def _forward(
        self,
        call: _Call,
        method: _Method,
        request: web.BaseRequest,
        response: web.StreamResponse,
    ) -> None:
        text = ""
        while True:
            try:
                payload = await call.next()
            except EtcdError as error:
                status = HTTP_STATUS.get(error.code, HTTPStatus.INTERNAL_SERVER_ERROR)
                if not response.prepared:
                    response.set_status(status)
                details: dict[str, object] = {
                    "grpc_code": int(error.code),
                    "http_code": int(status),
                }
                details |= {"message": error.message, "http_status": status.phrase}
                text = gojson.dumps({"error": details})
                break
            if payload is None:
                break
            if not response.prepared:
                response.headers.update(_METADATA)
                await response.prepare(request)
            message = method.response.FromString(payload)
            line = f'{{"result":{jsonpb.message_text(message)}}}\n'
            await response.write(line.encode())
        if not response.prepared:
            await response.prepare(request)
        if text:
            await response.write(text.encode())
        await response.write_eof()
