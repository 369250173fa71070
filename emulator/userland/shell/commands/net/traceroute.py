"""traceroute, with the output of Dmitry Butskoy's version: UDP, ICMP or TCP probes."""

from __future__ import annotations

import asyncio
from typing import Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import ip_version, parse_address
from podwire.emulator.net.stack.ip.family import family_of
from podwire.emulator.net.stack.packet import IcmpError
from podwire.emulator.net.stack.sock.errors import PacketTooLongError, source_for
from podwire.emulator.net.wire import ipv4, tcp, udp
from podwire.emulator.userland.shell.commands.net.probes import (
    Prober,
    Reply,
    Target,
    find_target,
    host_names,
    require_route_through,
    routed,
)
from podwire.emulator.userland.shell.context import (
    Command,
    ShellContext,
    os_error_text,
    whole_number,
)
from podwire.emulator.userland.shell.names import ResolveError, version_of
from podwire.emulator.userland.shell.options import Arguments, OptionError, Syntax, not_emulated

FIRST_PORT: Final = 33434
# Probes sent at the same time (traceroute -N).
SIMULTANEOUS: Final = 16
# The bytes of a probe after its IP header, by IP version; busybox sends fewer.
PROBE_BYTES: Final = 40
_BUSYBOX_PROBE_BYTES: Final = {4: 26, 6: 32}
MAX_PACKET_BYTES: Final = 65000
# A larger value of -z means milliseconds.
MAX_PAUSE_S: Final = 10
SYNTAX: Final = Syntax(
    "4 6 F|dont-fragment f|first= I|icmp T|tcp U|udp i|interface= m|max-hops= "
    "N|sim-queries= n p|port= q|queries= s|source= w|wait= z|sendwait=",
    inert="d|debug",
    missing="g|gateway t|tos l|flowlabel r e|extensions A|as-path-lookups "
    "M|module O|options D|dccp P|protocol V v sport fwmark mtu back",
    most=2,
    status=2,
)
# By option: the protocol, the default port, and whether each probe takes the next port.
_METHODS: Final = {
    "": (udp.PROTO, FIRST_PORT, True),
    "I": (ipv4.ICMP, 1, True),
    "T": (tcp.PROTO, 80, False),
    "U": (udp.PROTO, 53, False),
}
# By IP version and the code of "destination unreachable".
_MARKS: Final = {
    4: {0: "!N", 1: "!H", 2: "!P", 9: "!X", 10: "!X", 13: "!X"},
    6: {0: "!N", 1: "!X", 2: "!H", 3: "!H"},
}
# By option: its default, its maximum, and the message for a value that is out of range.
_RANGES: Final = {
    "m": (30, 255, "max hops cannot be more than 255"),
    "f": (1, 255, "first hop out of range"),
    "q": (3, 10, "no more than 10 probes per hop"),
}
USAGE = """Usage:
  traceroute [ -46FITnU ] [ -f first_ttl ] [ -m max_ttl ] [ -N squeries ] [ -p port ] \
[ -q nqueries ] [ -s src_addr ] [ -w MAX ] host [ packetlen ]
"""


def render_hop(ttl: int, replies: list[Reply | None], names: dict[int, str] | None) -> str:
    """The line of one hop; without ``names``, only addresses are shown."""
    line = f"{ttl:2d} "
    shown = None
    for reply in replies:
        if reply is None:
            line += " *"
            continue
        if reply.source != shown:
            shown = reply.source
            text = str(Target(reply.source, reply.device))
            line += f" {text}" if names is None else f" {names.get(reply.source, text)} ({text})"
        line += f"  {reply.rtt_ms:.3f} ms"
        if reply.is_error(IcmpError.TOO_BIG):
            line += f" !F-{reply.mtu}"
        elif reply.icmp_type and reply.final and not reply.is_error(IcmpError.PORT_UNREACHABLE):
            line += f" {_MARKS[ip_version(reply.source)].get(reply.code, f'!<{reply.code}>')}"
    return line + "\n"


def _count(args: Arguments, letter: str) -> int:
    default, most, message = _RANGES[letter]
    number = args.number(letter, default)
    if not 1 <= number <= most:
        raise UsageError(message)
    return number


