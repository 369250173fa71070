"""Translates port-forward from kubectl's SPDY, plain or tunneled, to the kubelet's WebSockets.

Each forwarded connection gets a dedicated WebSocket to the kubelet.  Clients of the older
v4.channel.k8s.io protocol (the Python client) use the kubelet's protocol directly.

Source: k8s.io/kubelet/pkg/cri/streaming/portforward, k8s.io/apiserver/pkg/util/proxy.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
from typing import TYPE_CHECKING, Final

import aiohttp
from aiohttp import WSMsgType, web

from podwire.agents.apiserver.proxy.streams import serve_websocket
from podwire.emulator.kube.apimachinery.status import bad_request, internal
from podwire.emulator.kube.streaming.port_forward import ForwardingSession, serve_spdy

if TYPE_CHECKING:
    from podwire.agents.apiserver.protocol.call import Call
    from podwire.agents.apiserver.proxy.nodeproxy import NodeProxy
    from podwire.emulator.kube.streaming.port_forward import Forward, ForwardedConnection

TUNNEL: Final = "SPDY/3.1+portforward.k8s.io"
CHANNELS: Final = "v4.channel.k8s.io"
DATA, ERROR, CLOSE = 0, 1, 255
MAX_MESSAGE_BYTES: Final = 1024 * 1024


async def serve(nodes: NodeProxy, call: Call, kubelet: str) -> web.StreamResponse:
    """Answer port-forward of a pod.  StatusError before the upgrade."""
    request = call.request.connection
    upgrade = request.headers.get("Upgrade", "").lower()
    if "upgrade" not in request.headers.get("Connection", "").lower() or not upgrade:
        raise bad_request("Upgrade request required")
    url = f"{kubelet}/portForward/{call.namespace}/{call.name}"
    forward = functools.partial(_through_kubelet, nodes, url)
    if upgrade == "websocket":
        offered = [
            word.strip() for word in request.headers.get("Sec-WebSocket-Protocol", "").split(",")
        ]
        if TUNNEL in offered:
            return await _tunnel(request, forward)
        # Who names no protocol speaks the oldest, which has the same messages.
        if CHANNELS in offered or offered == [""]:
            return await _channels(nodes, call, url)
        raise bad_request(
            f"unable to negotiate protocol: client supports {offered}, server supports "
            f"{[TUNNEL, CHANNELS]}"
        )
    if upgrade == "spdy/3.1":
        return await serve_spdy(request, forward)
    raise bad_request(f"unable to upgrade: {upgrade} is not served")


async def _through_kubelet(nodes: NodeProxy, url: str, connection: ForwardedConnection) -> str:
    """Forward one connection until its end; returns the kubelet's error message."""
    try:
        kubelet = await nodes.session.ws_connect(
            url,
            params={"port": connection.port},
            protocols=(CHANNELS,),
            max_msg_size=MAX_MESSAGE_BYTES,
        )
    except (aiohttp.ClientError, OSError, TimeoutError) as error:
        return f"error dialing backend: {str(error) or type(error).__name__}"
    failure = b""

    async def upward() -> None:
        with contextlib.suppress(ConnectionError):
            while data := await connection.receive():
                await kubelet.send_bytes(bytes([DATA]) + data)
            await kubelet.send_bytes(bytes([CLOSE, DATA]))

    async with kubelet, asyncio.TaskGroup() as group:
        up = group.create_task(upward(), name="forward.up")
        greeted: set[int] = set()
        async for message in kubelet:
            if message.type is not WSMsgType.BINARY or not message.data:
                continue
            channel, data = message.data[0], message.data[1:]
            if channel not in greeted:
                # The first message of a channel repeats the port.
                greeted.add(channel)
            elif channel == DATA:
                await connection.send(data)
            elif channel == ERROR:
                failure += data
        up.cancel()
    return failure.decode("utf-8", "replace")


async def _tunnel(request: web.BaseRequest, forward: Forward) -> web.StreamResponse:
    """SPDY frames in the binary messages of a WebSocket."""
    client = web.WebSocketResponse(protocols=(TUNNEL,), max_msg_size=MAX_MESSAGE_BYTES)
    await client.prepare(request)

    async def receive() -> bytes:
        async for message in client:
            if message.type is WSMsgType.BINARY and message.data:
                return bytes(message.data)
        return b""

    await ForwardingSession(forward, client.send_bytes).run(receive)
    await client.close()
    return client


async def _channels(nodes: NodeProxy, call: Call, url: str) -> web.StreamResponse:
    """Forward messages unchanged: client and kubelet use the same protocol."""
    params = [("port", value) for value in call.request.connection.query.getall("ports", [])]
    try:
        kubelet = await nodes.session.ws_connect(
            url, params=params, protocols=(CHANNELS,), max_msg_size=MAX_MESSAGE_BYTES
        )
    except (aiohttp.ClientError, OSError, TimeoutError) as error:
        raise internal(f"error dialing backend: {str(error) or type(error).__name__}") from None
    return await serve_websocket(call, CHANNELS, kubelet)
