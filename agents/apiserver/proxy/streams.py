"""exec and attach: from kubectl's WebSocket or SPDY to the kubelet's WebSocket."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

import aiohttp
from aiohttp import WSMsgType, web

from podwire.agents.apiserver.proxy.nodeproxy import cause_of, kubelet_error
from podwire.emulator.kube.apimachinery.objects import dump_json
from podwire.emulator.kube.apimachinery.status import internal
from podwire.emulator.kube.streaming.channels import (
    ERROR,
    MAX_MESSAGE_BYTES,
    SPDY_PROTOCOLS,
    V1,
    V4,
    V5,
    WEBSOCKET_PROTOCOLS,
    result_message,
)
from podwire.emulator.kube.streaming.remote_command import SpdyChannels, expected_channels
from podwire.emulator.kube.streaming.upgrade import (
    is_websocket,
    negotiate,
    negotiate_websocket,
    upgraded,
)

if TYPE_CHECKING:
    from podwire.agents.apiserver.proxy.nodeproxy import NodeProxy
    from podwire.emulator.kube.apimachinery.pod_options import Parameters, PodAttachOptions

# kubectl before 1.34 reads messages while it still makes its streams, and discards what comes for
# one that it has not made yet.  No container runtime starts a command faster than this.
FIRST_OUTPUT_AFTER_S: Final = 0.02
# A client that answers no ping gets the output all the same.
PONG_TIMEOUT_S: Final = 1.0


async def serve(
    nodes: NodeProxy, request: web.BaseRequest, url: str, options: PodAttachOptions
) -> web.StreamResponse:
    """Answer exec or attach of a pod.  StatusError before the upgrade, a Status channel after."""
    over_websocket, parameters = is_websocket(request), options.validated().for_kubelet()
    if over_websocket:
        # The kubelet speaks the client's protocol, but for the oldest.
        protocol = negotiate_websocket(request, WEBSOCKET_PROTOCOLS)
        async with await dial(
            nodes, url, parameters, V4 if protocol == V1 else protocol
        ) as kubelet:
            return await serve_websocket(request, protocol, kubelet)
    protocol = negotiate(request, SPDY_PROTOCOLS)
    async with (
        await dial(nodes, url, parameters, V5) as kubelet,
        upgraded(request, protocol) as spdy,
    ):
        client = SpdyChannels(spdy, protocol)
        if await client.accept(expected_channels(protocol, options)):
            await _bridge(client, kubelet)
    raise AssertionError("the connection is no longer HTTP")


async def dial(
    nodes: NodeProxy, url: str, parameters: Parameters, protocol: str
) -> aiohttp.ClientWebSocketResponse:
    """Open a WebSocket to a kubelet; raises StatusError."""
    try:
        return await nodes.session.ws_connect(
            url, params=parameters, protocols=(protocol,), max_msg_size=MAX_MESSAGE_BYTES
        )
    except (aiohttp.ClientError, OSError) as error:
        if isinstance(error, aiohttp.WSServerHandshakeError) and error.status >= 400:
            raise kubelet_error(error.status, f"error dialing backend: {error.message}") from None
        raise internal(f"error dialing backend: {cause_of(error)}") from None


async def serve_websocket(
    request: web.BaseRequest, protocol: str, kubelet: aiohttp.ClientWebSocketResponse
) -> web.StreamResponse:
    """Accept the client's WebSocket, and forward messages until either side has disconnected."""
    # Without autoping, the client's first pong shows that it reads.
    client = web.WebSocketResponse(
        protocols=(protocol,), max_msg_size=MAX_MESSAGE_BYTES, autoping=False
    )
    await client.prepare(request)
    reads = asyncio.Event()
    async with asyncio.TaskGroup() as group:
        up = group.create_task(_to_kubelet(client, kubelet, reads), name="stream.up")
        await _until_ready(client, reads)
        await _to_client(kubelet, client, protocol)
        up.cancel()
    await client.close()
    return client


async def _until_ready(client: web.WebSocketResponse, reads: asyncio.Event) -> None:
    """Wait until the client has had the time to make its streams."""
    with contextlib.suppress(ConnectionError, TimeoutError):
        await client.ping()
        async with asyncio.timeout(PONG_TIMEOUT_S):
            await reads.wait()
    await asyncio.sleep(FIRST_OUTPUT_AFTER_S)


async def _to_kubelet(
    client: web.WebSocketResponse, kubelet: aiohttp.ClientWebSocketResponse, reads: asyncio.Event
) -> None:
    try:
        async for message in client:
            reads.set()
            if message.type is WSMsgType.PING:
                await client.pong(message.data)
            elif message.type is WSMsgType.BINARY:
                await kubelet.send_bytes(message.data)
            elif message.type is WSMsgType.TEXT:
                await kubelet.send_bytes(message.data.encode())
    except ConnectionError:
        pass
    reads.set()
    await kubelet.close()


async def _to_client(
    kubelet: aiohttp.ClientWebSocketResponse, client: web.WebSocketResponse, protocol: str
) -> None:
    with contextlib.suppress(ConnectionError):
        async for message in kubelet:
            if message.type is not WSMsgType.BINARY or client.closed:
                continue
            data = message.data
            if protocol == V1 and data[:1] == bytes([ERROR]):
                data = data[:1] + result_message(data[1:], V1)
            await client.send_bytes(data)


async def _bridge(client: SpdyChannels, kubelet: aiohttp.ClientWebSocketResponse) -> None:
    """Forward messages in both directions until the command ends or either side disconnects."""

    async def upward() -> None:
        with contextlib.suppress(ConnectionError):
            while (item := await client.receive()) is not None:
                channel, data = item
                await kubelet.send_bytes(bytes([channel]) + data)
        await kubelet.close()

    status = dump_json({"metadata": {}, "status": "Success"})
    async with asyncio.TaskGroup() as group:
        up = group.create_task(upward(), name="stream.up")
        with contextlib.suppress(ConnectionError):
            async for message in kubelet:
                if message.type is not WSMsgType.BINARY or not message.data:
                    continue
                channel, data = message.data[0], message.data[1:]
                if channel == ERROR:
                    status = data
                    break
                await client.send(channel, data)
        up.cancel()
    await client.finish(status)
