"""port-forward-tester and tcp-reset: servers that close connections in specific ways."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.gotext import quote
from podwire.emulator.userland.images.agnhost.core.command_line import Flag, go_int
from podwire.emulator.userland.images.agnhost.core.go_text import parse_port
from podwire.emulator.userland.images.agnhost.http_client import (
    RequestError,
    address_of_name,
    os_reason,
)
from podwire.emulator.userland.images.agnhost.server_base import (
    fatal,
    go_address,
    listen_failed,
    log,
    until_stopped,
)
from podwire.emulator.userland.workloads.go_program import listen_host

if TYPE_CHECKING:
    from podwire.emulator.userland.images.agnhost.core.command_line import Options
    from podwire.emulator.userland.workloads.context import ContainerContext

RESET_FLAGS: Final = (Flag("port", 8080, "Port number."),)
# Between the end of sending and the end of the connection, so that the client reads all.
LINGER_S: Final = 0.5
# One chunk is written whole; upstream's tests use 10 bytes.
MAX_CHUNK_BYTES: Final = 8 * 1024 * 1024


async def run(ctx: ContainerContext, options: Options) -> int:
    """Serve one connection, as the variables specify."""
    return await until_stopped(ctx, _serve_one(ctx))


async def _serve_one(ctx: ContainerContext) -> int:
    env = ctx.env
    try:
        host = await address_of_name(ctx, env.get("BIND_ADDRESS") or "localhost")
        port = parse_port(env.get("BIND_PORT", ""), "tcp")
    except (RequestError, ValueError) as error:
        ctx.print(f"Error resolving: {error}")
        return 1
    accepted: asyncio.Future[tuple[asyncio.StreamReader, asyncio.StreamWriter]]
    accepted = asyncio.get_running_loop().create_future()

    def connected(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if accepted.done():
            writer.transport.abort()
        else:
            accepted.set_result((reader, writer))

    try:
        server = await ctx.network.start_server(connected, listen_host(host), port)
    except OSError as error:
        ctx.print(f"Error listening: {listen_failed('tcp', port, error)}")
        return 1
    try:
        reader, writer = await accepted
    finally:
        server.close()
    try:
        return await _talk(ctx, reader, writer)
    except OSError as error:
        ctx.print(f"Write err: {os_reason(error)}")
        return 4
    finally:
        writer.close()


async def _talk(
    ctx: ContainerContext, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> int:
    ctx.print("Accepted client connection")
    if expected := ctx.env.get("EXPECTED_CLIENT_DATA", "").encode():
        data = await reader.read(len(expected))
        if len(data) != len(expected):
            ctx.print(
                f"Expected to read {len(expected)} bytes from client, but got {len(data)} "
                f"instead. err={'<nil>' if data else 'EOF'}"
            )
            return 2
        if data != expected:
            shown = [quote(each.decode("utf-8", "replace")) for each in (expected, data)]
            ctx.print(f"Expect to read {shown[0]}, but got {shown[1]}. err=<nil>")
            return 3
        ctx.print("Received expected client data")
    numbers = []
    for name in ("CHUNKS", "CHUNK_SIZE", "CHUNK_INTERVAL"):
        text = ctx.env.get(name, "")
        number = go_int(text)
        if number is None or not 0 <= number <= MAX_CHUNK_BYTES:
            reason = f"strconv.Atoi: parsing {quote(text)}: invalid syntax"
            ctx.print(f"Error parsing {name} {quote(text)}: {reason}")
            return 1
        numbers.append(number)
    chunks, size, interval_ms = numbers
    for sent in range(chunks):
        if sent:
            await asyncio.sleep(interval_ms / 1000)
        writer.write(b"x" * size)
        await writer.drain()
    ctx.print("Shutting down connection")
    writer.write_eof()
    await asyncio.sleep(LINGER_S)
    ctx.print("Done")
    return 0


class _Resetting(asyncio.Protocol):
    """Reads one byte and closes: unread data makes Linux reset the connection."""

    def __init__(self, ctx: ContainerContext) -> None:
        self._ctx = ctx
        self._transport: asyncio.Transport | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        if self._transport is None:
            return
        peer = self._transport.get_extra_info("peername")
        if len(data) > 1:
            self._transport.abort()
        else:
            self._transport.close()
        self._transport = None
        log(self._ctx, f"TCP request from {go_address(peer)}")


async def tcp_reset(ctx: ContainerContext, options: Options) -> int:
    """Reset all connections until SIGTERM."""
    port = options.number("port")
    try:
        server = await ctx.network.create_server(lambda: _Resetting(ctx), "::", port)
    except OSError as error:
        return fatal(ctx, f"Error from net.Listen(): {listen_failed('tcp', port, error)}")
    log(ctx, f"Serving on port {port}.")
    try:
        await ctx.stop.wait()
    finally:
        server.close()
    log(ctx, "Shutting down after receiving signal: terminated.")
    log(ctx, "Awaiting pod deletion.")
    return 0
