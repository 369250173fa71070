"""Shortcuts for dnspython's record data, which every response needs."""

from __future__ import annotations

import functools
from typing import Final

import dns.exception
import dns.name
import dns.rdata
import dns.rdataclass
import dns.rdatatype
from dns.rdatatype import AAAA, CNAME, MX, NS, PTR, SOA, SRV, TXT, A

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.dns.core.message import Record

__all__ = [
    "AAAA",
    "CNAME",
    "MX",
    "NS",
    "PTR",
    "SOA",
    "SRV",
    "TXT",
    "A",
    "address",
    "rdata",
    "record",
]

# Addresses and names of a cluster are asked for again and again.
MAX_REMEMBERED: Final = 4096


@functools.lru_cache(maxsize=MAX_REMEMBERED)
def rdata(rdtype: dns.rdatatype.RdataType, text: str) -> dns.rdata.Rdata:
    """Record data from the text of a zone file; raises UsageError if it has none of that type."""
    try:
        return dns.rdata.from_text(
            dns.rdataclass.IN, rdtype, text, origin=dns.name.root, relativize=False
        )
    except dns.exception.DNSException as error:
        kind = dns.rdatatype.to_text(rdtype)
        raise UsageError(
            f"{text!r} is not valid data for a record of type {kind}: {error}"
        ) from None


def address(text: str) -> dns.rdata.Rdata:
    """The A or AAAA data of an address."""
    return rdata(AAAA if ":" in text else A, text)


def record(text: str) -> Record:
    """A record as a zone file has it: ``web.example. 60 IN A 10.0.0.1``."""
    words = text.split()
    ttl = 3600
    if len(words) < 3:
        raise UsageError(f"{text!r} is not a resource record")
    name, rest = words[0], words[1:]
    while len(rest) > 1 and (rest[0].isdigit() or rest[0].upper() == "IN"):
        if rest[0].isdigit():
            ttl = int(rest[0])
        rest = rest[1:]
    try:
        rdtype = dns.rdatatype.from_text(rest[0])
    except dns.exception.DNSException:
        raise UsageError(f"{text!r}: unknown record type {rest[0]!r}") from None
    return Record(
        name if name.endswith(".") else name + ".", ttl, rdata(rdtype, " ".join(rest[1:]))
    )