class _Trace:
    """One run; raises UsageError with traceroute's message for an invalid value."""

    def __init__(self, ctx: ShellContext, args: Arguments) -> None:
        self._ctx, self._args = ctx, args
        method = next((name for name, _ in reversed(args.options) if name in _METHODS), "")
        self._proto, port, self._counts_up = _METHODS[method]
        self._port = args.number("p", port)
        if not 1 <= self._port <= 65535:
            raise UsageError(f"Cannot handle `-p' option with arg `{self._port}' (argc 1)")
        self._ttls = range(_count(args, "f"), _count(args, "m") + 1)
        if not self._ttls:
            raise UsageError("first hop out of range")
        self._queries = _count(args, "q")
        self._slots = asyncio.Semaphore(args.number("N", SIMULTANEOUS, 1))
        # HERE and NEAR after a comma only shorten the wait for a reply that does not come.
        longest = [(name, value.partition(",")[0]) for name, value in args.options]
        self._wait_s = Arguments(longest, [], args.status).seconds("w", 5.0)
        pause = args.seconds("z", 0.0)
        is_in_ms = ctx.style == "busybox" or pause > MAX_PAUSE_S
        self._pause_s = pause / 1000 if is_in_ms else pause
        self._pausing = asyncio.Lock()
        self._source = parse_address(args.value("s", "0.0.0.0"))
        self._size: int | None = None
        for text in args.operands[1:]:
            size = whole_number(text)
            if size is None or size > MAX_PACKET_BYTES:
                raise UsageError(f'Cannot handle "packetlen" cmdline arg `{text}\' on position 2')
            if method == "T":
                raise not_emulated("a packet length with -T", 2)
            self._size = size

    def _size_for(self, target: Target) -> int:
        if self._size is not None:
            return max(self._size, target.headers)
        family = family_of(target.ip)
        if self._ctx.style == "busybox" and self._proto != tcp.PROTO:
            return family.header_len + _BUSYBOX_PROBE_BYTES[family.version]
        return family.header_len + PROBE_BYTES

    async def run(self, host: str, target: Target) -> int:
        ctx, args, size = self._ctx, self._args, self._size_for(target)
        if self._source and ip_version(self._source) != ip_version(target.ip):
            ctx.err("IP version mismatch in addresses specified\n")
            return 2
        if (device := args.value("i")) is not None and target.device != device:
            require_route_through(ctx, device, target.ip)
        sent_to = routed(ctx, target)
        prober = Prober(ctx, sent_to, self._proto, self._wait_s, self._source, "F" in args)
        ctx.out(f"traceroute to {host} ({target}), {self._ttls[-1]} hops max, {size} byte packets")
        ttls = [ttl for ttl in self._ttls for _ in range(self._queries)]
        failure = ""
        try:
            async with asyncio.TaskGroup() as group:
                tasks = [
                    group.create_task(self._probe(prober, ttl, number), name=f"traceroute.{number}")
                    for number, ttl in enumerate(ttls)
                ]
                await self._print_hops(tasks)
                for pending in tasks:
                    pending.cancel()
        except* OSError as failures:
            first = failures.exceptions[0]
            failure = f"connect: {os_error_text(first) if isinstance(first, OSError) else first}"
        if failure:
            ctx.err(f"\n{failure}\n")
        return 1 if failure else 0

    async def _probe(self, prober: Prober, ttl: int, number: int) -> Reply | None:
        async with self._slots:
            if self._pause_s and number:
                async with self._pausing:
                    await asyncio.sleep(self._pause_s)
            port = self._port + number & 0xFFFF if self._counts_up else self._port
            try:
                return await prober.probe(ttl, port, self._size_for(prober.target))
            except PacketTooLongError as error:
                local = source_for(self._ctx.ns, prober.source, *prober.target)
                kind, code = family_of(local).icmp_errors[IcmpError.TOO_BIG]
                return Reply(local, 0.0, 0, kind, code, error.mtu)

    async def _print_hops(self, tasks: list[asyncio.Task[Reply | None]]) -> None:
        ctx = self._ctx
        names = None if "n" in self._args else host_names(ctx)
        for row, ttl in enumerate(self._ttls):
            start = row * self._queries
            replies = [await task for task in tasks[start : start + self._queries]]
            ctx.out(("" if row else "\n") + render_hop(ttl, replies, names))
            await ctx.stdout.drain()
            if ctx.interrupt.is_set() or any(reply and reply.final for reply in replies):
                return


async def traceroute(ctx: ShellContext, argv: list[str]) -> int:
    """Print each hop with the times of its probes."""
    args = SYNTAX.parse(argv)
    try:
        trace = _Trace(ctx, args)
    except OptionError:
        raise
    except UsageError as error:
        ctx.err(f"{error}\n")
        return 2
    if not args.operands:
        ctx.err(COMMAND.usage)
        return 2
    host = args.operands[0]
    try:
        version = 6 if argv[0].endswith("6") else version_of(args.flags)
        target = await find_target(ctx, host, version)
    except ResolveError as error:
        ctx.err(
            f"{host}: {error}\n"
            f'Cannot handle "host" cmdline arg `{host}\' on position 1 (argc {argv.index(host)})\n'
        )
        return 2
    return await trace.run(host, target)


COMMAND: Final = Command(traceroute, usage=USAGE)
