"""kubectl port-forward: connects a client to ports inside a pod, over a WebSocket or SPDY.

On a WebSocket, the protocol is that of pkg/kubelet/cri/streaming/portforward/websocket.go:
``?port=80`` may be repeated; port *i* has channel 2i for data and 2i+1 for errors, and each channel
begins with the port as two bytes, little endian.  A frame 255 with a channel's number closes the
client's end of that channel, as in exec's v5.channel.k8s.io.  For SPDY, which the real API server
speaks, see emulator/kube/streaming/port_forward.py.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from aiohttp import WSMsgType, web

from podwire.agents.kubelet.core.texts import forward_failed
from podwire.emulator.kube.streaming.channels import CLOSE, MAX_MESSAGE_BYTES
from podwire.emulator.net.addr import is_port
from podwire.emulator.userland.shell.context import os_error_text

if TYPE_CHECKING:
    from podwire.agents.kubelet.sandbox import Sandbox
    from podwire.emulator.kube.streaming.port_forward import ForwardedConnection
    from podwire.emulator.net.aio.relay import Stream

PROTOCOLS: Final = ("v4.channel.k8s.io", "portforward.k8s.io")
READ_BYTES: Final = 32 * 1024
CONNECT_TIMEOUT_S: Final = 10.0


class _NotConnectedError(Exception):
    """No program in the pod accepted the connection; the text is for the client."""


async def _connect(sandbox: Sandbox, port: int) -> Stream:
    """Connect to a port on the pod's loopback interface; raises _NotConnectedError."""
    causes: list[str] = []
    # As in containerd, IPv4 comes first even if the pod's own address is IPv6.
    has_ipv6 = any(":" in ip for ip in sandbox.ips)
    for host in ("127.0.0.1", "::1") if has_ipv6 else ("127.0.0.1",):
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                return await sandbox.network.open_connection(host, port)
        except OSError as error:
            causes.append(os_error_text(error).lower())
    raise _NotConnectedError(forward_failed(port, sandbox.sandbox_id, sandbox.netns, *causes))


async def _write(writer: asyncio.StreamWriter, data: bytes) -> None:
    """Pass the client's bytes to the pod, or its end of file for ``b""``."""
    if writer.is_closing():
        return
    with contextlib.suppress(OSError):
        if data:
            writer.write(data)
            await writer.drain()
        elif writer.can_write_eof():
            writer.write_eof()


async def _read(reader: asyncio.StreamReader) -> bytes:
    """Return the pod's next bytes, or ``b""`` when it has closed or reset the connection."""
    try:
        return await reader.read(READ_BYTES)
    except OSError:
        return b""


async def forward_connection(sandbox: Sandbox, connection: ForwardedConnection) -> str:
    """Forward one connection of a SPDY client; return the reason for a failure, or ""."""
    if not is_port(connection.port):
        return f'unable to parse "{connection.port}" as a port'
    try:
        reader, writer = await _connect(sandbox, int(connection.port))
    except _NotConnectedError as error:
        return str(error)

    async def to_pod() -> None:
        while data := await connection.receive():
            await _write(writer, data)
        await _write(writer, b"")

    with contextlib.closing(writer):
        async with asyncio.TaskGroup() as group:
            sending = group.create_task(to_pod(), name="forward.to_pod")
            while data := await _read(reader):
                await connection.send(data)
            sending.cancel()
    return ""


class _Port:
    """One forwarded port; writes to it wait until it is connected."""

    def __init__(self, number: int, index: int) -> None:
        self.number = number
        self.data, self.error = bytes([2 * index]), bytes([2 * index + 1])
        # The receiver waits here before it reads the next frame, so nothing is queued.
        self.connected: asyncio.Future[asyncio.StreamWriter | None] = (
            asyncio.get_running_loop().create_future()
        )

    async def write(self, data: bytes) -> None:
        """Pass on bytes from the client; ``b""`` is their end."""
        writer = await self.connected
        if writer is not None:
            await _write(writer, data)


async def serve_port_forward(
    request: web.Request, numbers: list[int], sandbox: Sandbox
) -> web.WebSocketResponse:
    """Upgrade and forward data until the pod or the client closes all connections."""
    ports = [_Port(number, index) for index, number in enumerate(numbers)]
    socket = web.WebSocketResponse(
        protocols=PROTOCOLS, max_msg_size=MAX_MESSAGE_BYTES, compress=False
    )
    await socket.prepare(request)
    async with asyncio.TaskGroup() as group:
        carriers = [
            group.create_task(_carry(socket, port, sandbox), name=f"forward.{port.number}")
            for port in ports
        ]
        receiver = group.create_task(_receive(socket, ports), name="forward.receive")
        done, _ = await asyncio.wait({receiver, *carriers}, return_when=asyncio.FIRST_COMPLETED)
        if receiver not in done:
            await asyncio.wait(carriers)
        for task in (receiver, *carriers):
            task.cancel()
    await socket.close()
    return socket


async def _receive(socket: web.WebSocketResponse, ports: list[_Port]) -> None:
    async for message in socket:
        if message.type != WSMsgType.BINARY or not message.data:
            continue
        channel, data = message.data[0], bytes(message.data[1:])
        if channel == CLOSE and data:
            channel, data = data[0], b""
        elif not data:
            continue
        index, is_error = divmod(channel, 2)
        if not is_error and index < len(ports):
            await ports[index].write(data)


async def _carry(socket: web.WebSocketResponse, port: _Port, sandbox: Sandbox) -> None:
    """Connect to a port and forward the pod's data to the client."""
    writer: asyncio.StreamWriter | None = None
    try:
        for channel in (port.data, port.error):
            await socket.send_bytes(channel + port.number.to_bytes(2, "little"))
        try:
            reader, writer = await _connect(sandbox, port.number)
        except _NotConnectedError as error:
            await socket.send_bytes(port.error + str(error).encode())
            return
        port.connected.set_result(writer)
        while data := await _read(reader):
            await socket.send_bytes(port.data + data)
    except ConnectionError:
        # The client has disconnected.
        return
    finally:
        if not port.connected.done():
            port.connected.set_result(None)
        if writer is not None:
            writer.close()
