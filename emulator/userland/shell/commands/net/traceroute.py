"""traceroute, with the output of Dmitry Butskoy's version: UDP or ICMP probes with rising TTL."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip, parse_ip
from podwire.emulator.net.stack.sock.tcp import Endpoint
from podwire.emulator.userland.shell.context import (
    Command,
    ShellContext,
    os_error_text,
    parse_seconds,
)
from podwire.emulator.userland.shell.input import split_options
from podwire.emulator.userland.shell.names import ResolveError, parse_hosts, resolve

FIRST_PORT = 33434
# Probes sent at the same time (traceroute -N).
SIMULTANEOUS = 16
PACKET_BYTES = 60
_MARKS = {0: "!N", 1: "!H", 2: "!P", 9: "!X", 10: "!X", 13: "!X"}
_WITH_VALUE = "mfqwpNszi"
USAGE = """Usage:
  traceroute [ -46dFITnreAUDV ] [ -f first_ttl ] [ -m max_ttl ] [ -N squeries ] [ -p port ] \
[ -q nqueries ] [ -s src_addr ] [ -w MAX,HERE,NEAR ] host [ packetlen ]
"""


@dataclass(slots=True)
class Options:
    """The command line."""

    host: str = ""
    max_ttl: int = 30
    first_ttl: int = 1
    queries: int = 3
    wait_s: float = 5.0
    port: int = FIRST_PORT
    numeric: bool = False
    icmp: bool = False


class Reply(NamedTuple):
    """The reply to one probe; ``mark`` is ``!H`` etc., ``final`` means that the trace ends."""

    source: int
    rtt_ms: float
    mark: str
    final: bool


@dataclass(slots=True)
class Hop:
    """The answers for one TTL, in the order of the probes; None for a probe without an answer."""

    ttl: int
    answers: list[Reply | None] = field(default_factory=list)


def parse_options(argv: list[str]) -> Options:
    """Parse the command line; raises UsageError with traceroute's message."""
    options = Options()
    for letter, value in split_options(argv, _WITH_VALUE):
        if not letter:
            # The packet's length may follow the host.
            options.host = options.host or value
        elif letter in _WITH_VALUE:
            _value(options, letter, value)
        elif letter == "n":
            options.numeric = True
        elif letter == "I":
            options.icmp = True
        elif letter not in "46drUbl":
            raise UsageError(f"Bad option `-{letter}' (argc 1)")
    return options


def _value(options: Options, letter: str, value: str) -> None:
    if letter in "Nszi":
        return
    number = parse_seconds(value.partition(",")[0])
    if number is None:
        raise UsageError(f"Cannot handle `-{letter}' option with arg `{value}' (argc 1)")
    match letter:
        case "m":
            if not 1 <= number <= 255:
                raise UsageError("max hops cannot be more than 255")
            options.max_ttl = int(number)
        case "f":
            if not 1 <= number <= 255:
                raise UsageError("first hop out of range")
            options.first_ttl = int(number)
        case "q":
            if not 1 <= number <= 10:
                raise UsageError("no more than 10 probes per hop")
            options.queries = int(number)
        case "w":
            options.wait_s = number
        case "p":
            if not 1 <= number <= 65535:
                raise UsageError(f"Cannot handle `-p' option with arg `{value}' (argc 1)")
            options.port = int(number)


def render_hop(hop: Hop, names: dict[int, str]) -> str:
    """The line of one hop; ``names`` maps addresses to names, if empty only addresses are shown."""
    line = f"{hop.ttl:2d} "
    shown = None
    for reply in hop.answers:
        if reply is None:
            line += " *"
            continue
        if reply.source != shown:
            shown = reply.source
            text = format_ip(reply.source)
            line += f" {names.get(reply.source, text)} ({text})" if names else f" {text}"
        line += f"  {reply.rtt_ms:.3f} ms"
        if reply.mark:
            line += f" {reply.mark}"
    return line + "\n"


