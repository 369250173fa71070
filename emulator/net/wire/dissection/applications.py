"""Reads DNS and HTTP as layers; each reader returns None for other payloads."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.wire.messages import field_text

if TYPE_CHECKING:
    from podwire.emulator.net.wire.dissection.layer import Layer, Span

DNS_PORT: Final = 53
HTTP_PORTS: Final = frozenset((80, 8080, 3128))
_METHODS: Final = (b"GET ", b"POST ", b"PUT ", b"HEAD ", b"DELETE ", b"OPTIONS ", b"PATCH ")


class DnsRecord(NamedTuple):
    """A resource record, in the notation of zone files."""

    name: str
    ttl: int
    type: str
    value: str


def read_dns(span: Span) -> Layer | None:
    """Read a DNS message."""
    # Every node imports the dissector, and dnspython would slow its start.
    import dns.exception
    import dns.flags
    import dns.message
    from dns.rdatatype import to_text

    try:
        message = dns.message.from_wire(span.data, ignore_trailing=True)
        answers, authority, additional = (
            tuple(
                DnsRecord(str(each.name), each.ttl, to_text(each.rdtype), field_text(record))
                for each in section
                for record in each
            )
            for section in (message.answer, message.authority, message.additional)
        )
    except dns.exception.DNSException, ValueError:
        return None
    questions = tuple(f"{to_text(each.rdtype)}? {each.name}" for each in message.question)
    flags = f"{dns.flags.to_text(message.flags)} {dns.flags.edns_to_text(message.ednsflags)}"
    return span.layer(
        "DNS",
        " ".join(("response" if message.flags & dns.flags.QR else "query", *questions)),
        len(span.data),
        id=message.id,
        flags=tuple(flags.split()),
        rcode=int(message.rcode()),
        questions=questions,
        answers=answers,
        authority=authority,
        additional=additional,
        udp_size=message.payload if message.edns >= 0 else None,
    )


def read_http(span: Span) -> Layer | None:
    """Read the start of a request or response as far as it is text; the last line has no end."""
    if not span.data.startswith((b"HTTP/", *_METHODS)):
        return None
    text = re.split(rb"[^\t\r\n -~]|\r(?!\n)", span.data, maxsplit=1)[0].decode()
    lines = tuple(text.replace("\r\n", "\n").split("\n"))
    return span.layer("HTTP", field_text(lines[0]), len(text), lines=lines).carrying()
