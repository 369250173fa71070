"""The server's side of a connection of gRPC's health service (grpc.health.v1), without IO."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from google.protobuf.message import DecodeError

from podwire.etcd.core import grpc
from podwire.etcd.core.errors import Code, EtcdError
from podwire.etcd.core.http2 import connection as h2
from podwire.etcd.core.http2.frames import ErrorCode
from podwire.etcd.core.pb.health_pb2 import HealthCheckRequest, HealthCheckResponse

if TYPE_CHECKING:
    from collections.abc import Callable

SERVICE: Final = "/grpc.health.v1.Health/"
# Of one question, which is the name of a service.
MAX_MESSAGE_BYTES: Final = 64 * 1024


class HealthConnection:
    """Answers questions with ``is_serving(service)``, which returns None for unknown ones."""

    def __init__(self, is_serving: Callable[[str], bool | None]) -> None:
        self._is_serving = is_serving
        self._h2 = h2.Http2Connection(client=False)
        # The calls that are not complete: path, and what has come of the message.
        self._calls: dict[int, tuple[str, grpc.MessageReader]] = {}

    @property
    def failed(self) -> bool:
        """Whether the peer broke the protocol: write what is pending and close."""
        return self._h2.failed

    def data_to_send(self) -> bytes:
        """The bytes to write."""
        return self._h2.data_to_send()

    def receive_data(self, data: bytes, *, now: float) -> None:
        """Take received bytes; ``data_to_send`` then has the answers."""
        for event in self._h2.receive_data(data, now=now):
            if isinstance(event, h2.HeadersReceived):
                path = dict(event.headers).get(b":path", b"").decode("latin-1")
                reader = grpc.MessageReader(MAX_MESSAGE_BYTES)
                self._calls.setdefault(event.stream_id, (path, reader))
                if event.end_stream:
                    self._reject(event.stream_id, Code.INTERNAL, "no request message")
            elif isinstance(event, h2.DataReceived):
                self._h2.acknowledge(event.stream_id, event.flow_bytes)
                self._take(event.stream_id, event.data)
            elif isinstance(event, h2.StreamReset):
                self._calls.pop(event.stream_id, None)

    def _take(self, call: int, data: bytes) -> None:
        if call not in self._calls:
            return
        path, reader = self._calls[call]
        try:
            messages = reader.feed(data) if data else []
            if messages:
                self._respond(call, path, messages[0])
        except EtcdError as error:
            self._reject(call, error.code, error.message)
        except DecodeError:
            self._reject(call, Code.INTERNAL, "grpc: error unmarshalling request")

    def _respond(self, call: int, path: str, message: bytes) -> None:
        if path == f"{SERVICE}Watch":
            self._reject(call, Code.UNIMPLEMENTED, "unimplemented")
            return
        if path != f"{SERVICE}Check":
            service, _, method = path.strip("/").rpartition("/")
            known = f"/{service}/" == SERVICE
            text = f"unknown method {method} for service {service}"
            self._reject(call, Code.UNIMPLEMENTED, text if known else f"unknown service {service}")
            return
        serving = self._is_serving(HealthCheckRequest.FromString(message).service)
        if serving is None:
            self._reject(call, Code.NOT_FOUND, "unknown service")
            return
        kind = HealthCheckResponse.SERVING if serving else HealthCheckResponse.NOT_SERVING
        response = grpc.frame(HealthCheckResponse(status=kind).SerializeToString())
        del self._calls[call]
        self._h2.respond(call, grpc.RESPONSE_HEAD, response, grpc.OK_TRAILERS)

    def _reject(self, call: int, code: Code, message: str) -> None:
        self._calls.pop(call, None)
        self._h2.send_trailers(call, grpc.status_only(code, message))
        self._h2.reset(call, ErrorCode.NO_ERROR)
