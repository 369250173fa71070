"""The command line of dig."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Final

import dns.exception
import dns.rdataclass
import dns.rdatatype

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.commands.dns.message_text import Style
from podwire.emulator.userland.shell.commands.dns.query import (
    BUFFER_BYTES,
    QuerySettings,
    reverse_name,
)

# What is printed; ``+noall +answer`` leaves one of them.
PARTS: Final = ("cmd", "comments", "question", "answer", "authority", "additional", "stats")
_TAKE_VALUE: Final = "bcfkpqtxy"
# Switches, by the first letters that are enough for BIND; the first that fits counts.
_SWITCHES: Final = (
    *PARTS, "all", "short", "search", "defname", "showsearch", "tcp", "vc", "recurse", "rdflag",
    "edns", "time", "timeout", "tries", "retry", "bufsize", "dnssec", "do", "cdflag", "ignore",
    "identify", "multiline", "ttlid", "ttlunits", "class", "domain", "ndots", "qr",
)  # fmt: skip
# Switches that keep their default; another value draws a warning.
_ALWAYS_ON: Final = ("badcookie", "besteffort", "crypto", "ednsnegotiation")
_ALWAYS_OFF: Final = (
    "aaflag", "aaonly", "adflag", "coflag", "cookie", "ednsflags", "ednsopt", "expandaaaa",
    "expire", "fail", "idnin", "idnout", "keepalive", "keepopen", "nsid", "onesoa", "opcode",
    "padding", "qid", "raflag", "rrcomments", "showbadcookie", "split", "subnet", "tcflag",
    "unknownformat", "zflag",
)  # fmt: skip
# Those of them that can change the response or the records, and are therefore rejected.
_CHANGING_RECORDS: Final = (
    "aaflag", "aaonly", "coflag", "ednsflags", "ednsopt", "expandaaaa", "fail", "idnin", "idnout",
    "onesoa", "opcode", "padding", "qid", "raflag", "subnet", "tcflag", "unknownformat", "zflag",
)  # fmt: skip
_NOT_EMULATED: Final = (
    "dns64prefix", "header-only", "https", "http-plain", "nssearch", "tls", "trace", "yaml",
)  # fmt: skip


class NotEmulatedError(UsageError):
    """dig knows the option, the emulator does not."""


class FamilyError(UsageError):
    """The command line has both -4 and -6."""


@dataclass(slots=True)
class Options:
    """One question and how it is asked and printed."""

    name: str = ""
    type: int = 0
    servers: tuple[str, ...] = ()
    short: bool = False
    search: bool = False
    shows_search: bool = False
    identify: bool = False
    microseconds: bool = False
    # Print the question before it is sent.
    shows_query: bool = False
    domain: str = ""
    ndots: int | None = None
    show: set[str] = field(default_factory=lambda: set(PARTS))
    style: Style = field(default_factory=Style)
    settings: QuerySettings = field(default_factory=lambda: QuerySettings(()))
    # dig's own warnings about an invalid type or class.
    warnings: list[str] = field(default_factory=list)
    # The switches that have no effect in the emulator.
    ignored: list[str] = field(default_factory=list)

    def about(self, name: str, rdtype: int = 0) -> Options:
        """A question with these options, which can be changed for it alone."""
        return replace(
            self,
            name=name,
            type=rdtype or self.type,
            show=set(self.show),
            style=replace(self.style),
            settings=replace(self.settings),
        )


def parse(words: list[str]) -> list[Options]:
    """The questions of a command line; raises UsageError with the option that is wrong."""
    common, found = Options(), list[Options]()
    rest = list(words)
    while rest:
        word = rest.pop(0)
        current = found[-1] if found else common
        if word.startswith("+"):
            _switch(current, word)
        elif word.startswith("@"):
            current.servers = (word[1:],)
        elif word.startswith("-") and len(word) > 1:
            letter = word[1]
            value = word[2:] or (rest.pop(0) if rest and letter in _TAKE_VALUE else "")
            match letter:
                case "p" if value.isdigit():
                    common.settings.port = int(value)
                case "x" if reverse_name(value):
                    found.append(common.about(reverse_name(value), dns.rdatatype.PTR))
                case "q" if value:
                    found.append(common.about(value))
                case "t" if type_of(value):
                    current.type = type_of(value)
                case "t":
                    common.warnings.append(f";; Warning, ignoring invalid type {value}")
                case "c" if class_of(value):
                    current.settings.rdclass = class_of(value)
                case "c":
                    common.warnings.append(f";; Warning, ignoring invalid class {value}")
                case "u" if not value:
                    current.microseconds = True
                case "4" | "6" if not value:
                    select_version(common.settings, letter)
                case "r" | "m" if not value:
                    pass
                case "b" | "f" | "k" | "y":
                    raise NotEmulatedError(f"-{letter}")
                case _:
                    raise UsageError(word)
        elif type_of(word) and "." not in word:
            current.type = type_of(word)
        elif class_of(word) and "." not in word:
            current.settings.rdclass = class_of(word)
        else:
            found.append(common.about(word))
    if not found:
        found.append(common.about(".", common.type or dns.rdatatype.NS))
    for each in found:
        each.settings.version = common.settings.version
        each.settings.port = common.settings.port
    return found


def select_version(settings: QuerySettings, letter: str) -> None:
    """Apply ``-4`` or ``-6``; raises FamilyError after the other one."""
    if settings.version not in (0, int(letter)):
        raise FamilyError("only one of -4 and -6 allowed")
    settings.version = int(letter)


def type_of(word: str) -> int:
    """The number of a type of records, 0 for other words."""
    try:
        return int(dns.rdatatype.from_text(word.upper()))
    except dns.exception.DNSException, ValueError:
        return 0


def class_of(word: str) -> int:
    """The number of a class, 0 for other words."""
    try:
        return int(dns.rdataclass.from_text(word.upper()))
    except dns.exception.DNSException, ValueError:
        return 0


def _switch(options: Options, text: str) -> None:
    """``+short``, ``+notcp``, ``+time=2``; UsageError for an unknown one."""
    name, _, value = text[1:].partition("=")
    on = not name.startswith("no")
    plain = name if on else name[2:]
    known = (*_SWITCHES, *sorted((*_ALWAYS_ON, *_ALWAYS_OFF)), *_NOT_EMULATED)
    switch = next((each for each in known if plain and each.startswith(plain)), "")
    style, settings = options.style, options.settings
    number = int(value) if value.isdigit() and len(value) < 6 else None
    match switch:
        case "all":
            options.show = set(PARTS) if on else set()
        case _ if switch in PARTS:
            (options.show.add if on else options.show.discard)(switch)
        case "short":
            options.short = on
        case "search" | "defname" | "showsearch":
            options.search, options.shows_search = on, on and switch == "showsearch"
        case "domain" if value:
            options.domain, options.search = value, True
        case "ndots" if number is not None:
            options.ndots = number
        case "identify":
            options.identify = on
        case "qr":
            options.shows_query = on
        case "tcp" | "vc":
            settings.tcp = on
        case "ignore":
            settings.ignore = on
        case "recurse" | "rdflag":
            settings.recurse = on
        case "cdflag":
            settings.checking_disabled = on
        case "dnssec" | "do":
            settings.dnssec_ok = on
            settings.buffer_size = settings.buffer_size or BUFFER_BYTES
        case "edns":
            settings.buffer_size = BUFFER_BYTES if on else None
        case "bufsize":
            settings.buffer_size = BUFFER_BYTES if number is None else number
        case "time" | "timeout" if number is not None:
            settings.timeout_s = float(max(number, 1))
        case "tries" if number is not None:
            settings.tries = max(number, 1)
        case "retry" if number is not None:
            settings.tries = number + 1
        case "multiline":
            style.multiline = on
        case "ttlid":
            style.has_ttl = on
        case "ttlunits":
            style.ttl_units = style.has_ttl = on
        case "class":
            style.has_class = on
        case _ if switch in _NOT_EMULATED or (on and switch in _CHANGING_RECORDS):
            raise NotEmulatedError(text)
        case _ if switch in (_ALWAYS_OFF if on else _ALWAYS_ON):
            options.ignored.append(text)
        case _ if switch not in (*_ALWAYS_ON, *_ALWAYS_OFF):
            raise UsageError(text)
