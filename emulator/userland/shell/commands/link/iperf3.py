"""iperf3: throughput between a client and a server, with the real tool's control protocol."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import re
import socket
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base import linux
from podwire.emulator.net.addr import unmapped_host
from podwire.emulator.net.aio.stack_transport import endpoint_of
from podwire.emulator.net.stack.sock.udp import MAX_PAYLOAD
from podwire.emulator.userland.shell.commands.link.iperf3_report import Totals
from podwire.emulator.userland.shell.commands.link.iperf3_streams import (
    Measurement,
    Settings,
    Stream,
    TcpStream,
    UdpStream,
    connection_of,
)
from podwire.emulator.userland.shell.context import Command, ShellContext, os_error_text
from podwire.emulator.userland.shell.names import ResolveError, resolve, version_of
from podwire.emulator.userland.shell.options import Arguments, OptionError, Syntax

if TYPE_CHECKING:
    from collections.abc import Coroutine

    Pipe = tuple[asyncio.StreamReader, asyncio.StreamWriter]

# Output is never buffered (--forceflush).
SYNTAX: Final = Syntax(
    "s|server c|client= t|time= p|port= P|parallel= R|reverse u|udp b|bitrate|bandwidth= "
    "1|one-off i|interval= l|length= 4|version4 6|version6 forceflush",
    missing="A B|bind C|congestion d D|daemon f|format F I J|json k L M|set-mss n|bytes "
    "N|no-delay O|omit S|tos T v V|verbose w|window X Z|zerocopy bidir cport logfile sctp "
    "connect-timeout get-server-output timestamps",
    most=0,
)
DEFAULT_PORT: Final = 5201
MAX_STREAMS: Final = 128
MAX_SECONDS: Final = 86400
MAX_BLOCK: Final = 1 << 20
MIN_DATAGRAM: Final = 16
MAX_MESSAGE: Final = 1 << 17
# For each step of a test before and after the transfer.
STEP_TIMEOUT_S: Final = 30.0
_TCP_BLOCK, _UDP_RATE = 128 * 1024, 1 << 20
_COOKIE_BYTES: Final = 37
_UDP_HELLO, _UDP_WELCOME = b"9876", b"6789"
# The states on the control connection.
_START, _RUNNING, _END, _PARAMETERS, _STREAMS = 1, 2, 4, 9, 10
_RESULTS, _DISPLAY, _DONE, _BUSY = 13, 14, 16, 255
# A client's parameters that change a test; a server that skipped them would measure another one.
_NOT_EMULATED: Final = (
    "sctp", "omit", "num", "blockcount", "MSS", "window", "bidirectional", "burst", "TOS",
    "congestion", "udp_counters_64bit", "get_server_output",
)  # fmt: skip
_BANNER: Final = "-" * 59


class _TestError(Exception):
    """A test cannot continue."""


class _Control:
    """The control connection; ``cleanup`` closes everything that belongs to its test."""

    def __init__(self, ctx: ShellContext, pipe: Pipe, cleanup: contextlib.ExitStack) -> None:
        self.ctx = ctx
        self.reader, self.writer = pipe
        self.cleanup = cleanup
        cleanup.callback(self.writer.close)

    def start(self, work: Coroutine[Any, Any, object]) -> asyncio.Task[object]:
        task = asyncio.create_task(work, name="iperf3.control")
        self.cleanup.callback(task.cancel)
        return task

    def announce(self, *states: int) -> None:
        self.writer.write(bytes(states))

    async def next_state(self) -> bytes:
        """Wait for the peer's next state without a time limit; empty if it has disconnected."""
        with contextlib.suppress(OSError):
            return await self.reader.read(1)
        return b""

    async def expect(self, state: int) -> None:
        (found,) = await _read(self.reader, 1)
        if found == _BUSY:
            raise _TestError("the server is busy running a test. try again later")
        if found != state:
            raise _TestError("received an unknown control message")

    def send(self, message: dict[str, Any]) -> None:
        data = json.dumps(message).encode()
        self.writer.write(len(data).to_bytes(4) + data)

    async def receive(self) -> dict[str, Any]:
        size = int.from_bytes(await _read(self.reader, 4))
        with contextlib.suppress(ValueError, RecursionError):
            if size <= MAX_MESSAGE:
                message = json.loads(await _read(self.reader, size))
                if isinstance(message, dict):
                    return message
        raise _TestError("received an invalid control message")

    def send_results(self, measurement: Measurement, *, sending: bool) -> None:
        # Stream 2 does not exist in the real tool's numbering.
        numbers = itertools.chain([1], itertools.count(3))
        streams = [
            {
                "id": next(numbers),
                "bytes": each.octets,
                "retransmits": each.retransmits if sending else -1,
                "jitter": each.jitter_s,
                "errors": each.lost,
                "packets": each.packets,
                "start_time": 0,
                "end_time": measurement.elapsed_s,
            }
            for each in measurement.totals
        ]
        # The protocol requires the CPU usage, which is not measured.
        usage = {f"cpu_util_{name}": 0 for name in ("total", "user", "system")}
        self.send(usage | {"sender_has_retransmits": 1 if sending else -1, "streams": streams})

    async def receive_results(self, settings: Settings) -> tuple[list[Totals], float]:
        message = await self.receive()
        with contextlib.suppress(LookupError, TypeError, ValueError, OverflowError):
            streams = message["streams"]
            totals = [
                Totals(
                    octets=int(each["bytes"]),
                    packets=int(each["packets"]),
                    lost=int(each["errors"]),
                    retransmits=int(each["retransmits"]),
                    jitter_s=float(each["jitter"]),
                )
                for each in streams
            ]
            if len(totals) == settings.parallel:
                return totals, float(streams[0]["end_time"])
        raise _TestError("unable to receive results")


