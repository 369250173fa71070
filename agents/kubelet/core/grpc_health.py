"""A gRPC probe: one request to a container's health service, without I/O.

The messages are the real kubelet's (pkg/probe/grpc/grpc.go).
"""

from __future__ import annotations

from typing import NamedTuple

from google.protobuf.message import DecodeError

from podwire.etcd.core import grpc
from podwire.etcd.core.errors import Code, EtcdError
from podwire.etcd.core.http2.connection import (
    DataReceived,
    Failed,
    HeadersReceived,
    Http2Connection,
    StreamReset,
)
from podwire.etcd.core.pb.health_pb2 import HealthCheckRequest, HealthCheckResponse

# An answer has a few bytes.
MAX_MESSAGE_BYTES = 64 * 1024


class HealthResponse(NamedTuple):
    """Whether the service is healthy, and the text of the event."""

    success: bool
    output: str


class HealthCall:
    """One call; ``response`` is set when it has ended."""

    def __init__(self, authority: str, service: str) -> None:
        self._h2 = Http2Connection(client=True)
        self._reader = grpc.MessageReader(MAX_MESSAGE_BYTES)
        self._status: HealthCheckResponse.ServingStatus.ValueType | None = None
        self.response: HealthResponse | None = None
        call = self._h2.open_stream(grpc.request_block("/grpc.health.v1.Health/Check", authority))
        check = HealthCheckRequest(service=service).SerializeToString()
        self._h2.send_data(call, grpc.frame(check), end_stream=True)

    def data_to_send(self) -> bytes:
        """The bytes to write."""
        return self._h2.data_to_send()

    def receive_data(self, data: bytes, *, now: float) -> None:
        """Process bytes from the server; empty ``data`` means that the connection has closed."""
        for event in self._h2.receive_data(data, now=now):
            if self.response is None:
                self._take(event)
        if not data and self.response is None:
            self._fail(Code.UNAVAILABLE, "connection closed")

    def _take(self, event: object) -> None:
        if isinstance(event, DataReceived):
            try:
                for message in self._reader.feed(event.data) if event.data else ():
                    self._status = HealthCheckResponse.FromString(message).status
            except DecodeError, EtcdError:
                self._fail(Code.INTERNAL, "grpc: failed to unmarshal the received message")
        elif isinstance(event, HeadersReceived):
            if (ended := grpc.parse_status(event.headers)) is not None:
                self._end(*ended)
        elif isinstance(event, StreamReset | Failed):
            self._fail(Code.UNAVAILABLE, "the server closed the stream")

    def _end(self, code: Code, message: str) -> None:
        if code is not Code.OK or self._status is None:
            self._fail(code, message)
        elif self._status == HealthCheckResponse.SERVING:
            self.response = HealthResponse(True, "service healthy")
        else:
            names = {value: name for name, value in HealthCheckResponse.ServingStatus.items()}
            name = names.get(self._status, str(self._status))
            self.response = HealthResponse(False, f'service unhealthy (responded with "{name}")')

    def _fail(self, code: Code, message: str) -> None:
        if code is Code.UNIMPLEMENTED:
            text = (
                "error: this server does not implement the grpc health protocol "
                f"(grpc.health.v1.Health): {message}"
            )
        else:
            reason = f"rpc error: code = {code.camel} desc = {message}"
            text = f"error: health rpc probe failed: {reason}"
        self.response = HealthResponse(False, text)
