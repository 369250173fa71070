"""agnhost's gRPC health service, asked by grpcio."""

from __future__ import annotations

import asyncio

import grpc
import pytest

from podwire.emulator.userland.images.agnhost.grpc_health import HealthProtocol
from podwire.etcd.core.pb.health_pb2 import HealthCheckRequest, HealthCheckResponse


async def test_grpcio_learns_the_health() -> None:
    loop = asyncio.get_running_loop()
    health = {"": True, "ill": False}
    connections: dict[asyncio.Transport, None] = {}
    server = await loop.create_server(
        lambda: HealthProtocol(health.get, loop.time, connections), "127.0.0.1", 0
    )
    port = server.sockets[0].getsockname()[1]
    async with grpc.aio.insecure_channel(f"127.0.0.1:{port}") as channel:
        check = channel.unary_unary(
            "/grpc.health.v1.Health/Check",
            request_serializer=HealthCheckRequest.SerializeToString,
            response_deserializer=HealthCheckResponse.FromString,
        )
        for service, status in (("", 1), ("ill", 2)):
            answer = await check(HealthCheckRequest(service=service), timeout=60)
            assert answer.status == status
        with pytest.raises(grpc.aio.AioRpcError) as error:
            await check(HealthCheckRequest(service="nosuch"), timeout=60)
        assert error.value.code() is grpc.StatusCode.NOT_FOUND
    server.close()
    # grpcio keeps connections for later channels.
    for transport in list(connections):
        transport.close()
    async with asyncio.timeout(60):
        while connections:
            await asyncio.sleep(0.01)