async def _read(reader: asyncio.StreamReader, size: int) -> bytes:
    try:
        async with asyncio.timeout(STEP_TIMEOUT_S):
            return await reader.readexactly(size)
    except asyncio.IncompleteReadError, OSError:
        raise _TestError("control socket has closed unexpectedly") from None


async def iperf3(ctx: ShellContext, argv: list[str]) -> int:
    """Run as a client or as a server."""
    args = SYNTAX.parse(argv)
    if ("s" in args) == ("c" in args):
        raise OptionError("parameter error - must either be a client (-c) or server (-s)")
    if args.flags.intersection("tPRubl" if "s" in args else "1"):
        role = "client" if "s" in args else "server"
        raise OptionError(f"parameter error - some option you are trying to set is {role} only")
    port, interval_s = args.number("p", DEFAULT_PORT, 1, 65535), args.seconds("i", 1.0)
    if interval_s and not 0.1 <= interval_s <= 60:
        raise OptionError("parameter error - invalid report interval (min = 0.1, max = 60 seconds)")
    try:
        if "s" in args:
            return await _Server(ctx, port, interval_s).run(
                once="1" in args, version=version_of(args)
            )
        with contextlib.ExitStack() as cleanup:
            return await _client(ctx, args, port, interval_s, cleanup)
    except _TestError as error:
        raise OptionError(f"error - {error}") from None


def _amount(args: Arguments, name: str, default: int, base: int) -> int:
    text = args.value(name, str(default))
    found = re.fullmatch(r"([0-9]{1,15}(?:\.[0-9]{1,9})?)([kmgt]?)", text.lower())
    if found is None:
        raise OptionError(f"parameter error - invalid value '{text}' for -{name}")
    return int(float(found[1]) * base ** ("", "k", "m", "g", "t").index(found[2]))


def _problem(settings: Settings) -> str:
    least, most = (MIN_DATAGRAM, MAX_PAYLOAD) if settings.udp else (1, MAX_BLOCK)
    if not least <= settings.length <= most:
        return f"block size invalid (minimum = {least} bytes, maximum = {most} bytes)"
    if not 1 <= settings.parallel <= MAX_STREAMS:
        return f"number of parallel streams invalid (maximum = {MAX_STREAMS})"
    return ""


async def _connect(ctx: ShellContext, host: str, port: int, what: str, *, version: int = 0) -> Pipe:
    try:
        address = await resolve(ctx, host, version=version)
        return await ctx.network.open_connection(address, port)
    except ResolveError:
        raise _TestError(f"unable to connect {what}: Name or service not known") from None
    except OSError as error:
        raise _TestError(f"unable to connect {what}: {os_error_text(error)}") from None