class Prober:
    """Sends probes and waits for their answers."""

    def __init__(self, ctx: ShellContext, options: Options, address: str) -> None:
        self._ctx = ctx
        self._options = options
        self._address = address
        self._slots = asyncio.Semaphore(SIMULTANEOUS)

    async def probe(self, ttl: int, number: int) -> Reply | None:
        async with self._slots:
            if self._options.icmp:
                return await self._echo(ttl, number)
            return await self._datagram(ttl, number)

    async def _echo(self, ttl: int, number: int) -> Reply | None:
        result = await self._ctx.network.ping(
            self._address, seq=number + 1, ttl=ttl, timeout=self._options.wait_s
        )
        if result is None:
            return None
        reply = result.answer
        final = reply.icmp_type != 11
        mark = _MARKS.get(reply.code, "") if reply.icmp_type == 3 else ""
        return Reply(reply.source, result.rtt_s * 1000, mark, final)

    async def _datagram(self, ttl: int, number: int) -> Reply | None:
        clock = self._ctx.clock
        remote = Endpoint(parse_ip(self._address), self._options.port + number & 0xFFFF)
        sock = self._ctx.network.sockets.udp_bind(0, 0)
        arrived = asyncio.Event()
        sock.notify = arrived.set
        sock.want_reports = True
        try:
            began = clock.monotonic()
            sock.send(bytes(PACKET_BYTES - 28), remote, ttl=ttl)
            async with asyncio.timeout(self._options.wait_s):
                while True:
                    await arrived.wait()
                    arrived.clear()
                    took = (clock.monotonic() - began) * 1000
                    if sock.reports:
                        report = sock.reports.popleft()
                        final = report.icmp_type == 3
                        mark = _MARKS.get(report.code, "") if final else ""
                        return Reply(report.reporter, took, mark, final)
                    if (datagram := sock.receive()) is not None:
                        return Reply(datagram.source.ip, took, "", final=True)
        except TimeoutError:
            return None
        finally:
            sock.close()


async def traceroute(ctx: ShellContext, argv: list[str]) -> int:
    """Print each hop with the times of its probes."""
    try:
        options = parse_options(argv)
    except UsageError as error:
        ctx.err(f"{error}\n")
        return 2
    if not options.host:
        ctx.err(COMMAND.usage)
        return 2
    try:
        address = await resolve(ctx, options.host)
    except ResolveError:
        ctx.err(
            f"{options.host}: Name or service not known\n"
            f'Cannot handle "host" cmdline arg `{options.host}\' on position 1 (argc 1)\n'
        )
        return 2
    size = 46 if ctx.style == "busybox" else PACKET_BYTES
    ctx.out(
        f"traceroute to {options.host} ({address}), {options.max_ttl} hops max, {size} byte packets"
    )
    prober = Prober(ctx, options, address)
    failure = ""
    try:
        async with asyncio.TaskGroup() as group:
            tasks = _start(group, prober, options)
            await _print_hops(ctx, options, tasks)
            for pending in (task for row in tasks for task in row):
                pending.cancel()
    except* OSError as failures:
        first = failures.exceptions[0]
        failure = os_error_text(first) if isinstance(first, OSError) else str(first)
    if failure:
        ctx.err(f"\nconnect: {failure}\n")
        return 1
    return 0


def _start(
    group: asyncio.TaskGroup, prober: Prober, options: Options
) -> list[list[asyncio.Task[Reply | None]]]:
    rows = []
    number = 0
    for ttl in range(options.first_ttl, options.max_ttl + 1):
        row = []
        for _ in range(options.queries):
            row.append(group.create_task(prober.probe(ttl, number), name=f"traceroute.{number}"))
            number += 1
        rows.append(row)
    return rows


async def _print_hops(
    ctx: ShellContext, options: Options, rows: list[list[asyncio.Task[Reply | None]]]
) -> None:
    names = {} if options.numeric else _names(ctx)
    for ttl, row in enumerate(rows, options.first_ttl):
        hop = Hop(ttl, [await task for task in row])
        if ttl == options.first_ttl:
            ctx.out("\n")
        shown = names
        if not options.numeric:
            shown = names or {-1: ""}
        ctx.out(render_hop(hop, shown))
        await ctx.stdout.drain()
        if any(reply is not None and reply.final for reply in hop.answers):
            return
        if ctx.interrupt.is_set():
            return


def _names(ctx: ShellContext) -> dict[int, str]:
    """The addresses in /etc/hosts with their first names; there is no other reverse lookup."""
    try:
        table = parse_hosts(ctx.files.read("/etc/hosts").decode("utf-8", "replace"))
    except OSError:
        return {}
    names: dict[int, str] = {}
    for name, address in table.items():
        try:
            names.setdefault(parse_ip(address), name)
        except UsageError:
            continue
    return names


COMMAND: Final = Command(traceroute, usage=USAGE)
