"""DNS messages as BIND's tools print them."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

import dns.flags
import dns.opcode
import dns.rcode
import dns.rdataclass
import dns.rdatatype

from podwire.emulator.base.text.phrases import counted

if TYPE_CHECKING:
    from dns.message import Message
    from dns.rdata import Rdata
    from dns.rrset import RRset

_TAB: Final = 8
_UNITS: Final = (("week", 604800), ("day", 86400), ("hour", 3600), ("minute", 60), ("second", 1))
_SOA_TIMES: Final = ("refresh", "retry", "expire", "minimum")


@dataclass(slots=True)
class Style:
    """How records are printed, by dig's ``+ttlid``, ``+class``, ``+ttlunits``, ``+multiline``."""

    has_ttl: bool = True
    has_class: bool = True
    ttl_units: bool = False
    multiline: bool = False

    @property
    def _columns(self) -> tuple[int, int, int, int]:
        """Where the TTL, class, type and data begin."""
        if self.multiline or not (self.has_ttl or self.has_class):
            return 24, 24, 24, 32
        if self.has_ttl and self.has_class:
            return 24, 32, 40, 48
        return 24, 24, 32, 40

    def question(self, rrset: RRset) -> str:
        """The line of a question."""
        _, rdclass, kind, _ = self._columns
        return ";" + columns(
            (0, str(rrset.name)),
            (rdclass, dns.rdataclass.to_text(rrset.rdclass)),
            (kind, dns.rdatatype.to_text(rrset.rdtype)),
        )

    def record(self, rrset: RRset, data: Rdata) -> str:
        """The line of a record, or its lines."""
        ttl, rdclass, kind, content = self._columns
        fields = [(0, str(rrset.name))]
        if self.has_ttl:
            fields.append((ttl, _short_time(rrset.ttl) if self.ttl_units else str(rrset.ttl)))
        if self.has_class and not self.multiline:
            fields.append((rdclass, "IN"))
        elif self.has_class:
            fields.append((0, "IN"))
        fields.append((kind, dns.rdatatype.to_text(rrset.rdtype)))
        text = data.to_text()
        if self.multiline and rrset.rdtype == dns.rdatatype.SOA:
            text = _soa(text, content)
        return columns(*fields, (content, text))


PLAIN: Final = Style()


def columns(*fields: tuple[int, str]) -> str:
    """Put texts at columns, with tabs; a text that comes too late follows after one place."""
    line, at = "", 0
    for column, text in fields:
        if line:
            to = max(column, at + 1)
            if tabs := to // _TAB - at // _TAB:
                line += "\t" * tabs
                at = to // _TAB * _TAB
            line += " " * (to - at)
            at = to
        line += text
        at += len(text)
    return line


def records(section: list[RRset], style: Style = PLAIN) -> list[str]:
    """The lines of a section."""
    return [style.record(rrset, data) for rrset in section for data in rrset]


def header(message: Message) -> list[str]:
    """The two lines about a message as a whole; its counts include the OPT record."""
    names = ("QR", "AA", "TC", "RD", "RA", "AD", "CD")
    flags = [name.lower() for name in names if message.flags & getattr(dns.flags, name)]
    counts = (
        len(message.question),
        *(sum(map(len, each)) for each in (message.answer, message.authority)),
        sum(map(len, message.additional)) + (message.edns >= 0),
    )
    parts = zip(("QUERY", "ANSWER", "AUTHORITY", "ADDITIONAL"), counts, strict=True)
    return [
        f";; ->>HEADER<<- opcode: {dns.opcode.to_text(message.opcode())}, "
        f"status: {dns.rcode.to_text(message.rcode())}, id: {message.id}",
        f";; flags: {' '.join(flags)}; " + ", ".join(f"{name}: {n}" for name, n in parts),
    ]


def sections(message: Message) -> list[tuple[str, list[RRset]]]:
    """The sections of an answer, with their names."""
    return [
        ("answer", message.answer),
        ("authority", message.authority),
        ("additional", message.additional),
    ]


def _soa(text: str, column: int) -> str:
    """The numbers of an SOA record, each on a separate line."""
    server, mailbox, serial, *times = text.split()
    indent = "\t" * (column // _TAB)
    lines = [f"{serial:<10} ; serial"]
    lines += [
        f"{seconds:<10} ; {name} ({_long_time(int(seconds))})"
        for name, seconds in zip(_SOA_TIMES, times, strict=True)
    ]
    return f"{server} {mailbox} (\n" + "".join(f"{indent}{line}\n" for line in lines) + f"{indent})"


def _parts(seconds: int) -> list[tuple[int, str]]:
    found = list[tuple[int, str]]()
    for name, length in _UNITS:
        number, seconds = divmod(seconds, length)
        if number or (name == "second" and not found):
            found.append((number, name))
    return found


def _long_time(seconds: int) -> str:
    """``1 hour 30 minutes``."""
    return " ".join(counted(number, name) for number, name in _parts(seconds))


def _short_time(seconds: int) -> str:
    """``1h30m``."""
    return "".join(f"{number}{name[0]}" for number, name in _parts(seconds))
