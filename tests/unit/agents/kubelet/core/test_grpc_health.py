"""A gRPC probe, against an HTTP/2 server in memory."""

from __future__ import annotations

import pytest

from podwire.agents.kubelet.core.grpc_health import HealthCall, HealthResponse
from podwire.etcd.core import grpc
from podwire.etcd.core.errors import Code
from podwire.etcd.core.http2.connection import DataReceived, Http2Connection
from podwire.etcd.core.http2.frames import ErrorCode
from podwire.etcd.core.pb.health_pb2 import HealthCheckRequest, HealthCheckResponse

STREAM = 1
HEALTHY = HealthResponse(success=True, output="service healthy")


class Probe:
    """A call, and a server that has received its request."""

    def __init__(self) -> None:
        self.call = HealthCall("10.2.0.2:9000", "shop")
        self.server = Http2Connection(client=False)
        self.request = self.server.receive_data(self.call.data_to_send(), now=0)

    def deliver(self) -> HealthResponse | None:
        self.call.receive_data(self.server.data_to_send(), now=0)
        return self.call.response

    def respond(self, body: bytes, trailers: bytes = grpc.OK_TRAILERS) -> HealthResponse | None:
        self.server.respond(STREAM, grpc.RESPONSE_HEAD, body, trailers)
        return self.deliver()


def body_with(status: int) -> bytes:
    return grpc.frame(HealthCheckResponse(status=status).SerializeToString())


def failure(code: str, description: str) -> HealthResponse:
    output = f"error: health rpc probe failed: rpc error: code = {code} desc = {description}"
    return HealthResponse(success=False, output=output)


def test_the_request_names_the_service_and_ends_its_stream() -> None:
    [data] = [event for event in Probe().request if isinstance(event, DataReceived)]
    assert data.data == grpc.frame(HealthCheckRequest(service="shop").SerializeToString())
    assert data.end_stream


def test_the_result_comes_with_the_trailers_and_then_stays() -> None:
    probe = Probe()
    probe.server.send_headers(STREAM, grpc.RESPONSE_HEAD)
    probe.server.send_data(STREAM, body_with(HealthCheckResponse.SERVING))
    assert probe.deliver() is None
    probe.server.send_trailers(STREAM, grpc.OK_TRAILERS)
    assert probe.deliver() == HEALTHY
    probe.call.receive_data(b"", now=0)
    assert probe.call.response == HEALTHY


@pytest.mark.parametrize(("status", "name"), [(0, "UNKNOWN"), (2, "NOT_SERVING"), (9, "9")])
def test_any_status_but_serving_is_unhealthy(status: int, name: str) -> None:
    output = f'service unhealthy (responded with "{name}")'
    assert Probe().respond(body_with(status)) == HealthResponse(success=False, output=output)


def test_an_error_status_counts_more_than_the_body() -> None:
    trailers = grpc.status_trailers(Code.NOT_FOUND, "unknown service")
    response = Probe().respond(body_with(HealthCheckResponse.SERVING), trailers)
    assert response == failure("NotFound", "unknown service")


def test_a_server_without_the_health_service_has_a_message_of_upstream() -> None:
    probe = Probe()
    probe.server.send_trailers(STREAM, grpc.status_only(Code.UNIMPLEMENTED, "what"))
    output = (
        "error: this server does not implement the grpc health protocol "
        "(grpc.health.v1.Health): what"
    )
    assert probe.deliver() == HealthResponse(success=False, output=output)


def test_a_malformed_or_missing_body_fails() -> None:
    expected = failure("Internal", "grpc: failed to unmarshal the received message")
    assert Probe().respond(grpc.frame(b"\xff")) == expected
    probe = Probe()
    probe.server.send_trailers(STREAM, grpc.status_only(Code.OK, ""))
    assert probe.deliver().output.startswith("error: health rpc probe failed: ")


def test_a_closed_stream_or_connection_is_unavailable() -> None:
    probe = Probe()
    probe.server.reset(STREAM, ErrorCode.CANCEL)
    assert probe.deliver() == failure("Unavailable", "the server closed the stream")
    call = Probe().call
    call.receive_data(b"", now=0)
    assert call.response == failure("Unavailable", "connection closed")
