"""The pcap files of ``tcpdump -r`` and ``-w`` (draft-ietf-opsawg-pcap), and their link types."""

from __future__ import annotations

import struct
import time
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.commands import advise
from podwire.emulator.net.wire import ethernet, ip
from podwire.emulator.userland.shell.commands.net.packet_filter import Seen
from podwire.emulator.userland.shell.input import read_input
from podwire.emulator.userland.shell.options import OptionError, not_emulated

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.context import ShellContext
    from podwire.emulator.userland.shell.options import Arguments

SNAPSHOT: Final = 262144
SECOND_NS: Final = 10**9
OUTGOING: Final = 4  # Linux's packet type
# The magic numbers, by the nanoseconds in a unit of their timestamps.
_MAGICS: Final = {1000: 0xA1B2C3D4, 1: 0xA1B23C4D}
_PCAPNG_MAGIC: Final = b"\n\r\r\n"
_FILE_HEADER, _PACKET_HEADER = "IHHiIII", "IIII"


class LinkType(NamedTuple):
    """A link-layer header, with the offset of its EtherType."""

    number: int
    name: str
    description: str
    header_len: int = 0
    ethertype_at: int = 0

    def __str__(self) -> str:
        return f"{self.name} ({self.description})"


ETHERNET: Final = LinkType(1, "EN10MB", "Ethernet", ethernet.HEADER_LEN, 12)
RAW: Final = LinkType(101, "RAW", "Raw IP")
SLL: Final = LinkType(113, "LINUX_SLL", "Linux cooked v1", 16, 14)
SLL2: Final = LinkType(276, "LINUX_SLL2", "Linux cooked v2", 20, 0)


class Cooked(NamedTuple):
    """The header that replaces the link layer's in a capture on ``any``; SLL has no ifindex."""

    ethertype: int
    ifindex: int
    hardware: int
    kind: int
    source: bytes

    @classmethod
    def parse(cls, link: LinkType, header: bytes) -> Cooked:
        """Parse a complete header."""
        if link is SLL:
            kind, hardware, size, source, ethertype = struct.unpack(">HHH8sH", header)
            return cls(ethertype, 0, hardware, kind, source[:size])
        ethertype, ifindex, hardware, kind, size, source = struct.unpack(">H2xIHBB8s", header)
        return cls(ethertype, ifindex, hardware, kind, source[:size])

    def pack(self, link: LinkType) -> bytes:
        """Return the header's bytes."""
        address = (len(self.source), self.source)
        if link is SLL:
            return struct.pack(">HHH8sH", self.kind, self.hardware, *address, self.ethertype)
        return struct.pack(">H2xIHBB8s", *self[:4], *address)


class Record(NamedTuple):
    """A packet with its link-layer header; ``data`` may be shorter than the original ``length``."""

    at_ns: int
    data: bytes
    length: int

    def seen(self, link: LinkType, *, outbound: bool = False) -> Seen:
        """Parse the headers, with zeros for the bytes that were not captured."""
        data = self.data.ljust(max(link.header_len, min(self.length, SNAPSHOT)), b"\0")
        header, packet = data[: link.header_len], data[link.header_len :]
        if link is RAW:
            return Seen.of(ip.ethertype_of(packet), packet, b"", outbound)
        if link is not ETHERNET:
            outbound = Cooked.parse(link, header).kind == OUTGOING
        return Seen.of(int.from_bytes(header[link.ethertype_at :][:2]), packet, header, outbound)


