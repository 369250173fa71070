"""nc: connects standard input and output to a TCP or UDP socket."""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import dataclass, replace
from typing import Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import MAX_PORT, address_or_none, join_host_port
from podwire.emulator.userland.shell.commands.net.socket_list import service_names
from podwire.emulator.userland.shell.context import (
    READ_BYTES,
    Command,
    ShellContext,
    os_error_text,
    whole_number,
)
from podwire.emulator.userland.shell.names import (
    ResolveError,
    busybox_connect_error,
    busybox_resolve,
    resolve_all,
    version_of,
)
from podwire.emulator.userland.shell.options import OptionError, Syntax, not_emulated
from podwire.emulator.userland.shell.run import run_command

# Received datagrams that are not printed yet; more are lost, as with a full receive buffer on Linux
# (212992 bytes).
MAX_DATAGRAMS: Final = 256
# Connections that wait while ``nc -lk`` serves another one.
MAX_WAITING: Final = 128
# How long a UDP scan waits for an ICMP error without -w.
_SCAN_S: Final = 3.0
# -N is implied, except for a listener whose input is empty.
_SYNTAX: Final = Syntax(
    "4 6 d k|keep-open l|listen N n|nodns p|source-port= q= s|source= t u|udp v|verbose w|wait= z",
    inert="D I= O= r",
    missing="b C c e F f h i M m o P S T U V W X x Z exec sh-exec ssl send-only",
)


@dataclass(slots=True)
class _Options:
    """The command line; ``program`` is the command after busybox's -e."""

    flags: set[str]
    source: str
    source_port: int
    wait_s: float | None  # -w, the timeout of connecting and of silence; None for no limit
    quit_s: float | None  # -q, the wait after the end of the input; None for no limit
    program: list[str]


async def nc(ctx: ShellContext, argv: list[str]) -> int:
    """Connect or, with -l, wait for a connection."""
    end = argv.index("-e") if "-e" in argv[:-1] and ctx.style == "busybox" else len(argv)
    args = _SYNTAX.parse(argv[:end])
    options = _Options(
        args.flags,
        args.value("s", ""),
        _port(ctx, args.value("p", "0")),
        args.seconds("w", 0) or None,
        None if args.value("q", "-1") == "-1" else args.seconds("q", 0),
        argv[end + 1 :],
    )
    if len(args.values("l")) > 1:
        options.flags.add("k")
    if options.program and "u" in args:
        raise not_emulated("-e with -u")
    # A scan receives no data, so there is no telnet negotiation to answer.
    if "t" in args and ("z" not in args or "l" in args):
        raise not_emulated("-t (answering telnet negotiations; TCP is the default)")
    if "l" in args:
        return await _serve(ctx, options, args.operands)
    if "k" in args:
        raise OptionError("must use -l with -k")
    if len(args.operands) == 2 and args.operands[1] in service_names(ctx).values():
        raise not_emulated("the name of a service instead of its port")
    if len(args.operands) < 2 or not args.operands[1][:1].isdigit():
        ctx.err(COMMAND.usage)
        return 1
    host, *ranges = args.operands
    ports: list[int] = []
    for text in ranges:
        first, dash, last = text.partition("-")
        ports += range(_port(ctx, first), _port(ctx, last if dash else first) + 1)
    addresses = await _addresses(ctx, options, host, ranges[0])
    dial = _dial_udp if "u" in args else _dial
    return min([await dial(ctx, options, host, addresses, port) for port in ports], default=1)


def _port(ctx: ShellContext, text: str) -> int:
    port = whole_number(text)
    if port is not None and port <= MAX_PORT:
        return port
    if ctx.style == "busybox":
        raise OptionError(f"bad port '{text}'")
    raise OptionError(f"port number {'invalid' if port is None else 'too large'}: {text}")


async def _addresses(ctx: ShellContext, options: _Options, host: str, port: str) -> list[str]:
    is_literal = address_or_none(host.partition("%")[0]) is not None
    version = version_of(options.flags)
    with contextlib.suppress(ResolveError):
        if is_literal or "n" not in options.flags:
            if ctx.style == "busybox":
                return [await busybox_resolve(ctx, host, version=version)]
            return await resolve_all(ctx, host, version=version)
    if ctx.style == "busybox":
        raise UsageError(f"bad address '{host}'")
    reason = "Name or service not known"
    if is_literal and version:
        reason = "Address family for hostname not supported"
    raise UsageError(f'getaddrinfo for host "{host}" port {port}: {reason}')


def _local(options: _Options) -> tuple[str, int] | None:
    return (options.source, options.source_port) if options.source or options.source_port else None


def _log_open(ctx: ShellContext, options: _Options, host: str, address: str, port: int) -> None:
    if "v" not in options.flags:
        return
    if ctx.style == "busybox":
        ctx.err(f"{host} ({join_host_port(address, port)}) open\n")
    else:
        protocol = "udp" if "u" in options.flags else "tcp"
        ctx.err(f"Connection to {host} {port} port [{protocol}/*] succeeded!\n")


