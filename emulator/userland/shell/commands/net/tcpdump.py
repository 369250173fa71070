"""tcpdump: the packets that cross the interfaces of a node or pod, or those of a file."""

from __future__ import annotations

import asyncio
import re
import time
from functools import partial
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.text.phrases import counted
from podwire.emulator.net.addr import BROADCAST_MAC, format_mac, parse_address
from podwire.emulator.net.wire import ethernet
from podwire.emulator.userland.shell.commands.net import packet_text
from podwire.emulator.userland.shell.commands.net.capture_file import (
    ETHERNET,
    OUTGOING,
    RAW,
    SECOND_NS,
    SLL,
    SLL2,
    SNAPSHOT,
    Cooked,
    LinkType,
    Reader,
    Record,
    Writer,
)
from podwire.emulator.userland.shell.commands.net.packet_filter import (
    UnknownHostError,
    parse_filter,
)
from podwire.emulator.userland.shell.context import Command, ShellContext, whole_number
from podwire.emulator.userland.shell.names import ResolveError, resolve_all
from podwire.emulator.userland.shell.options import Arguments, OptionError, Syntax, not_emulated

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Sequence
    from typing import Any

    from podwire.emulator.net.stack.devices.base import Device
    from podwire.emulator.userland.shell.commands.net.packet_filter import Seen, Test

# Packets that wait to be printed; further ones are dropped, as when the kernel's buffer is full.
MAX_WAITING: Final = 4096
_PACKET_KINDS: Final = {0: "In", 1: "B", 2: "M", 3: "P", OUTGOING: "Out"}
_SINCE_LAST, _SINCE_FIRST = 3, 5  # -ttt and -ttttt
# Output is always numeric (-f, -n, -N) and unbuffered (-l, -U).  The options after --immediate-mode
# tune the capture, or concern protocols that are not decoded.
SYNTAX: Final = Syntax(
    "A c= C= D|list-interfaces e f F= G= i|interface= J|list-time-stamp-types "
    "K|dont-verify-checksums l L|list-data-link-types n N p|no-promiscuous-mode q Q|direction= r= "
    "s|snapshot-length= S|absolute-tcp-sequence-numbers t T= U|packet-buffered v w= W= x X "
    "y|linktype= z= #|number micro nano immediate-mode b B|buffer-size= E= H j|time-stamp-type= "
    "m= M= O|no-optimize u Z|relinquish-privileges=",
    missing="d h I|monitor-mode V count print time-stamp-precision",
)
_SUPPRESSED: Final = "tcpdump: verbose output suppressed, use -v[v]... for full protocol decode\n"


async def tcpdump(ctx: ShellContext, argv: list[str]) -> int:
    """Print packets until the count of ``-c``, the end of the file of ``-r``, or Ctrl-C."""
    args = SYNTAX.parse(argv)
    devices = ctx.ns.devices
    numbered = {str(number): each for number, each in enumerate([*devices, "any"], 1)}
    if "D" in args:
        ctx.out("".join(f"{number}.{each}\n" for number, each in numbered.items()))
        return 0
    _validate(args)
    if "r" in args:
        await _read(ctx, args)
        return 0
    usual = next((name for name, device in devices.items() if name != "lo" and device.up), "lo")
    name = args.value("i", usual)
    name = name if name in devices else numbered.get(name, name)
    if name != "any" and name not in devices:
        raise OptionError(f"{name}: No such device exists\n(No such device exists)")
    if name != "any" and not devices[name].up:
        raise OptionError(f"{name}: That device is not up")
    links = (SLL, SLL2) if name == "any" else (ETHERNET if devices[name].ethernet else RAW,)
    chosen = args.value("y", links[-1].name).upper()
    if "J" in args:
        ctx.out(f"Time stamp types for {name} (use option -j to set):\n  host (Host)\n")
    elif "L" in args:
        ctx.out(f"Data link types for {name} (use option -y to set):\n")
        ctx.out("".join(f"  {each}\n" for each in links))
    elif link := next((each for each in links if each.name == chosen), None):
        await _capture(ctx, args, name, link)
    else:
        raise OptionError(f"{chosen} is not one of the DLTs supported by this device")
    return 0


def _validate(args: Arguments) -> None:
    if args.value("T", "vxlan") != "vxlan":
        raise not_emulated(f"-T {args.value('T')}")
    if args.flags >= {"w", "z"} and args.flags & {"C", "G"}:
        raise not_emulated("-z")
    if args.value("Q", "inout") not in ("in", "out", "inout"):
        raise OptionError(f"unknown capture direction `{args.value('Q')}'")
    if len(args.values("t")) > _SINCE_FIRST:
        raise OptionError("only -t, -tt, -ttt, -tttt and -ttttt are supported")
    for name, what in (("c", "packet count"), ("B", "packet buffer size")):
        if not whole_number(args.value(name, "1")):
            raise OptionError(f"invalid {what} {args.value(name)}")


