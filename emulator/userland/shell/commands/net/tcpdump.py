"""tcpdump: the packets that cross the interfaces of a node or pod."""

from __future__ import annotations

import asyncio
import datetime
import struct
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import BROADCAST_MAC, format_mac, parse_address
from podwire.emulator.net.wire.ethernet import (
    ETHERTYPE_IPV4,
    HEADER_LEN,
    Frame,
    destination,
    ethertype,
    is_group,
)
from podwire.emulator.userland.shell.commands.net import packet_text
from podwire.emulator.userland.shell.commands.net.packet_filter import (
    Seen,
    UnknownHostError,
    parse_filter,
)
from podwire.emulator.userland.shell.context import Command, ShellContext, whole_number
from podwire.emulator.userland.shell.names import ResolveError, resolve_all
from podwire.emulator.userland.shell.options import Arguments, OptionError, Syntax, not_emulated

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.net.stack.capture import CaptureHandle
    from podwire.emulator.userland.shell.commands.net.packet_filter import Test

SNAPSHOT: Final = 262144
# Packets that wait to be printed; further ones are dropped, as when the kernel's buffer is full.
MAX_WAITING: Final = 4096
# With a shorter snapshot, the real tool truncates its description of ordinary headers.
MIN_DECODED: Final = 96
_LINKTYPE_ETHERNET, _LINKTYPE_RAW, _LINKTYPE_COOKED = 1, 101, 276
_COOKED_HEADER_LEN: Final = 20
_PACKET_KINDS: Final = {0: "In", 1: "B", 2: "M", 4: "Out"}
_SINCE_LAST, _SINCE_FIRST = 3, 5  # -ttt and -ttttt
# Output is always numeric (-n, -N) and unbuffered (-l, -U), and no device becomes promiscuous (-p).
SYNTAX: Final = Syntax(
    "A c= D|list-interfaces e i|interface= K|dont-verify-checksums l n N p|no-promiscuous-mode q "
    "Q|direction= r= s|snapshot-length= S|absolute-tcp-sequence-numbers t T= U|packet-buffered v "
    "w= x X Z|relinquish-privileges= #|number immediate-mode",
    missing="b B|buffer-size C d E f F G h H I|monitor-mode j|time-stamp-type J L m M "
    "O|no-optimize u V W y|linktype z count print micro nano time-stamp-precision",
)
_SUPPRESSED: Final = "tcpdump: verbose output suppressed, use -v[v]... for full protocol decode\n"


class _Caught(NamedTuple):
    at: float
    device: str
    ifindex: int
    ethernet: bool
    frame: bytes
    outbound: bool

    @property
    def packet(self) -> bytes:
        """The packet without its Ethernet header."""
        return self.frame[HEADER_LEN:] if self.ethernet else self.frame

    @property
    def ethertype(self) -> int:
        """That of the frame; interfaces without Ethernet carry IPv4."""
        return ethertype(self.frame) if self.ethernet else ETHERTYPE_IPV4

    @property
    def kind(self) -> int:
        """Linux's packet type: a key of ``_PACKET_KINDS``."""
        if self.outbound or not self.ethernet:
            return 4 if self.outbound else 0
        to = destination(self.frame)
        return 1 if to == BROADCAST_MAC else 2 if is_group(to) else 0


async def tcpdump(ctx: ShellContext, argv: list[str]) -> int:
    """Print packets until the count of ``-c``, or Ctrl-C."""
    args = SYNTAX.parse(argv)
    devices = ctx.ns.devices
    numbered = {str(number): each for number, each in enumerate([*devices, "any"], 1)}
    if "D" in args:
        ctx.out("".join(f"{number}.{each}\n" for number, each in numbered.items()))
        return 0
    if "r" in args:
        raise OptionError("-r is not emulated; read files with tcpdump on the host")
    for name, emulated in (("T", "vxlan"), ("Z", "root")):
        if args.value(name, emulated) != emulated:
            raise not_emulated(f"-{name} {args.value(name)}")
    if args.value("Q", "inout") not in ("in", "out", "inout"):
        raise OptionError(f"unknown capture direction `{args.value('Q')}'")
    if len(args.values("t")) > _SINCE_FIRST:
        raise OptionError("only -t, -tt, -ttt, -tttt and -ttttt are supported")
    if 0 < args.number("s", 0, most=SNAPSHOT) < MIN_DECODED and "w" not in args:
        raise not_emulated(f"decoding with a snapshot length below {MIN_DECODED}")
    usual = next((name for name, device in devices.items() if name != "lo" and device.up), "lo")
    name = args.value("i", usual)
    name = name if name in devices else numbered.get(name, name)
    if name != "any" and name not in devices:
        raise OptionError(f"{name}: No such device exists\n(No such device exists)")
    if name != "any" and not devices[name].up:
        raise OptionError(f"{name}: That device is not up")
    count = whole_number(args.value("c", "0"))
    if count is None or ("c" in args and not count):
        raise OptionError(f"invalid packet count {args.value('c')}")
    wanted = await _compile(ctx, args.operands, name != "any" and devices[name].ethernet)
    return await _Capture(ctx, args).run(name, count, wanted)


