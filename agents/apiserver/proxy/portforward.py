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

from aiohttp import WSMsgType, web

from podwire.agents.apiserver.proxy.streams import dial, serve_websocket
from podwire.emulator.kube.apimachinery.status import StatusError
from podwire.emulator.kube.streaming.channels import CLOSE, MAX_MESSAGE_BYTES, V4
from podwire.emulator.kube.streaming.port_forward import ForwardingSession, serve_spdy
from podwire.emulator.kube.streaming.upgrade import is_websocket, negotiate_websocket

if TYPE_CHECKING:
    from podwire.agents.apiserver.proxy.nodeproxy import NodeProxy
    from podwire.emulator.kube.apimachinery.pod_options import PodPortForwardOptions
    from podwire.emulator.kube.streaming.port_forward import Forward, ForwardedConnection

TUNNEL: Final = "SPDY/3.1+portforward.k8s.io"
DATA, ERROR = 0, 1


async def serve(
    nodes: NodeProxy, request: web.BaseRequest, url: str, options: PodPortForwardOptions
) -> web.StreamResponse:
    """Answer port-forward of a pod.  StatusError before the upgrade."""
    forward = functools.partial(_through_kubelet, nodes, url)
    if not is_websocket(request):
        return await serve_spdy(request, forward)
    if negotiate_websocket(request, (TUNNEL, V4)) == TUNNEL:
        return await _tunnel(request, forward)
    async with await dial(nodes, url, options.validated().for_kubelet(), V4) as kubelet:
        return await serve_websocket(request, V4, kubelet)


async def _through_kubelet(nodes: NodeProxy, url: str, connection: ForwardedConnection) -> str:
    """Forward one connection until its end; returns the kubelet's error message."""
    try:
        kubelet = await dial(nodes, url, [("port", connection.port)], V4)
    except StatusError as error:
        return str(error)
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