async def _compile(ctx: ShellContext, args: Arguments, link: LinkType) -> Test:
    words = args.operands
    if path := args.value("F"):
        lines = ctx.files.read(ctx.path(path)).decode(errors="replace").splitlines()
        words = [line.partition("#")[0] for line in lines]
    if "r" in args and link in (ETHERNET, RAW) and re.search("(in|out)bound", " ".join(words)):
        reason = f"not supported on {link.description} when reading savefiles"
        raise OptionError(f"inbound/outbound {reason}")
    hosts: dict[str, Sequence[int]] = {}
    while True:
        try:
            return parse_filter(words, hosts=hosts, has_ethernet=link is ETHERNET)
        except UnknownHostError as unknown:
            try:
                found = await resolve_all(ctx, unknown.name)
                hosts[unknown.name] = [parse_address(each) for each in found]
            except ResolveError:
                raise OptionError(str(unknown)) from None
        except UsageError as error:
            raise OptionError(str(error)) from None


async def _read(ctx: ShellContext, args: Arguments) -> None:
    """Process the packets of a file."""
    name = args.value("r", "-")
    reader = Reader(ctx, name)
    link, snapshot = await reader.header()
    ctx.err(f"reading from file {name}, link-type {link}, snapshot length {snapshot}\n")
    if link is SLL2:
        ctx.err("Warning: interface names might be incorrect\n")
    wanted = await _compile(ctx, args, link)

    async def next_match() -> Record | None:
        while record := await reader.record():
            if wanted(record.seen(link)):
                break
            await asyncio.sleep(0)
        return record

    await _Output(ctx, args, link, snapshot).run(next_match)


async def _capture(ctx: ShellContext, args: Arguments, name: str, link: LinkType) -> None:
    """Process the packets of an interface, or of ``any``."""
    snapshot = args.number("s", 0, most=SNAPSHOT) or SNAPSHOT
    wanted = await _compile(ctx, args, link)
    output = _Output(ctx, args, link, snapshot)
    waiting: asyncio.Queue[Record] = asyncio.Queue(MAX_WAITING)
    direction = args.value("Q")
    received = dropped = 0

    def sink(device: Device, at: float, frame: bytes, outbound: bool) -> None:
        nonlocal received, dropped
        # On lo, libpcap shows only the received copy.
        if (device.name == "lo" and outbound) or direction == ("in" if outbound else "out"):
            return
        data = _cook(link, device, bytes(frame), outbound) if name == "any" else bytes(frame)
        epoch = ctx.clock.time() - ctx.kernel.clock()
        record = Record(round((epoch + at) * 1_000_000) * 1000, data, len(data))
        if wanted(record.seen(link, outbound=outbound)):
            received += 1
            if waiting.full():
                dropped += 1
            else:
                waiting.put_nowait(record._replace(data=data[:snapshot]))

    if name == "any" or "y" in args:
        ctx.err(f"tcpdump: data link type {link.name}\n")
    ctx.err("tcpdump: " if args.flags & {"v", "w"} else _SUPPRESSED)
    ctx.err(f"listening on {name}, link-type {link}, snapshot length {snapshot} bytes\n")
    promiscuous = name != "any" and "p" not in args
    handles = [
        ctx.kernel.capture(ctx.ns, each, partial(sink, device), promiscuous=promiscuous)
        for each, device in ctx.ns.devices.items()
        if name in (each, "any")
    ]
    try:
        await output.run(waiting.get)
    finally:
        for handle in handles:
            handle.close()
        ctx.err(
            f"{counted(output.count, 'packet')} captured\n"
            f"{counted(received, 'packet')} received by filter\n"
            f"{dropped} packets dropped by kernel\n"
        )


def _cook(link: LinkType, device: Device, frame: bytes, outbound: bool) -> bytes:
    """Replace the link-layer header of a frame with that of ``any``."""
    seen = Record(0, frame, len(frame)).seen(ETHERNET if device.ethernet else RAW)
    kind, source = 0, b""
    if device.ethernet:
        to, source = ethernet.destination(frame), ethernet.source(frame)
        kind = 1 if to == BROADCAST_MAC else 2 if ethernet.is_group(to) else 0
    hardware = 772 if device.name == "lo" else 1 if device.ethernet else 768  # ARPHRD_*
    header = Cooked(seen.ethertype, device.index, hardware, OUTGOING if outbound else kind, source)
    return header.pack(link) + seen.packet


