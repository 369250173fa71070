"""ping, with the output of iputils (20221126) and of busybox."""

from __future__ import annotations

import asyncio
import contextlib
import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from podwire.emulator.base import linux
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import (
    IP_MAX,
    V6,
    address_or_none,
    format_ip,
    ip_version,
    is_multicast,
    needs_scope,
)
from podwire.emulator.net.stack.hooks import AddressType
from podwire.emulator.net.stack.packet import ICMP, Packet
from podwire.emulator.net.stack.sock.errors import PacketTooLongError
from podwire.emulator.net.wire import icmpv4
from podwire.emulator.userland.shell.commands.net.ping_report import (
    Statistics,
    error_text,
    format_ms,
    render_statistics,
)
from podwire.emulator.userland.shell.commands.net.probes import (
    Target,
    find_target,
    require_route_through,
    routed,
)
from podwire.emulator.userland.shell.commands.system.busybox import with_style_of
from podwire.emulator.userland.shell.context import (
    Command,
    ShellContext,
    os_error_text,
    parse_seconds,
)
from podwire.emulator.userland.shell.names import ResolveError, version_of
from podwire.emulator.userland.shell.options import OptionError, Syntax, not_emulated

if TYPE_CHECKING:
    from podwire.emulator.net.aio.stack import StackPing
    from podwire.emulator.net.stack.sock.ping import EchoResponse

# Seconds to wait for the last answers without -W (MAXWAIT in iputils).
LAST_ANSWER_WAIT_S = 10.0
MIN_INTERVAL_S = 0.002
MAX_PAYLOAD = {4: 65507, 6: 65527}
# ping keeps the time of sending in the payload, so a smaller one gives no round-trip time.
_TIMESTAMP_BYTES: Final = 16
_BUSYBOX_TIMESTAMP_BYTES: Final = 4
_NOT_PERMITTED: Final = (
    "ping: Do you want to ping broadcast? Then -b. If not, check your local firewall rules\n"
)
USAGE = """
Usage
  ping [options] <destination>

Options:
  <destination>      dns name or ip address
  -b                 allow pinging broadcast
  -c <count>         stop after <count> replies
  -i <interval>      seconds between sending each packet
  -n                 no dns name resolution
  -q                 quiet output
  -s <size>          use <size> as number of data bytes to be sent
  -t <ttl>           define time to live
  -w <deadline>      reply wait <deadline> in seconds
  -W <timeout>       time to wait for response

For more details see ping(8).
"""
BUSYBOX_USAGE = """BusyBox v1.36.1 (2024-06-10 07:11:47 UTC) multi-call binary.

Usage: ping [OPTIONS] HOST

Send ICMP ECHO_REQUESTs to HOST

\t-4,-6\t\tForce IP or IPv6 name resolution
\t-c CNT\t\tSend only CNT pings
\t-s SIZE\t\tSend SIZE data bytes in packets (default 56)
\t-i SECS\t\tInterval
\t-A\t\tPing as soon as reply is received
\t-t TTL\t\tSet TTL
\t-I IFACE/IP\tSource interface or IP address
\t-W SEC\t\tSeconds to wait for the first response (default 10)
\t\t\t(after all -c CNT packets are sent)
\t-w SEC\t\tSeconds until ping exits (default:infinite)
\t\t\t(can exit earlier with -c CNT)
\t-q\t\tQuiet, only display output at start/finish
\t-p HEXBYTE\tPayload pattern
"""

# Addresses are always numeric (-n).
SYNTAX: Final = Syntax(
    "4 6 a A b c= D i= I= M= n O p= q s= t= w= W=",
    inert="B d L U v",
    missing="C e f F l m N Q r R S T V",
    most=1,
)
MAX_PATTERN_BYTES: Final = 16


@dataclass(slots=True)
class Options:
    """The command line; ``count`` 0 means no limit, times are in seconds."""

    host: str = ""
    count: int = 0
    interval_s: float = 1.0
    size: int = 56
    ttl: int = 0  # 0 is ip_default_ttl
    timeout_s: float = 0.0
    deadline_s: float = 0.0
    quiet: bool = False
    broadcast: bool = False
    # -M: "want" fragments what is too large before it is sent, "do" rejects it.
    discovery: str = "want"
    source: str = ""
    pattern: bytes = b""
    # Those of -4, -6, -a (bell), -A (adaptive interval), -D (timestamps) and -O (missing replies).
    flags: frozenset[str] = frozenset()


