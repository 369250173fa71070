"""Reads a zone file (RFC 1035, section 5), with the TTL defaults of CoreDNS."""

from __future__ import annotations

from typing import Final

import dns.exception
import dns.name
import dns.rdata
import dns.rdataclass
import dns.rdatatype
import dns.tokenizer
import dns.ttl

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.dns.core.message import Record

MAX_RECORDS: Final = 100_000
_NOT_EMULATED: Final = ("$INCLUDE", "$GENERATE", "DNAME", "RRSIG")


def read_zone(text: str, origin: str, path: str) -> list[Record]:
    """Return the records, with names in lower case; raises UsageError with the path and line."""
    reader = _Reader(text, origin)
    try:
        return reader.records()
    except (dns.exception.DNSException, UsageError, ValueError) as error:
        raise UsageError(f"{path}: dns: {error} at line: {reader.line}") from None


class _Reader:
    def __init__(self, text: str, origin: str) -> None:
        self._tokens = dns.tokenizer.Tokenizer(text.replace("\r\n", "\n"))
        self._zone = origin
        self._origin = self._owner = dns.name.root
        # The value of $TTL; without it, a record has the last TTL that was given.
        self._default_ttl: int | None = None
        self._last_ttl = 0
        self.line = 1

    def records(self) -> list[Record]:
        self._origin = self._owner = dns.name.from_text(self._zone)
        tokens = self._tokens
        found: list[Record] = []
        while True:
            self.line = tokens.line_number
            first = tokens.get(want_leading=True)
            token = tokens.get() if first.is_whitespace() else first
            if token.is_eof():
                return found
            if token.is_eol():
                continue
            if first.is_whitespace():
                tokens.unget(token)
            elif token.value.startswith("$"):
                self._directive(token.value.upper())
                continue
            else:
                self._owner = tokens.as_name(token, self._origin)
            if len(found) == MAX_RECORDS:
                raise UsageError(f"more than {MAX_RECORDS} records")
            found.append(self._record())

    def _directive(self, name: str) -> None:
        if name == "$TTL":
            self._default_ttl = self._tokens.get_ttl()
        elif name == "$ORIGIN":
            self._origin = self._tokens.get_name(self._origin)
        else:
            raise UsageError(f"{name} is {'not emulated' if name in _NOT_EMULATED else 'unknown'}")
        self._tokens.get_eol()

    def _record(self) -> Record:
        ttl = self._last_ttl if self._default_ttl is None else self._default_ttl
        while (word := self._tokens.get_identifier().upper()) == "IN" or word[0].isdigit():
            if word != "IN":
                ttl = self._last_ttl = dns.ttl.from_text(word)
        if word in _NOT_EMULATED:
            raise UsageError(f"the record type {word} is not emulated")
        data = dns.rdata.from_text(
            dns.rdataclass.IN, word, self._tokens, origin=self._origin, relativize=False
        )
        return Record(self._owner.to_text().lower(), ttl, data)
