"""nc: connects standard input and output to a TCP or UDP socket."""

from __future__ import annotations

import asyncio
from typing import Final

from podwire.emulator.net.aio.stack_transport import MAX_PORT
from podwire.emulator.userland.shell.context import (
    READ_BYTES,
    Command,
    ShellContext,
    os_error_text,
    parse_seconds,
    whole_number,
)
from podwire.emulator.userland.shell.names import ResolveError, resolve

# Received datagrams that are not printed yet; more are lost, as with a full receive buffer on Linux
# (212992 bytes).
MAX_DATAGRAMS: Final = 256


async def nc(ctx: ShellContext, argv: list[str]) -> int:
    """Connect or, with -l, wait for a connection."""
    flags: set[str] = set()
    operands: list[str] = []
    wait_s: float | None = None
    port_given = ""
    words = list(argv[1:])
    while words:
        word = words.pop(0)
        if word in ("-w", "-p", "-q", "-s", "-i") and words:
            value = words.pop(0)
            if word == "-w":
                wait_s = parse_seconds(value)
            elif word == "-p":
                port_given = value
        elif word.startswith("-w") and (seconds := parse_seconds(word[2:])) is not None:
            wait_s = seconds
        elif word.startswith("-"):
            flags |= set(word[1:])
        else:
            operands.append(word)
    if "l" in flags:
        return await _listen(ctx, port_given or (operands[-1] if operands else ""))
    port = whole_number(operands[1]) if len(operands) == 2 else None
    if port is None:
        ctx.err(COMMAND.usage)
        return 1
    if port > MAX_PORT:
        busybox = ctx.style == "busybox"
        text = f"bad port '{operands[1]}'" if busybox else f"port number too large: {operands[1]}"
        ctx.err(f"nc: {text}\n")
        return 1
    return await _dial(ctx, operands[0], port, flags, wait_s)


async def _dial(
    ctx: ShellContext, host: str, port: int, flags: set[str], wait_s: float | None
) -> int:
    busybox = ctx.style == "busybox"
    try:
        address = await resolve(ctx, host)
    except ResolveError:
        if busybox:
            ctx.err(f"nc: bad address '{host}'\n")
        else:
            ctx.err(f'nc: getaddrinfo for host "{host}" port {port}: Name or service not known\n')
        return 1
    if "u" in flags:
        return await _datagrams(ctx, address, port, wait_s)
    try:
        async with asyncio.timeout(wait_s):
            reader, writer = await ctx.network.open_connection(address, port)
    except OSError as error:
        text = "Connection timed out" if isinstance(error, TimeoutError) else os_error_text(error)
        if busybox:
            shown = "" if "z" in flags and "v" not in flags else f" ({address})"
            ctx.err(f"nc: {address}{shown}:{port}: {text}\n") if "v" in flags else ctx.err(
                f"nc: can't connect to remote host ({address}): {text}\n"
            )
        elif "v" in flags or "z" not in flags:
            ctx.err(f"nc: connect to {host} port {port} (tcp) failed: {text}\n")
        return 1
    if "v" in flags:
        if busybox:
            ctx.err(f"{host} ({address}:{port}) open\n")
        else:
            ctx.err(f"Connection to {host} {port} port [tcp/*] succeeded!\n")
    if "z" in flags:
        writer.close()
        return 0
    await relay(ctx, reader, writer, wait_s)
    return 0


class _Datagrams(asyncio.DatagramProtocol):
    """The datagrams received by nc's UDP socket; None represents an ICMP error."""

    def __init__(self) -> None:
        self.arrived: asyncio.Queue[bytes | None] = asyncio.Queue(MAX_DATAGRAMS)

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        if not self.arrived.full():
            self.arrived.put_nowait(data)

    def error_received(self, exc: Exception) -> None:
        if not self.arrived.full():
            self.arrived.put_nowait(None)


async def _datagrams(ctx: ShellContext, address: str, port: int, wait_s: float | None) -> int:
    """Send each chunk of stdin as a datagram; end after ``wait_s`` of silence or an ICMP error."""
    try:
        transport, protocol = await ctx.network.create_datagram_endpoint(
            _Datagrams, remote_addr=(address, port)
        )
    except OSError as error:
        ctx.err(f"nc: {os_error_text(error)}\n")
        return 1

    async def send() -> None:
        while ctx.stdin is not None and (data := await ctx.stdin.read(READ_BYTES)):
            transport.sendto(data)

    code = 0
    try:
        async with asyncio.TaskGroup() as group:
            sender = group.create_task(send(), name="nc.send")
            while (data := await asyncio.wait_for(protocol.arrived.get(), wait_s)) is not None:
                ctx.stdout.write(data)
                await ctx.stdout.drain()
            sender.cancel()
            code = 1
    except* TimeoutError:
        # The timeout of -w.
        pass
    finally:
        transport.close()
    return code


async def _listen(ctx: ShellContext, text: str) -> int:
    port = whole_number(text)
    if port is None:
        ctx.err("usage: nc -l [-p] port\n")
        return 1
    arrived: asyncio.Future[tuple[asyncio.StreamReader, asyncio.StreamWriter]]
    arrived = asyncio.get_running_loop().create_future()

    def connected(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if arrived.done():
            writer.close()
        else:
            arrived.set_result((reader, writer))

    try:
        server = await ctx.network.start_server(connected, "0.0.0.0", port)
    except OSError as error:
        ctx.err(f"nc: {os_error_text(error)}\n")
        return 1
    try:
        reader, writer = await arrived
    finally:
        server.close()
    await relay(ctx, reader, writer, None)
    return 0


async def relay(
    ctx: ShellContext,
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
    wait_s: float | None,
) -> None:
    """Pass on data in both directions, until the peer closes or is silent for ``wait_s``."""

    async def send() -> None:
        if ctx.stdin is None:
            return
        while data := await ctx.stdin.read(READ_BYTES):
            writer.write(data)
            await writer.drain()
        if writer.can_write_eof():
            writer.write_eof()

    async def receive() -> None:
        while data := await asyncio.wait_for(reader.read(READ_BYTES), wait_s):
            ctx.stdout.write(data)
            await ctx.stdout.drain()

    try:
        async with asyncio.TaskGroup() as group:
            sender = group.create_task(send(), name="nc.send")
            await receive()
            sender.cancel()
    except* (ConnectionError, TimeoutError):
        # nc exits if the peer resets the connection, or sends nothing for the time of -w.
        pass
    finally:
        writer.close()


COMMAND: Final = Command(
    nc,
    usage="usage: nc [-46lvzu] [-p source_port] [-w timeout] [destination] [port]\n",
    interruptible=True,
)