def parse_options(argv: list[str]) -> Options:
    """Parse the command line; raises UsageError with ping's message."""
    args = SYNTAX.parse(argv)
    options = Options("".join(args.operands), quiet="q" in args, broadcast="b" in args)
    options.flags = frozenset(args.flags.intersection("46aADO"))
    if argv[0].endswith("6"):
        options.flags |= {"6"}
    if options.flags >= {"4", "6"}:
        raise UsageError("only one -4 or -6 option may be specified")
    for letter, value in args.options:
        if letter in "ciwWstIMp":
            _value(options, letter, value)
    return options


def _value(options: Options, letter: str, value: str) -> None:
    if letter == "I":
        options.source = value
        return
    if letter == "M":
        if value == "probe":
            raise not_emulated("-M probe")
        if value not in ("do", "dont", "want"):
            raise UsageError(f"invalid -M argument: {value}")
        options.discovery = value
        return
    if letter == "p":
        if not re.fullmatch(r"[0-9a-fA-F]+", value):
            raise UsageError(f"patterns must be specified as hex digits: {value}")
        pairs = re.findall("..?", value)[:MAX_PATTERN_BYTES]
        options.pattern = bytes(int(pair, 16) for pair in pairs)
        return
    number = parse_seconds(value)
    if number is None or (letter in "cst" and number != int(number)):
        raise UsageError(f"invalid argument: '{value}'")
    match letter:
        case "c":
            if number < 1:
                raise UsageError(
                    f"invalid argument: '{value}': out of range: 1 <= value <= 9223372036854775807"
                )
            options.count = int(number)
        case "i":
            if number < MIN_INTERVAL_S:
                raise UsageError(
                    "cannot flood; minimal interval allowed for user is 2ms, see man page"
                )
            options.interval_s = number
        case "s":
            _check_size(int(number), 6 if ":" in options.host or "6" in options.flags else 4)
            options.size = int(number)
        case "t":
            if not 1 <= number <= 255:
                raise UsageError(f"invalid argument: '{value}': out of range: 0 <= value <= 255")
            options.ttl = int(number)
        case "w":
            options.deadline_s = number
        case "W":
            options.timeout_s = number


def _check_size(size: int, version: int) -> None:
    if size > MAX_PAYLOAD[version]:
        raise UsageError(f"packet size {size} too large, maximum is {MAX_PAYLOAD[version]}")


async def ping(ctx: ShellContext, argv: list[str]) -> int:
    """Return 0 after any reply, 1 without a reply, 2 for other errors."""
    ctx = with_style_of(ctx, "ping")
    busybox = ctx.style == "busybox"
    try:
        options = parse_options(argv)
    except UsageError as error:
        ctx.err(f"ping: {error}\n")
        if "option" in str(error) and "only one" not in str(error):
            ctx.err(COMMAND.usage_for(ctx))
        return 1 if busybox or "invalid argument:" in str(error) else 2
    if not options.host:
        ctx.err(BUSYBOX_USAGE if busybox else "ping: usage error: Destination address required\n")
        return 1
    try:
        target = await find_target(ctx, options.host, version_of(options.flags))
    except ResolveError as error:
        if busybox:
            ctx.err(f"ping: bad address '{options.host}'\n")
            return 1
        ctx.err(f"{argv[0].rpartition('/')[2]}: {options.host}: {error}\n")
        return 2
    if not busybox and _is_broadcast(ctx, target.ip):
        if not options.broadcast:
            ctx.err(_NOT_PERMITTED)
            return 2
        ctx.err("WARNING: pinging broadcast address\n")
    source = await _source_of(ctx, options.source, target)
    if options.pattern and not busybox and not options.quiet:
        ctx.out(f"PATTERN: 0x{options.pattern.hex()}\n")
    try:
        opened = ctx.network.open_ping(str(source) if source.ip else "")
    except OSError as error:
        if linux.errno_of(error) != linux.EACCES:
            call = "bind icmp socket" if target.ip > IP_MAX else "bind"
            ctx.err(f"ping: {call}: {os_error_text(error)}\n")
        elif busybox:
            ctx.err("ping: permission denied (are you root?)\n")
        else:
            ctx.err("ping: socket: Operation not permitted\n")
        return 1 if busybox else 2
    with opened as sock:
        return await _Session(ctx, options, target, sock, source, busybox=busybox).run()


def _is_broadcast(ctx: ShellContext, ip: int) -> bool:
    return 0 < ip <= IP_MAX and ctx.ns.address_type(ip) is AddressType.BROADCAST