def _flags(args: Arguments) -> set[str]:
    """The options, with ``xx`` if a dump includes the link-layer header."""
    is_doubled = any(len(args.values(name)) > 1 for name in "xXA")
    return args.flags | ({"xx"} if is_doubled else set())


async def _compile(ctx: ShellContext, words: list[str], has_ethernet: bool) -> Test:
    hosts: dict[str, Sequence[int]] = {}
    while True:
        try:
            return parse_filter(words, hosts=hosts, has_ethernet=has_ethernet)
        except UnknownHostError as unknown:
            try:
                found = await resolve_all(ctx, unknown.name)
                hosts[unknown.name] = [parse_address(each) for each in found]
            except ResolveError:
                raise OptionError(str(unknown)) from None
        except UsageError as error:
            raise OptionError(str(error)) from None


class _Capture:
    def __init__(self, ctx: ShellContext, args: Arguments) -> None:
        self._ctx = ctx
        self._flags = _flags(args)
        self._file = args.value("w")
        self._direction = args.value("Q", "inout")
        self._snapshot = args.number("s", 0) or SNAPSHOT
        self._stamps = len(args.values("t"))
        self._printer = packet_text.LinePrinter(
            whole_numbers="S" in args,
            verbose=len(args.values("v")),
            links="e" in args,
            quiet="q" in args,
            checksums="K" not in args,
            all_vxlan="T" in args,
        )
        self._waiting: asyncio.Queue[_Caught] = asyncio.Queue(MAX_WAITING)
        self._received = self._dropped = 0
        self._epoch = ctx.clock.time() - ctx.kernel.clock()
        # The time that -ttt and -ttttt count from.
        self._reference: float | None = None

    async def run(self, name: str, count: int, wanted: Test) -> int:
        """Capture on an interface, or on ``any``."""
        ctx, printed = self._ctx, 0
        names = list(ctx.ns.devices) if name == "any" else [name]

        def listen(device: str) -> CaptureHandle:
            ifindex = ctx.ns.devices[device].index

            def sink(at: float, frame: bytes, outbound: bool) -> None:
                if device == "lo" and outbound:
                    return  # libpcap shows only the received copy
                if self._direction == ("in" if outbound else "out"):
                    return
                caught = _Caught(at, device, ifindex, is_ethernet[device], bytes(frame), outbound)
                link = caught.frame.removesuffix(caught.packet)
                link = bytes(_COOKED_HEADER_LEN) if name == "any" else link
                if not wanted(Seen.of(caught.ethertype, caught.packet, link, outbound)):
                    return
                self._received += 1
                if self._waiting.full():
                    self._dropped += 1
                else:
                    self._waiting.put_nowait(caught)

            return ctx.kernel.capture(ctx.ns, device, sink)

        is_ethernet = {each: ctx.ns.devices[each].ethernet for each in names}
        self._print_banner(name, all(is_ethernet.values()))
        handles = [listen(each) for each in names]
        interrupted = asyncio.create_task(ctx.interrupt.wait(), name="tcpdump.interrupt")
        getting: asyncio.Task[_Caught] | None = None
        try:
            if self._file is not None:
                self._begin_file(name == "any", all(is_ethernet.values()))
            await ctx.stderr.drain()
            while not count or printed < count:
                getting = asyncio.create_task(self._waiting.get(), name="tcpdump.packet")
                await asyncio.wait((getting, interrupted), return_when=asyncio.FIRST_COMPLETED)
                if not getting.done():
                    break
                printed += 1
                self._print(getting.result(), printed, is_any=name == "any")
                await ctx.stdout.drain()
        finally:
            interrupted.cancel()
            if getting is not None:
                getting.cancel()
            for handle in handles:
                handle.close()
            many = "" if printed == 1 else "s"
            ctx.err(
                f"{printed} packet{many} captured\n{self._received} packet"
                f"{'' if self._received == 1 else 's'} received by filter\n"
                f"{self._dropped} packets dropped by kernel\n"
            )
        return 0

    def _print_banner(self, name: str, ethernet: bool) -> None:
        kind = "EN10MB (Ethernet)" if ethernet else "RAW (Raw IP)"
        if name == "any":
            kind = "LINUX_SLL2 (Linux cooked v2)"
            self._ctx.err("tcpdump: data link type LINUX_SLL2\n")
        is_brief = "v" not in self._flags and self._file is None
        self._ctx.err(_SUPPRESSED if is_brief else "tcpdump: ")
        size = self._snapshot
        self._ctx.err(f"listening on {name}, link-type {kind}, snapshot length {size} bytes\n")

    def _begin_file(self, is_any: bool, ethernet: bool) -> None:
        kind = _LINKTYPE_COOKED if is_any else _LINKTYPE_ETHERNET if ethernet else _LINKTYPE_RAW
        header = struct.pack("<IHHiIII", 0xA1B2C3D4, 2, 4, 0, 0, self._snapshot, kind)
        self._write(header, append=False)

    def _write(self, data: bytes, *, append: bool = True) -> None:
        if self._file == "-":
            self._ctx.stdout.write(data)
        elif self._file is not None:
            self._ctx.files.write(self._ctx.path(self._file), data, append=append)

    def _cooked(self, caught: _Caught) -> bytes:
        """The packet with the header of LINUX_SLL2."""
        source = Frame.parse(caught.frame).src if caught.ethernet else b""
        hardware = 772 if caught.device == "lo" else 1 if caught.ethernet else 768  # ARPHRD_*
        fields = (caught.ifindex, hardware, caught.kind, len(source), source)
        return struct.pack(">H2xIHBB8s", caught.ethertype, *fields) + caught.packet

    def _cooked_line(self, caught: _Caught) -> str:
        """The description of a packet on ``any``."""
        text = f"{caught.device:5} {_PACKET_KINDS[caught.kind]:3} "
        if "e" in self._flags:
            source = f"{format_mac(Frame.parse(caught.frame).src)} " if caught.ethernet else ""
            text += f"ifindex {caught.ifindex} {source}"
            if "q" not in self._flags:
                length = _COOKED_HEADER_LEN + len(caught.packet)
                text += f"{self._printer.link_type(caught.ethertype)}, length {length}: "
        if caught.ethernet:
            return text + self._printer.payload(caught.frame)
        return text + self._printer.line(caught.frame, ethernet=False).removeprefix("ip: ")

    def _print(self, caught: _Caught, number: int, *, is_any: bool) -> None:
        at, flags, size = self._epoch + caught.at, self._flags, self._snapshot
        data = self._cooked(caught) if is_any else caught.frame
        if self._file is not None:
            seconds, rest = divmod(round(at * 1_000_000), 1_000_000)
            lengths = (min(len(data), size), len(data))
            self._write(struct.pack("<IIII", seconds, rest, *lengths) + data[:size])
            return
        self._printer.cut = max(0, len(data) - size)
        if is_any:
            text = self._cooked_line(caught)
        else:
            text = self._printer.line(caught.frame, ethernet=caught.ethernet)
        self._ctx.out(f"{f'{number:5}  ' if '#' in flags else ''}{self._stamp(at)}{text}\n")
        start = 0 if "xx" in flags else len(data) - len(caught.packet)
        dumped = data[start:size]
        if "X" in flags or "x" in flags:
            self._ctx.out(f"{packet_text.hex_of(dumped, with_text='X' in flags)}\n")
        elif "A" in flags:
            self._ctx.out(f"{packet_text.ascii_of(dumped)}\n")

    def _stamp(self, at: float) -> str:
        """The time before a line, by how often ``-t`` was given."""
        if self._stamps in (_SINCE_LAST, _SINCE_FIRST):
            since = at if self._reference is None else self._reference
            self._reference = at if self._stamps == _SINCE_LAST else since
            return f" {datetime.datetime.fromtimestamp(at - since, datetime.UTC):%H:%M:%S.%f} "
        moment = datetime.datetime.fromtimestamp(at, datetime.UTC)
        formats = {0: f"{moment:%H:%M:%S.%f} ", 1: "", 2: f"{at:.6f} "}
        return formats.get(self._stamps, f"{moment:%Y-%m-%d %H:%M:%S.%f} ")


COMMAND: Final = Command(
    tcpdump,
    usage="tcpdump [-#ADeKlnpqStUvxX] [-c COUNT] [-i INTERFACE | any] [-Q in|out] [-s SNAPLEN] "
    "[-T vxlan] [-w FILE] [EXPRESSION]",
    in_images=("netshoot", "network-multitool"),
)