async def _dial(
    ctx: ShellContext, options: _Options, host: str, addresses: list[str], port: int
) -> int:
    flags = options.flags
    for address in addresses:
        try:
            async with asyncio.timeout(options.wait_s):
                reader, writer = await ctx.network.open_connection(
                    address, port, local_addr=_local(options)
                )
            break
        except OSError as error:
            is_late = isinstance(error, TimeoutError)
            text = "Connection timed out" if is_late else os_error_text(error)
        if ctx.style == "busybox" and "v" in flags:
            ctx.err(f"nc: {host} ({join_host_port(address, port)}): {text}\n")
        elif ctx.style == "busybox":
            ctx.err(f"nc: {busybox_connect_error(address, text)}\n")
        elif "v" in flags or ("z" not in flags and address == addresses[-1]):
            ctx.err(f"nc: connect to {host} port {port} (tcp) failed: {text}\n")
    else:
        return 1
    _log_open(ctx, options, host, address, port)
    if "z" in flags:
        writer.close()
        return 0
    return await _converse(ctx, options, reader, writer)


async def _converse(
    ctx: ShellContext, options: _Options, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> int:
    if not options.program:
        stdin = replace(ctx, stdin=None) if "d" in options.flags else ctx
        stays_open = ctx.style != "busybox" and "l" in options.flags and "N" not in options.flags
        await relay(stdin, reader, writer, options.wait_s, options.quit_s, stays_open=stays_open)
        return 0
    try:
        return await run_command(ctx.redirected(stdin=reader, stdout=writer), options.program)
    finally:
        writer.close()


class _Datagrams(asyncio.DatagramProtocol):
    """The datagrams received by nc's UDP socket, with their senders; None is an ICMP error."""

    def __init__(self) -> None:
        self.arrived: asyncio.Queue[tuple[bytes, tuple[str, int]] | None]
        self.arrived = asyncio.Queue(MAX_DATAGRAMS)

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        if not self.arrived.full():
            self.arrived.put_nowait((data, addr))

    def error_received(self, exc: Exception) -> None:
        if not self.arrived.full():
            self.arrived.put_nowait(None)


async def _dial_udp(
    ctx: ShellContext, options: _Options, host: str, addresses: list[str], port: int
) -> int:
    address = addresses[0]
    try:
        transport, protocol = await ctx.network.create_datagram_endpoint(
            _Datagrams, _local(options), (address, port)
        )
    except OSError as error:
        raise UsageError(os_error_text(error)) from None
    with contextlib.closing(transport):
        if "z" not in options.flags:
            return await _relay_datagrams(ctx, options, transport, protocol, (address, port))
        # A port counts as open unless an ICMP error arrives.
        transport.sendto(b"X")
        with contextlib.suppress(TimeoutError):
            if await asyncio.wait_for(protocol.arrived.get(), options.wait_s or _SCAN_S) is None:
                return 1
        _log_open(ctx, options, host, address, port)
        return 0


async def _relay_datagrams(
    ctx: ShellContext,
    options: _Options,
    transport: asyncio.DatagramTransport,
    protocol: _Datagrams,
    peer: tuple[str, int],
) -> int:
    """Send each chunk of stdin as a datagram; end after -w seconds of silence or an ICMP error."""

    async def send() -> None:
        while "d" not in options.flags and (data := await _read(ctx)):
            transport.sendto(data, peer if "l" in options.flags else None)
        await _quit_after(options.quit_s)

    code = 0
    try:
        async with asyncio.TaskGroup() as group:
            sender = group.create_task(send(), name="nc.send")
            while datagram := await asyncio.wait_for(protocol.arrived.get(), options.wait_s):
                data, origin = datagram
                if "l" not in options.flags or "k" in options.flags or origin == peer:
                    ctx.stdout.write(data)
                    await ctx.stdout.drain()
            sender.cancel()
            code = 1
    except* TimeoutError:
        # The timeout of -w or -q.
        pass
    return code


async def _read(ctx: ShellContext) -> bytes:
    return b"" if ctx.stdin is None else await ctx.stdin.read(READ_BYTES)


async def _quit_after(seconds: float | None) -> None:
    """Raise TimeoutError after the time of -q, if there is one."""
    if seconds is not None:
        await asyncio.sleep(seconds)
        raise TimeoutError


async def _serve(ctx: ShellContext, options: _Options, operands: list[str]) -> int:
    """Listen at ``[HOST] PORT``, or at the address of -s and the port of -p."""
    words = [*operands, str(options.source_port)] if options.source_port else operands
    if not 1 <= len(words) <= 2 or whole_number(words[-1]) is None:
        ctx.err("usage: nc -l [-p] port\n")
        return 1
    if "z" in options.flags:
        raise OptionError("cannot use -z and -l")
    port = _port(ctx, words[-1])
    anywhere = (
        "::"
        if "6" in options.flags or (ctx.style == "busybox" and "4" not in options.flags)
        else "0.0.0.0"
    )
    host = words[0] if len(words) == 2 else options.source or anywhere
    local = (await _addresses(ctx, options, host, words[-1]))[0], port
    try:
        return await (_listen_udp if "u" in options.flags else _listen)(ctx, options, local)
    except BrokenPipeError:
        raise
    except TimeoutError:
        raise UsageError("timeout") from None
    except OSError as error:
        raise UsageError(os_error_text(error)) from None


def _log_listening(ctx: ShellContext, options: _Options, local: tuple[str, int]) -> None:
    if "v" in options.flags and ctx.style == "busybox":
        ctx.err(f"listening on {join_host_port(*local[:2])} ...\n")
    elif "v" in options.flags:
        ctx.err(f"{'Bound' if 'u' in options.flags else 'Listening'} on {local[0]} {local[1]}\n")


def _log_peer(
    ctx: ShellContext, options: _Options, local: tuple[str, int], peer: tuple[str, int]
) -> None:
    if "v" in options.flags and ctx.style == "busybox":
        remote = join_host_port(*peer[:2])
        ctx.err(f"connect to {join_host_port(*local[:2])} from {remote} ({remote})\n")
    elif "v" in options.flags:
        ctx.err(f"Connection received on {peer[0]} {peer[1]}\n")


def _accept_timeout(ctx: ShellContext, options: _Options) -> float | None:
    """Return the limit of the wait for a client; only busybox applies -w to it."""
    return options.wait_s if ctx.style == "busybox" else None


async def _listen_udp(ctx: ShellContext, options: _Options, local: tuple[str, int]) -> int:
    """Exchange datagrams with the first sender; with -k, also print those of other senders."""
    transport, protocol = await ctx.network.create_datagram_endpoint(_Datagrams, local)
    with contextlib.closing(transport):
        _log_listening(ctx, options, transport.get_extra_info("sockname"))
        first = await asyncio.wait_for(protocol.arrived.get(), _accept_timeout(ctx, options))
        if first is None:
            return 1
        data, peer = first
        _log_peer(ctx, options, local, peer)
        ctx.stdout.write(data)
        await ctx.stdout.drain()
        if "k" in options.flags:
            options.wait_s = None
        return await _relay_datagrams(ctx, options, transport, protocol, peer)


async def _listen(ctx: ShellContext, options: _Options, local: tuple[str, int]) -> int:
    """Serve one connection or, with -k, one after the other."""
    waiting: asyncio.Queue[tuple[asyncio.StreamReader, asyncio.StreamWriter]]
    waiting = asyncio.Queue(MAX_WAITING)

    def connected(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if waiting.full():
            writer.close()
        else:
            waiting.put_nowait((reader, writer))

    server = await ctx.network.start_server(connected, *local)
    try:
        _log_listening(ctx, options, local)
        while True:
            reader, writer = await asyncio.wait_for(waiting.get(), _accept_timeout(ctx, options))
            _log_peer(
                ctx, options, writer.get_extra_info("sockname"), writer.get_extra_info("peername")
            )
            if "k" not in options.flags:
                break
            await _converse(ctx, options, reader, writer)
    finally:
        server.close()
        while not waiting.empty():
            waiting.get_nowait()[1].close()
    return await _converse(ctx, options, reader, writer)


async def relay(
    ctx: ShellContext,
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
    wait_s: float | None,
    quit_s: float | None = None,
    *,
    stays_open: bool = False,
) -> None:
    """Pass on data in both directions, until the peer closes or is silent for ``wait_s``.

    ``quit_s`` limits the time after the end of the input.  With ``stays_open``, an empty input,
    such as that of a background job, does not shut down the sending side.
    """

    async def send() -> None:
        shuts_down = not stays_open
        while data := await _read(ctx):
            writer.write(data)
            shuts_down = True
            await writer.drain()
        if shuts_down and ctx.stdin is not None and writer.can_write_eof():
            writer.write_eof()
        await _quit_after(quit_s)

    async def receive() -> None:
        while data := await asyncio.wait_for(reader.read(READ_BYTES), wait_s):
            ctx.stdout.write(data)
            await ctx.stdout.drain()

    try:
        async with asyncio.TaskGroup() as group:
            sender = group.create_task(send(), name="nc.send")
            await receive()
            sender.cancel()
    except* ConnectionError, TimeoutError:
        # nc exits if the peer resets the connection, or after the time of -w or -q.
        pass
    finally:
        writer.close()


COMMAND: Final = Command(
    nc,
    usage="usage: nc [-46lvzu] [-p source_port] [-w timeout] [destination] [port]\n",
    interruptible=True,
)