async def _source_of(ctx: ShellContext, source: str, target: Target) -> Target:
    """The source address of ``-I``, which can be an address or a device; 0 without the option."""
    if not source:
        return Target(0)
    if address_or_none(source.partition("%")[0]) is not None:
        try:
            return await find_target(ctx, source, ip_version(target.ip))
        except ResolveError as error:
            raise OptionError(f"{source}: {error}", 2) from None
    if source not in ctx.ns.devices:
        if target.ip > IP_MAX:
            raise OptionError(f"unknown iface: {source}", 2)
        raise OptionError(f"SO_BINDTODEVICE {source}: No such device", 2)
    if target.ip <= IP_MAX:
        require_route_through(ctx, source, target.ip)
    ip = ctx.ns.source_address(target.ip, source) or 0
    return Target(ip, source if needs_scope(ip) else "")


class _Session:
    def __init__(
        self,
        ctx: ShellContext,
        options: Options,
        target: Target,
        sock: StackPing,
        source: Target,
        *,
        busybox: bool,
    ) -> None:
        self._ctx = ctx
        self._options = options
        self._target = target
        # The device of -I.
        self._device = options.source if options.source in ctx.ns.devices else source.device
        self._sent_to = routed(ctx, target, self._device if target.ip > IP_MAX else "")
        self._sock = sock
        self._source = source
        self._answered = asyncio.Event()
        self._busybox = busybox
        least = _BUSYBOX_TIMESTAMP_BYTES if busybox else _TIMESTAMP_BYTES
        self._stats = Statistics(is_timed=options.size >= least)
        self._sent_at: dict[int, float] = {}
        self._replied: set[int] = set()
        self._done = asyncio.Event()

    async def run(self) -> int:
        listeners = self._ctx.ns.icmp.redirect_listeners
        listeners.append(self._on_redirect)
        try:
            return await self._run()
        finally:
            listeners.remove(self._on_redirect)

    def _on_redirect(self, packet: Packet, quoted: Packet) -> None:
        data, at = quoted.data, quoted.header_len
        if self._busybox or self._options.quiet or quoted.payload_len < icmpv4.HEADER_LEN:
            return
        if quoted.proto == ICMP and icmpv4.ident_of(data, at) == self._sock.ident:
            gateway = format_ip(icmpv4.gateway_of(packet.data, packet.header_len))
            start = f"From {format_ip(packet.src)}: icmp_seq={icmpv4.seq_of(data, at)}"
            # The first one may arrive before the header is printed.
            asyncio.get_running_loop().call_soon(
                self._print, f"{start} Redirect Host(New nexthop: {gateway})"
            )

    async def _run(self) -> int:
        ctx, options = self._ctx, self._options
        rejection: OSError | None = None
        try:
            self._send(1)
        except OSError as error:
            if not isinstance(error, PacketTooLongError) and (self._busybox or self._lacks_route()):
                return self._no_route(error)
            rejection = error
        first = self._sent_at[1]
        self._header()
        if rejection is not None:
            self._report_rejected(rejection)
        await ctx.stdout.drain()
        limit = options.deadline_s or None
        try:
            async with asyncio.timeout(limit), asyncio.TaskGroup() as group:
                tasks = [
                    group.create_task(self._receive(), name="ping.receive"),
                    group.create_task(self._send_all(), name="ping.send"),
                    group.create_task(self._watch_interrupt(), name="ping.interrupt"),
                ]
                await self._done.wait()
                for task in tasks:
                    task.cancel()
        except TimeoutError:
            pass
        last = max(self._sent_at.values())
        elapsed = (ctx.clock.monotonic() if ctx.interrupt.is_set() else last) - first
        ctx.out(render_statistics(self._stats, options.host, elapsed, busybox=self._busybox))
        needed = options.count if options.deadline_s and options.count else 1
        return 0 if self._stats.received >= needed else 1

    def _header(self) -> None:
        size, host, source = self._options.size, self._options.host, self._source
        is_ipv6 = self._target.ip > IP_MAX
        head = f"PING {host}{'' if is_ipv6 and not self._busybox else ' '}({self._target})"
        if self._busybox:
            origin = f" from {source}" if source.ip else ""
            self._ctx.out(f"{head}{origin}: {size} data bytes\n")
            return
        if source.ip:
            # For a link-local target, ping leaves the choice of the address to the kernel.
            is_unbound = needs_scope(self._target.ip) and self._options.source == self._device
            head += f" from {Target(V6) if is_unbound else source} {self._device}:"
        sizes = f"{size} data bytes" if is_ipv6 else f"{size}({size + 28}) bytes of data."
        self._ctx.out(f"{head} {sizes}\n")

    def _print(self, line: str) -> None:
        stamp = f"[{self._ctx.clock.time():.6f}] " if "D" in self._options.flags else ""
        self._ctx.out(f"{stamp}{line}\n")

    def _lacks_route(self) -> bool:
        """Whether the connect(2) fails with which ping finds its source address."""
        ns, (dst, device) = self._ctx.ns, self._sent_to
        source = self._source.ip or ns.source_address(dst, device)
        return source is None or ns.route_rejection(dst, source, device) is not None

    def _no_route(self, error: OSError) -> int:
        text = os_error_text(error)
        if self._busybox:
            self._header()
            self._ctx.err(f"ping: sendto: {text}\n")
            return 1
        if linux.errno_of(error) == linux.EACCES and self._target.ip <= IP_MAX:
            self._ctx.err(_NOT_PERMITTED)
        else:
            self._ctx.err(f"ping: connect: {text}\n")
        return 2

    def _send(self, seq: int) -> None:
        self._stats.sent += 1
        size = self._options.size
        pattern = self._options.pattern or bytes(range(256))
        payload = (pattern * (size // len(pattern) + 1))[:size]
        self._answered.clear()
        self._replied.discard(seq)
        self._sent_at[seq] = self._ctx.clock.monotonic()
        self._sock.send(
            str(self._sent_to),
            seq,
            payload,
            ttl=self._options.ttl,
            dont_fragment=self._options.discovery != "dont",
            split=self._options.discovery in ("dont", "want"),
        )

    def _report_rejected(self, error: OSError) -> None:
        """Report a request that the kernel did not send; only one that is too long is counted."""
        if not isinstance(error, PacketTooLongError):
            self._ctx.err(f"ping: sendmsg: {os_error_text(error)}\n")
            return
        self._stats.errors += 1
        if not self._options.quiet:
            label = "mtu: " if self._target.ip > IP_MAX else "mtu="
            self._ctx.err(f"ping: local error: message too long, {label}{error.mtu}\n")
        self._stop_if_complete()

    def _stop_if_complete(self) -> None:
        replies = self._stats.received + self._stats.errors
        if self._options.count and replies >= self._options.count:
            self._done.set()

    async def _send_all(self) -> None:
        options, clock = self._options, self._ctx.clock
        begun = clock.monotonic()
        seq = 1
        # With a deadline, iputils' -c counts replies.
        while (
            not options.count or seq < options.count or (options.deadline_s and not self._busybox)
        ):
            if "A" in options.flags:
                await asyncio.sleep(MIN_INTERVAL_S)
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(self._answered.wait(), options.interval_s)
            else:
                # Relative to the start and not to the last packet, so that delays do not add up.
                await asyncio.sleep(max(0.0, begun + seq * options.interval_s - clock.monotonic()))
            if "O" in options.flags and seq & 0xFFFF not in self._replied:
                self._print(f"no answer yet for icmp_seq={seq & 0xFFFF}")
            seq += 1
            try:
                self._send(seq & 0xFFFF)
            except OSError as error:
                self._report_rejected(error)
        wait = options.timeout_s or LAST_ANSWER_WAIT_S
        if self._stats.received and not options.timeout_s:
            wait = max(2 * self._stats.max_ms / 1000, options.interval_s)
        await asyncio.sleep(wait)
        self._done.set()

    async def _receive(self) -> None:
        while True:
            reply = await self._sock.receive()
            self._note(reply)
            await self._ctx.stdout.drain()
            self._stop_if_complete()

    async def _watch_interrupt(self) -> None:
        await self._ctx.interrupt.wait()
        self._done.set()

    def _note(self, reply: EchoResponse) -> None:
        source = Target(reply.source, "" if self._busybox else reply.device)
        if not reply.is_reply:
            self._stats.errors += 1
            if not self._options.quiet and not self._busybox:
                self._print(f"From {source} icmp_seq={reply.seq} {error_text(reply)}")
            return
        sent_at = self._sent_at.get(reply.seq)
        if sent_at is None:
            return
        rtt_ms = (self._ctx.clock.monotonic() - self._sock.waited_s - sent_at) * 1000
        duplicate = " (DUP!)" if reply.seq in self._replied else ""
        self._replied.add(reply.seq)
        self._answered.set()
        if duplicate:
            self._stats.duplicates += 1
        else:
            self._stats.add(rtt_ms)
        if self._options.quiet:
            return
        if self._target.ip > IP_MAX and is_multicast(self._target.ip):
            duplicate = ""
        duplicate += "\a" if "a" in self._options.flags else ""
        if self._busybox:
            seq, rtt = f"seq={reply.seq - 1}", f"{rtt_ms:.3f}"
        else:
            seq, rtt = f"icmp_seq={reply.seq}", format_ms(rtt_ms)
        time = f" time={rtt} ms" if self._stats.is_timed else ""
        self._print(f"{reply.size} bytes from {source}: {seq} ttl={reply.ttl}{time}{duplicate}")


COMMAND: Final = Command(ping, usage=USAGE, busybox_usage=BUSYBOX_USAGE)
