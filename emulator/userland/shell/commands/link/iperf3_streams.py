"""The data streams of an iperf3 test, which are the same at the client and at the server."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import struct
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.aio.stack_transport import endpoint_of
from podwire.emulator.net.stack.sock.tcp import Endpoint, TcpConnection
from podwire.emulator.userland.shell.commands.link import iperf3_report as report
from podwire.emulator.userland.shell.commands.link.iperf3_report import Totals

if TYPE_CHECKING:
    from podwire.emulator.net.stack.sock.udp import UdpSocket
    from podwire.emulator.userland.shell.context import ShellContext

# A datagram starts with the time at which it was sent, and its number.
DATAGRAM_HEADER: Final = struct.Struct(">III")
_READ_BYTES: Final = 1 << 20
_PAUSE_S: Final = 0.001


class Settings(NamedTuple):
    """What the client asks for; ``rate`` is in bits per second for each stream, 0 is unlimited."""

    udp: bool
    seconds: int
    parallel: int
    reverse: bool
    length: int
    rate: int


def connection_of(ctx: ShellContext, writer: asyncio.StreamWriter) -> TcpConnection:
    """Return the socket of a stream, for what TCP_INFO reports."""
    ends = tuple(endpoint_of(writer.get_extra_info(name)) for name in ("sockname", "peername"))
    for each in ctx.ns.sockets.sockets():
        if isinstance(each.socket, TcpConnection) and (each.local, each.remote) == ends:
            return each.socket
    raise ConnectionResetError


class Stream:
    """One end of a data stream."""

    def __init__(self, ctx: ShellContext, local: Endpoint, remote: Endpoint) -> None:
        self._ctx = ctx
        self.local = local
        self.remote = remote
        self._totals = Totals()

    def totals(self) -> Totals:
        """Return a snapshot of the counters."""
        return replace(self._totals)

    async def send(self, settings: Settings) -> None:
        """Send blocks at the requested rate until cancelled, or until the stream fails."""
        clock = self._ctx.clock
        began = clock.monotonic()
        with contextlib.suppress(OSError):
            while True:
                before = clock.monotonic()
                await self._send_block(settings.length)
                now = clock.monotonic()
                if settings.rate:
                    await asyncio.sleep(began + self._totals.octets * 8 / settings.rate - now)
                else:
                    # Virtual time passes only while tasks sleep.
                    await asyncio.sleep(0 if now > before else _PAUSE_S)

    async def _send_block(self, length: int) -> None:
        raise NotImplementedError

    async def receive(self) -> None:
        """Count what arrives until cancelled."""


class TcpStream(Stream):
    """A TCP connection."""

    def __init__(
        self, ctx: ShellContext, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        self._connection = connection_of(ctx, writer)
        super().__init__(ctx, self._connection.local, self._connection.remote)
        self._reader, self._writer = reader, writer

    def totals(self) -> Totals:
        """See ``Stream``."""
        sender = self._connection.snd
        return replace(self._totals, retransmits=sender.retransmits, cwnd=sender.cc.cwnd)

    async def _send_block(self, length: int) -> None:
        self._writer.write(bytes(length))
        self._totals.octets += length
        await self._writer.drain()

    async def receive(self) -> None:
        """See ``Stream``."""
        with contextlib.suppress(OSError):
            while data := await self._reader.read(_READ_BYTES):
                self._totals.octets += len(data)


class UdpStream(Stream):
    """Numbered datagrams; the owner of the socket passes those that arrive to ``count``."""

    def __init__(self, ctx: ShellContext, sock: UdpSocket, remote: Endpoint) -> None:
        super().__init__(ctx, sock.local, remote)
        self._socket = sock
        self._transit_s: float | None = None

    async def _send_block(self, length: int) -> None:
        totals = self._totals
        seconds, rest = divmod(round(self._ctx.clock.monotonic() * 1e6), 1_000_000)
        numbers = (seconds & 0xFFFFFFFF, rest, totals.packets + 1 & 0xFFFFFFFF)
        self._socket.send(DATAGRAM_HEADER.pack(*numbers).ljust(length, b"\0"), self.remote)
        totals.packets += 1
        totals.octets += length

    def count(self, data: bytes) -> None:
        """Update the loss, and the jitter of RFC 3550."""
        if len(data) < DATAGRAM_HEADER.size:
            return
        totals = self._totals
        seconds, rest, number = DATAGRAM_HEADER.unpack_from(data)
        totals.octets += len(data)
        if number > totals.packets:
            totals.lost += number - totals.packets - 1
            totals.packets = number
        elif totals.lost:
            totals.lost -= 1  # it was late, not lost
        transit_s = self._ctx.clock.monotonic() - seconds - rest / 1e6
        if self._transit_s is not None:
            totals.jitter_s += (abs(transit_s - self._transit_s) - totals.jitter_s) / 16
        self._transit_s = transit_s


class Measurement:
    """Runs the streams of one end and prints their figures."""

    def __init__(
        self, ctx: ShellContext, settings: Settings, streams: list[Stream], *, sending: bool
    ) -> None:
        self._ctx, self._settings, self._streams, self._sending = ctx, settings, streams, sending
        self._names = [str(5 + 2 * number) for number in range(len(streams))]
        self.totals = [Totals() for _ in streams]
        self.elapsed_s = 0.0
        self._began = ctx.clock.monotonic()

    async def run(self, until: list[asyncio.Task[object]], interval_s: float) -> None:
        """Transfer data until one of the tasks finishes."""
        ctx, settings = self._ctx, self._settings
        for name, stream in zip(self._names, self._streams, strict=True):
            ends = [f"{format_ip(end.ip)} port {end.port}" for end in (stream.local, stream.remote)]
            ctx.out(f"[{name:>3}] local {ends[0]} connected to {ends[1]}\n")
        ctx.out(report.heading(udp=settings.udp, sending=self._sending))
        tasks = [
            asyncio.create_task(
                each.send(settings) if self._sending else each.receive(), name="iperf3.stream"
            )
            for each in self._streams
        ]
        try:
            for number in itertools.count(1):
                await ctx.stdout.drain()
                left = self._began + number * interval_s - ctx.clock.monotonic()
                done, _ = await asyncio.wait(
                    until, timeout=left if interval_s else None, return_when=asyncio.FIRST_COMPLETED
                )
                self._sample(interval_s)
                if done:
                    return
        finally:
            for task in tasks:
                task.cancel()

    def _sample(self, interval_s: float) -> None:
        before, start = self.totals, self.elapsed_s
        self.totals = [each.totals() for each in self._streams]
        self.elapsed_s = self._ctx.clock.monotonic() - self._began
        if self.elapsed_s - start < interval_s / 10:
            return  # the short remainder at the end counts only in the summary
        if start and len(before) > 1:
            self._ctx.out(report.RULE)
        counts = [now.since(old) for now, old in zip(self.totals, before, strict=True)]
        rows = self._rows(counts, (start, self.elapsed_s), sending=self._sending, final=False)
        self._ctx.out("".join(rows))

    def _rows(
        self, counts: list[Totals], span: tuple[float, float], *, sending: bool, final: bool
    ) -> list[str]:
        named = list(zip(self._names, counts, strict=True))
        if len(counts) > 1:
            named.append(("SUM", report.total(counts)))
        udp = self._settings.udp
        return [report.line(x, span, y, udp=udp, sending=sending, final=final) for x, y in named]

    def summarize(self, peer: tuple[list[Totals], float] | None) -> None:
        """Print the totals of this end, and those of the peer with its duration."""
        ends = {self._sending: (self.totals, self.elapsed_s)}
        if peer is not None:
            ends[not self._sending] = peer
        title = report.heading(udp=self._settings.udp, sending=True in ends, final=True)
        tables = [
            self._rows(counts, (0.0, seconds), sending=sending, final=True)
            for sending, (counts, seconds) in sorted(ends.items(), reverse=True)
        ]
        rows = itertools.chain.from_iterable(zip(*tables, strict=True))
        self._ctx.out("".join([report.RULE, title, *rows]))
