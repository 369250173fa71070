"""tcpdump: the packets that cross the interfaces of a node or pod."""

from __future__ import annotations

import asyncio
import datetime
import struct
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_mac
from podwire.emulator.net.wire.ethernet import ETHERTYPE_IPV4, HEADER_LEN, Frame, ethertype
from podwire.emulator.userland.shell.commands.net import packet_text
from podwire.emulator.userland.shell.commands.net.packet_filter import Seen, parse_filter
from podwire.emulator.userland.shell.context import Command, ShellContext, whole_number
from podwire.emulator.userland.shell.input import split_options

if TYPE_CHECKING:
    from podwire.emulator.net.stack.capture import CaptureHandle

SNAPSHOT: Final = 262144
# Packets that wait to be printed; further ones are dropped, as when the kernel's buffer is full.
MAX_WAITING: Final = 4096
_LINKTYPE_ETHERNET, _LINKTYPE_RAW = 1, 101
_SUPPRESSED: Final = "tcpdump: verbose output suppressed, use -v[v]... for full protocol decode\n"


class _Caught(NamedTuple):
    at: float
    device: str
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


async def tcpdump(ctx: ShellContext, argv: list[str]) -> int:
    """Print packets until the count of ``-c``, or Ctrl-C."""
    options: dict[str, str] = {}
    words: list[str] = []
    stamps = 0
    for letter, value in split_options(argv, "iwcrsBCGWyzEFjQZTmM"):
        stamps += letter == "t"
        if letter:
            options[letter] = value
        else:
            words.append(value)
    devices = ctx.ns.devices
    usual = next((name for name, device in devices.items() if name != "lo" and device.up), "lo")
    name = options.get("i", usual)
    if "D" in options:
        ctx.out("".join(f"{number}.{each}\n" for number, each in enumerate([*devices, "any"], 1)))
        return 0
    if "r" in options:
        ctx.err("tcpdump: -r is not emulated; read files with tcpdump on the host\n")
        return 1
    if name != "any" and name not in devices:
        ctx.err(f"tcpdump: {name}: No such device exists\n(No such device exists)\n")
        return 1
    count = whole_number(options["c"]) if "c" in options else 0
    if count is None or ("c" in options and not count):
        ctx.err(f"tcpdump: invalid packet count {options['c']}\n")
        return 1
    try:
        wanted = parse_filter(words)
    except UsageError as error:
        ctx.err(f"tcpdump: {error}\n")
        return 1
    return await _Capture(ctx, options, stamps).run(name, count, wanted)


class _Capture:
    def __init__(self, ctx: ShellContext, options: dict[str, str], stamps: int) -> None:
        self._ctx = ctx
        self._options = options
        self._stamps = stamps
        self._printer = packet_text.LinePrinter(whole_numbers="S" in options)
        self._waiting: asyncio.Queue[_Caught] = asyncio.Queue(MAX_WAITING)
        self._received = self._dropped = 0
        self._epoch = ctx.clock.time() - ctx.kernel.clock()

    async def run(self, name: str, count: int, wanted: object) -> int:
        """Capture on an interface, or on ``any``."""
        assert callable(wanted)
        ctx, printed = self._ctx, 0
        names = list(ctx.ns.devices) if name == "any" else [name]

        def listen(device: str) -> CaptureHandle:
            def sink(at: float, frame: bytes, outbound: bool) -> None:
                caught = _Caught(at, device, is_ethernet[device], bytes(frame), outbound)
                if not wanted(Seen.of(caught.ethertype, caught.packet)):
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
            if "w" in self._options:
                self._begin_file(all(is_ethernet.values()) and name != "any")
            await ctx.stderr.drain()
            while not count or printed < count:
                getting = asyncio.create_task(self._waiting.get(), name="tcpdump.packet")
                await asyncio.wait((getting, interrupted), return_when=asyncio.FIRST_COMPLETED)
                if not getting.done():
                    break
                printed += 1
                self._print(getting.result(), is_any=name == "any")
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
        if "v" not in self._options and "w" not in self._options:
            self._ctx.err(_SUPPRESSED)
        self._ctx.err(f"listening on {name}, link-type {kind}, snapshot length {SNAPSHOT} bytes\n")

    def _begin_file(self, ethernet: bool) -> None:
        kind = _LINKTYPE_ETHERNET if ethernet else _LINKTYPE_RAW
        self._is_raw = not ethernet
        header = struct.pack("<IHHiIII", 0xA1B2C3D4, 2, 4, 0, 0, SNAPSHOT, kind)
        self._write(header, append=False)

    def _write(self, data: bytes, *, append: bool = True) -> None:
        name = self._options["w"]
        if name == "-":
            self._ctx.stdout.write(data)
        else:
            self._ctx.files.write(self._ctx.path(name), data, append=append)

    def _print(self, caught: _Caught, *, is_any: bool) -> None:
        at = self._epoch + caught.at
        if "w" in self._options:
            data = caught.packet if self._is_raw else caught.frame
            seconds, rest = divmod(round(at * 1_000_000), 1_000_000)
            self._write(struct.pack("<IIII", seconds, rest, len(data), len(data)) + data)
            return
        packet = caught.packet
        text = self._printer.line(caught.frame, ethernet=caught.ethernet)
        if is_any:
            text = f"{caught.device:5} {'Out' if caught.outbound else 'In '} {text}"
        elif "e" in self._options and caught.ethernet:
            header = Frame.parse(caught.frame)
            to, source = format_mac(header.dst), format_mac(header.src)
            kind = {0x0800: "IPv4", 0x0806: "ARP"}.get(caught.ethertype, "Unknown")
            text = text.removeprefix("IP ").removeprefix("ARP, ")
            head = f"{source} > {to}, ethertype {kind} (0x{caught.ethertype:04x})"
            text = f"{head}, length {len(caught.frame)}: {text}"
        self._ctx.out(f"{self._stamp(at)}{text}\n")
        if "A" in self._options:
            self._ctx.out(f"{packet_text.ascii_of(packet)}\n")
        elif "X" in self._options or "x" in self._options:
            self._ctx.out(f"{packet_text.hex_of(packet)}\n")

    def _stamp(self, at: float) -> str:
        """The time before a line, by how often ``-t`` was given."""
        moment = datetime.datetime.fromtimestamp(at, datetime.UTC)
        formats = {0: f"{moment:%H:%M:%S.%f} ", 1: "", 2: f"{at:.6f} "}
        return formats.get(self._stamps, f"{moment:%Y-%m-%d %H:%M:%S.%f} ")


COMMAND: Final = Command(
    tcpdump,
    usage="tcpdump [-AelnSXv] [-c COUNT] [-i INTERFACE | any] [-w FILE] [EXPRESSION]",
    in_images=("netshoot", "network-multitool"),
)
