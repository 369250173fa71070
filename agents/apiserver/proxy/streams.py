"""exec and attach: from kubectl's WebSocket or SPDY to the kubelet's WebSocket."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

import aiohttp
from aiohttp import WSMsgType, web

from podwire.emulator.kube.apimachinery.objects import dump_json
from podwire.emulator.kube.apimachinery.status import StatusError, bad_request, internal
from podwire.emulator.kube.streaming.channels import (
    ERROR,
    SPDY_PROTOCOLS,
    V1,
    V4,
    V5,
    WEBSOCKET_PROTOCOLS,
    result_message,
)
from podwire.emulator.kube.streaming.remote_command import SpdyChannels, expected_channels
from podwire.emulator.kube.streaming.upgrade import negotiate, upgraded

if TYPE_CHECKING:
    from podwire.agents.apiserver.protocol.call import Call
    from podwire.agents.apiserver.proxy.nodeproxy import NodeProxy, Target
    from podwire.emulator.kube.apimachinery.objects import Object

# One message of a remote command; clients write at most 32 KiB at a time.
MAX_MESSAGE_BYTES: Final = 1024 * 1024
# kubectl before 1.34 reads messages while it still makes its streams, and discards what comes for
# one that it has not made yet.  No container runtime starts a command faster than this.
FIRST_OUTPUT_AFTER_S: Final = 0.02
# A client that answers no ping gets the output all the same.
PONG_TIMEOUT_S: Final = 1.0


async def serve(nodes: NodeProxy, call: Call, pod: Object) -> web.StreamResponse:
    """Answer exec or attach of a pod.  StatusError before the upgrade, a Status channel after."""
    request = call.request.connection
    target = nodes.target(call, pod)
    connection = request.headers.get("Connection", "").lower()
    upgrade = request.headers.get("Upgrade", "").lower()
    if "upgrade" not in connection or not upgrade:
        raise bad_request("Upgrade request required")
    if call.subresource == "exec" and not call.request.connection.query.getall("command", []):
        raise bad_request("you must specify at least 1 command for the container")
    if upgrade == "websocket":
        return await _websocket(nodes, call, target)
    if upgrade == "spdy/3.1":
        return await _spdy(nodes, call, target)
    raise bad_request(f"unable to upgrade: {upgrade} is not served")


async def _dial(
    nodes: NodeProxy, call: Call, target: Target, protocol: str
) -> aiohttp.ClientWebSocketResponse:
    query = [(k, v) for k, v in call.request.connection.query.items() if k != "container"]
    try:
        return await nodes.session.ws_connect(
            target.url(call.subresource),
            params=query,
            protocols=(protocol,),
            max_msg_size=MAX_MESSAGE_BYTES,
        )
    except aiohttp.WSServerHandshakeError as error:
        code = error.status if error.status in (400, 403, 404) else 500
        raise StatusError(
            code, "BadRequest" if code == 400 else "InternalError",
            f"error dialing backend: {error.message}",
        ) from None  # fmt: skip
    except (aiohttp.ClientError, OSError, TimeoutError) as error:
        raise internal(f"error dialing backend: {str(error) or type(error).__name__}") from None


async def _websocket(nodes: NodeProxy, call: Call, target: Target) -> web.StreamResponse:
    """Forward messages unchanged: the kubelet speaks the client's protocol, but for the oldest."""
    offered = [
        p.strip()
        for p in call.request.headers.get("Sec-WebSocket-Protocol", "").split(",")
        if p.strip()
    ]
    protocol = next((p for p in WEBSOCKET_PROTOCOLS if p in offered), None)
    if protocol is None:
        raise bad_request(
            f"unable to negotiate protocol: client supports {offered}, server supports "
            f"{list(WEBSOCKET_PROTOCOLS)}"
        )
    spoken = V4 if protocol == V1 else protocol
    kubelet = await _dial(nodes, call, target, spoken)
    return await serve_websocket(call, protocol, kubelet, has_status=protocol != V1)


async def serve_websocket(
    call: Call, protocol: str, kubelet: aiohttp.ClientWebSocketResponse, *, has_status: bool = True
) -> web.StreamResponse:
    """Accept the client's WebSocket, relay messages in both directions, and close ``kubelet``."""
    try:
        client = web.WebSocketResponse(
            protocols=(protocol,), max_msg_size=MAX_MESSAGE_BYTES, autoping=False
        )
        await client.prepare(call.request.connection)
        await relay(client, kubelet, has_status=has_status)
        return client
    finally:
        await kubelet.close()


async def relay(
    client: web.WebSocketResponse,
    kubelet: aiohttp.ClientWebSocketResponse,
    *,
    has_status: bool = True,
) -> None:
    """Forward messages in both directions until either side has disconnected.

    ``client`` was made with ``autoping=False``: its first pong says that it reads.
    """
    reads = asyncio.Event()
    async with asyncio.TaskGroup() as group:
        up = group.create_task(_to_kubelet(client, kubelet, reads), name="stream.up")
        await _until_ready(client, reads)
        await _to_client(kubelet, client, has_status=has_status)
        up.cancel()
    await client.close()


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
    kubelet: aiohttp.ClientWebSocketResponse, client: web.WebSocketResponse, *, has_status: bool
) -> None:
    with contextlib.suppress(ConnectionError):
        async for message in kubelet:
            if message.type is not WSMsgType.BINARY or client.closed:
                continue
            data = message.data
            if not has_status and data[:1] == bytes([ERROR]):
                data = data[:1] + result_message(data[1:], V1)
            await client.send_bytes(data)


async def _spdy(nodes: NodeProxy, call: Call, target: Target) -> web.StreamResponse:
    request = call.request.connection
    protocol = negotiate(request, SPDY_PROTOCOLS)
    options = {
        name: call.request.connection.query.get(name) in ("true", "1")
        for name in ("stdin", "stdout", "stderr", "tty")
    }
    async with (
        await _dial(nodes, call, target, V5) as kubelet,
        upgraded(request, protocol) as connection,
    ):
        client = SpdyChannels(connection, protocol)
        if await client.accept(expected_channels(protocol, **options)):
            await _bridge(client, kubelet)
    raise AssertionError("the connection is no longer HTTP")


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