async def _client(
    ctx: ShellContext, args: Arguments, port: int, interval_s: float, cleanup: contextlib.ExitStack
) -> int:
    host, udp = args.value("c", ""), "u" in args
    settings = Settings(
        udp=udp,
        seconds=args.number("t", 10, most=MAX_SECONDS),
        parallel=args.number("P", 1),
        reverse="R" in args,
        length=_amount(args, "l", MIN_DATAGRAM if udp else _TCP_BLOCK, 1024),
        rate=_amount(args, "b", _UDP_RATE if udp else 0, 1000),
    )
    if problem := _problem(settings):
        raise OptionError(f"parameter error - {problem}")
    pipe = await _connect(ctx, host, port, "to server", version=version_of(args))
    control = _Control(ctx, pipe, cleanup)
    cookie = ctx.rng.randbytes(_COOKIE_BYTES // 2).hex().encode() + b"\0"
    control.writer.write(cookie)
    await control.expect(_PARAMETERS)
    if udp and "l" not in args:
        settings = settings._replace(length=connection_of(ctx, control.writer).snd.mss)
    control.send(
        {"udp" if udp else "tcp": True, "time": settings.seconds, "parallel": settings.parallel}
        | {"len": settings.length, "bandwidth": settings.rate}
        | ({"reverse": True} if settings.reverse else {})
    )
    ctx.out(f"Connecting to host {host}, port {port}\n")
    if settings.reverse:
        ctx.out(f"Reverse mode, remote host {host} is sending\n")
    await control.expect(_STREAMS)
    streams = [await _open_stream(control, cookie, udp) for _ in range(settings.parallel)]
    await control.expect(_START)
    await control.expect(_RUNNING)
    measurement = Measurement(ctx, settings, streams, sending=not settings.reverse)
    state = control.start(control.next_state())
    timer = control.start(asyncio.sleep(settings.seconds or MAX_SECONDS))
    try:
        await measurement.run([state, timer], interval_s)
    except asyncio.CancelledError:
        if ctx.interrupt.is_set():
            measurement.summarize(None)
        raise
    if state.done():
        raise _TestError("the server has terminated")
    state.cancel()
    await asyncio.wait([state])
    control.announce(_END)
    await control.expect(_RESULTS)
    control.send_results(measurement, sending=not settings.reverse)
    measurement.summarize(await control.receive_results(settings))
    await control.expect(_DISPLAY)
    control.announce(_DONE)
    ctx.out("\niperf Done.\n")
    return 0


async def _open_stream(control: _Control, cookie: bytes, udp: bool) -> Stream:
    ctx, server = control.ctx, control.writer.get_extra_info("peername")
    if not udp:
        reader, writer = await _connect(ctx, server[0], server[1], "stream")
        control.cleanup.callback(_abort, writer)
        writer.write(cookie)
        return TcpStream(ctx, reader, writer)
    sock = ctx.ns.sockets.udp_bind(0, 0, endpoint_of(server))
    control.cleanup.callback(sock.close)
    stream, answered = UdpStream(ctx, sock, endpoint_of(server)), asyncio.Event()

    def on_arrival() -> None:
        answered.set()
        while (datagram := sock.receive()) is not None:
            stream.count(datagram.data)

    sock.notify = on_arrival
    sock.send(_UDP_HELLO)
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for(answered.wait(), STEP_TIMEOUT_S)
    if number := (sock.take_error() if answered.is_set() else linux.EAGAIN):
        raise _TestError(f"unable to read from stream socket: {linux.strerror(number)}")
    return stream


class _Server:
    """Runs one test at a time."""

    def __init__(self, ctx: ShellContext, port: int, interval_s: float) -> None:
        self._ctx, self._port, self._interval_s = ctx, port, interval_s
        self._accepted: asyncio.Queue[Pipe] = asyncio.Queue(MAX_STREAMS)
        self._is_busy = False
        # They stay open until the test ends: a cookie that arrives later would reset them.
        self._rejected: list[asyncio.StreamWriter] = []

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if self._is_busy or self._accepted.full():
            self._reject(writer)
        else:
            self._accepted.put_nowait((reader, writer))

    def _reject(self, writer: asyncio.StreamWriter) -> None:
        writer.write(bytes([_BUSY]))
        self._rejected.append(writer)
        if len(self._rejected) > MAX_STREAMS:
            self._rejected.pop(0).close()

    def _close_rejected(self) -> None:
        while self._rejected:
            self._rejected.pop().close()

    async def run(self, *, once: bool, version: int) -> int:
        ctx = self._ctx
        try:
            family = socket.AF_INET6 if version == 6 else 0
            host = {0: "::", 4: "0.0.0.0", 6: None}[version]
            listener = await ctx.network.start_server(self._accept, host, self._port, family=family)
        except OSError as error:
            reason = os_error_text(error)
            raise _TestError(f"unable to start listener for connections: {reason}") from None
        try:
            for number in itertools.count(1):
                ctx.out(
                    f"{_BANNER}\nServer listening on {self._port} (test #{number})\n{_BANNER}\n"
                )
                await ctx.stdout.drain()
                self._is_busy, status = False, 0
                try:
                    with contextlib.ExitStack() as cleanup:
                        cleanup.callback(self._close_rejected)
                        await self._serve(_Control(ctx, await self._accepted.get(), cleanup))
                except (_TestError, ConnectionResetError) as error:
                    ctx.err(f"iperf3: error - {str(error) or 'the client has terminated'}\n")
                    status = 1
                if once:
                    break
        finally:
            listener.close()
            while not self._accepted.empty():
                self._accepted.get_nowait()[1].close()
        return status

    async def _serve(self, control: _Control) -> None:
        ctx = self._ctx
        cookie = await _read(control.reader, _COOKIE_BYTES)
        control.announce(_PARAMETERS)
        settings = _settings_of(await control.receive())
        host, port = control.writer.get_extra_info("peername")[:2]
        ctx.out(f"Accepted connection from {unmapped_host(host)}, port {port}\n")
        control.announce(_STREAMS)
        try:
            async with asyncio.timeout(STEP_TIMEOUT_S):
                if settings.udp:
                    streams = await self._udp_streams(control, settings.parallel)
                else:
                    streams = await self._tcp_streams(control, settings.parallel, cookie)
        except OSError as error:
            reason = os_error_text(error) if linux.errno_of(error) else "Connection timed out"
            raise _TestError(f"unable to accept stream connection from client: {reason}") from None
        self._is_busy = True
        control.announce(_START, _RUNNING)
        measurement = Measurement(ctx, settings, streams, sending=settings.reverse)
        state = control.start(control.next_state())
        overdue = control.start(asyncio.sleep((settings.seconds or MAX_SECONDS) + STEP_TIMEOUT_S))
        await measurement.run([state, overdue], self._interval_s)
        measurement.summarize(None)
        if not state.done() or state.result() != bytes([_END]):
            raise _TestError("the client has terminated")
        # The next client may connect as soon as this one has its results.
        self._is_busy = False
        control.announce(_RESULTS)
        await control.receive_results(settings)
        control.send_results(measurement, sending=settings.reverse)
        control.announce(_DISPLAY)
        await control.expect(_DONE)

    async def _tcp_streams(self, control: _Control, count: int, cookie: bytes) -> list[Stream]:
        streams: list[Stream] = []
        while len(streams) < count:
            reader, writer = await self._accepted.get()
            control.cleanup.callback(_abort, writer)
            if await _read(reader, _COOKIE_BYTES) == cookie:
                streams.append(TcpStream(self._ctx, reader, writer))
            else:
                self._reject(writer)
        return streams

    async def _udp_streams(self, control: _Control, count: int) -> list[Stream]:
        local = endpoint_of(control.writer.get_extra_info("sockname"))
        sock = self._ctx.ns.sockets.udp_bind(local.ip, self._port)
        control.cleanup.callback(sock.close)
        streams: dict[object, UdpStream] = {}
        joined: asyncio.Queue[UdpStream] = asyncio.Queue(count)

        def on_arrival() -> None:
            while (datagram := sock.receive()) is not None:
                if datagram.source in streams:
                    streams[datagram.source].count(datagram.data)
                elif len(streams) < count:
                    streams[datagram.source] = UdpStream(self._ctx, sock, datagram.source)
                    joined.put_nowait(streams[datagram.source])

        sock.notify = on_arrival
        for _ in range(count):
            sock.send(_UDP_WELCOME, (await joined.get()).remote)
        return list(streams.values())


def _abort(writer: asyncio.StreamWriter) -> None:
    """End a data stream without sending what it has buffered."""
    writer.transport.abort()


def _settings_of(message: dict[str, Any]) -> Settings:
    for name in _NOT_EMULATED:
        if message.get(name):
            raise _TestError(f"the client's parameter '{name}' is not emulated")
    numbers = [message.get(name, 0) for name in ("time", "parallel", "len", "bandwidth")]
    if not all(isinstance(each, int) and 0 <= each < 1 << 64 for each in numbers):
        raise _TestError("unable to receive parameters from client")
    seconds, parallel, length, rate = numbers
    udp, reverse = bool(message.get("udp")), bool(message.get("reverse"))
    settings = Settings(udp, min(seconds, MAX_SECONDS), parallel, reverse, length, rate)
    if problem := _problem(settings):
        raise _TestError(problem)
    return settings


COMMAND: Final = Command(
    iperf3,
    usage="iperf3 -s [-1] | -c HOST [-Ru] [-t SECONDS] [-P STREAMS] [-b RATE] [-l BYTES] "
    "[-p PORT] [-i SECONDS]",
    in_images=("netshoot", "network-multitool", "iperf3"),
    interruptible=True,
)