class _Output:
    """Prints packets, or writes them to the file of ``-w``."""

    def __init__(self, ctx: ShellContext, args: Arguments, link: LinkType, snapshot: int) -> None:
        self._ctx = ctx
        self._link = link
        self._flags = args.flags
        self._limit = args.number("c", 0)
        self._dumps_header = any(len(args.values(name)) > 1 for name in "xXA")
        self._writer = Writer(ctx, args, link, snapshot) if "w" in args else None
        self._stamps = len(args.values("t"))
        self._printer = packet_text.LinePrinter(
            ctx.message_parsers() if "v" in args else (),
            whole_numbers="S" in args,
            verbose=len(args.values("v")),
            links="e" in args,
            quiet="q" in args,
            checksums="K" not in args,
            all_vxlan="T" in args,
        )
        # The time that -ttt and -ttttt count from.
        self._reference_ns: int | None = None
        self.count = 0

    async def run(self, source: Callable[[], Coroutine[Any, Any, Record | None]]) -> None:
        """Take packets from ``source`` until it returns None, a limit is reached, or Ctrl-C."""
        ctx = self._ctx
        interrupted = asyncio.create_task(ctx.interrupt.wait(), name="tcpdump.interrupt")
        getting: asyncio.Task[Record | None] | None = None
        try:
            await ctx.stderr.drain()
            while not self._limit or self.count < self._limit:
                getting = asyncio.create_task(source(), name="tcpdump.packet")
                await asyncio.wait((getting, interrupted), return_when=asyncio.FIRST_COMPLETED)
                if not getting.done() or (record := getting.result()) is None:
                    break
                self.count += 1
                if self._writer is None:
                    self._print(record)
                elif not self._writer.write(record):
                    break
                await ctx.stdout.drain()
        finally:
            interrupted.cancel()
            if getting is not None:
                getting.cancel()

    def _cooked_line(self, seen: Seen, length: int) -> str:
        """Describe a packet of ``any``."""
        header, flags = Cooked.parse(self._link, seen.link), self._flags
        kind = _PACKET_KINDS.get(header.kind, "?")
        text = f"{kind:>3} " if "e" in flags else ""
        if self._link is SLL2:
            devices = self._ctx.ns.devices.values()
            name = next((each.name for each in devices if each.index == header.ifindex), "?")
            text = f"{name:5} {kind:3} " + (f"ifindex {header.ifindex} " if "e" in flags else "")
        if "e" in flags:
            text += f"{format_mac(header.source)} " if len(header.source) == 6 else ""
            if "q" not in flags:
                text += f"{self._printer.link_type(seen.ethertype)}, length {length}: "
        source = header.source if len(header.source) == 6 else bytes(6)
        frame = ethernet.Frame(bytes(6), source, seen.ethertype, seen.packet)
        return text + self._printer.payload(frame.emit())

    def _print(self, record: Record) -> None:
        flags, link, seen = self._flags, self._link, record.seen(self._link)
        frame = seen.link + seen.packet
        self._printer.cut = len(frame) - len(record.data)
        if link in (ETHERNET, RAW):
            text = self._printer.line(frame, ethernet=link is ETHERNET)
        else:
            text = self._cooked_line(seen, record.length)
        number = f"{self.count:5}  " if "#" in flags else ""
        self._ctx.out(f"{number}{self._stamp(record.at_ns)}{text}\n")
        dumped = record.data if self._dumps_header else record.data[link.header_len :]
        if "X" in flags or "x" in flags:
            self._ctx.out(f"{packet_text.hex_of(dumped, with_text='X' in flags)}\n")
        elif "A" in flags:
            self._ctx.out(f"{packet_text.ascii_of(dumped)}\n")

    def _stamp(self, at_ns: int) -> str:
        """Format the time before a line, by how often ``-t`` was given."""
        if self._stamps == 1:
            return ""
        unit_ns, digits = (1, 9) if "nano" in self._flags else (1000, 6)
        at_ns -= at_ns % unit_ns
        layout = "%H:%M:%S" if self._stamps == 0 else "%Y-%m-%d %H:%M:%S"
        if self._stamps in (_SINCE_LAST, _SINCE_FIRST):
            since = at_ns if self._reference_ns is None else self._reference_ns
            self._reference_ns = at_ns if self._stamps == _SINCE_LAST else since
            layout, at_ns = f"{'-' if at_ns < since else ' '}%H:%M:%S", abs(at_ns - since)
        seconds, rest = divmod(at_ns, SECOND_NS)
        whole = seconds if self._stamps == 2 else time.strftime(layout, time.gmtime(seconds))
        return f"{whole}.{rest // unit_ns:0{digits}} "


COMMAND: Final = Command(
    tcpdump,
    usage="tcpdump [-#ADeJKlLnpqStUvxX] [-c COUNT] [-i INTERFACE | any] [-Q in|out] [-r FILE] "
    "[-s SNAPLEN] [-T vxlan] [-w FILE [-C MB] [-G SECONDS] [-W COUNT]] [-F FILE | EXPRESSION]",
    in_images=("netshoot", "network-multitool"),
)