class Reader:
    """Reads a file, or standard input for ``-``; raises OptionError with libpcap's messages."""

    def __init__(self, ctx: ShellContext, name: str) -> None:
        if name != "-":
            ctx.files.read_part(ctx.path(name), 0, 0)  # raises OSError if it is unreadable
        self._parts = read_input(ctx, [name], "tcpdump")
        self._buffer = bytearray()
        self._order, self._unit_ns = "<", 1000

    async def _has(self, size: int) -> bool:
        while len(self._buffer) < size and (data := await anext(self._parts, b"")):
            self._buffer += data
        return len(self._buffer) >= size

    async def _read(self, size: int, what: str, prefix: str = "pcap_loop: ") -> bytes:
        if not await self._has(size):
            got = f"tried to read {size} {what} bytes, only got {len(self._buffer)}"
            raise OptionError(f"{prefix}truncated dump file; {got}")
        data = bytes(self._buffer[:size])
        del self._buffer[:size]
        return data

    async def header(self) -> tuple[LinkType, int]:
        """Return the link type and the snapshot length."""
        magic = await self._read(4, "file header", "")
        if magic == _PCAPNG_MAGIC:
            instead = advise("read the file with tcpdump on the host", in_browser="use pcap")
            raise OptionError(f"pcapng is not emulated; {instead}")
        formats = {struct.pack(f"{o}I", n): (o, unit) for o in "<>" for unit, n in _MAGICS.items()}
        if magic not in formats:
            raise OptionError("unknown file format")
        self._order, self._unit_ns = formats[magic]
        header = magic + await self._read(20, "file header", "")
        *_, snapshot, number = struct.unpack(self._order + _FILE_HEADER, header)
        for link in (ETHERNET, RAW, SLL, SLL2):
            if link.number == number:
                return link, snapshot or SNAPSHOT
        raise not_emulated(f"link type {number}")

    async def record(self) -> Record | None:
        """Return the next packet, or None at the end."""
        if not await self._has(1):
            return None
        header = await self._read(16, "header")
        seconds, fraction, size, length = struct.unpack(self._order + _PACKET_HEADER, header)
        if size > SNAPSHOT:
            raise OptionError(f"pcap_loop: invalid packet capture length {size}")
        at_ns = seconds * SECOND_NS + fraction * self._unit_ns % SECOND_NS
        return Record(at_ns, await self._read(size, "captured"), length)


class Writer:
    """Writes the file of ``-w``, and rotates it by size (``-C``) or by time (``-G``)."""

    def __init__(self, ctx: ShellContext, args: Arguments, link: LinkType, snapshot: int) -> None:
        self._ctx = ctx
        self._pattern = args.value("w", "-")
        self._max_bytes = args.number("C", 0) * 1_000_000
        self._period_s = args.number("G", 0)
        self._max_files = args.number("W", 0)
        self._unit_ns = 1 if "nano" in args else 1000
        fields = (_MAGICS[self._unit_ns], 2, 4, 0, 0, snapshot, link.number)
        self._header = struct.pack(f"<{_FILE_HEADER}", *fields)
        self._began_s, self._periods = int(ctx.clock.time()), 0
        self._open(0)

    def _open(self, number: int) -> None:
        self._name, self._number, self._size = self._pattern, number, 0
        if self._period_s:
            # strftime would apply the host's time zone to %s.
            layout = self._name.replace("%s", str(self._began_s))
            self._name = time.strftime(layout, time.gmtime(self._began_s))
        if self._max_bytes:
            digits = len(str(self._max_files - 1)) if self._max_files > 1 else 0
            self._name += str(number or "").zfill(digits)
        self._append(self._header)

    def _append(self, data: bytes) -> None:
        if self._name == "-":
            self._ctx.stdout.write(data)
        else:
            self._ctx.files.write(self._ctx.path(self._name), data, append=self._size > 0)
        self._size += len(data)

    def write(self, record: Record) -> bool:
        """Write a packet; return False instead if the last period of ``-G`` and ``-W`` is over."""
        now = int(self._ctx.clock.time())
        if 0 < self._period_s <= now - self._began_s:
            self._began_s, self._periods = now, self._periods + 1
            if self._periods == self._max_files and not self._max_bytes:
                self._ctx.err(f"Maximum file limit reached: {self._max_files}\n")
                return False
            self._open(0)
        if 0 < self._max_bytes < self._size:
            self._open(0 if self._number + 1 == self._max_files else self._number + 1)
        seconds, rest = divmod(record.at_ns, SECOND_NS)
        fields = (seconds, rest // self._unit_ns, len(record.data), record.length)
        self._append(struct.pack(f"<{_PACKET_HEADER}", *fields) + record.data)
        return True
