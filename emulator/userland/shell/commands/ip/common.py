"""Shared by the objects of ``ip``: options, and parsing of arguments."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import parse_ip, parse_mac
from podwire.emulator.userland.shell.context import whole_number

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.stack.show.route import Style
    from podwire.emulator.userland.shell.context import ShellContext


@dataclass(slots=True)
class Options:
    """The options before the object."""

    family: str = ""
    statistics: bool = False
    details: bool = False
    brief: bool = False
    oneline: bool = False
    netns: str = ""
    words: list[str] = field(default_factory=list)


class Request(NamedTuple):
    """One command: the network namespace, the verb after the object, and the following words."""

    ctx: ShellContext
    ns: NetNs
    options: Options
    verb: str
    words: list[str]


class CommandError(UsageError):
    """The command line is invalid; ``code`` is the exit status of the real tool."""

    def __init__(self, text: str, code: int = 255) -> None:
        super().__init__(text)
        self.code = code


def style_of(ctx: ShellContext) -> Style:
    """The output format of the context's era."""
    return "legacy" if ctx.tools.has_legacy_iproute else "current"


def is_verb(verb: str, *names: str) -> bool:
    """True if ``verb`` is one of ``names`` or a prefix, which iproute2 accepts."""
    return any(name.startswith(verb) for name in names)


def unknown_verb(request: Request, obj: str) -> CommandError:
    """The error for a verb that the object does not have."""
    return CommandError(f'Command "{request.verb}" is unknown, try "ip {obj} help".')


def check_shown_device(ns: NetNs, name: str) -> str:
    """Return the name; raises UsageError, with the text of ``show``, if the device is missing."""
    if all(link.name != name for link in ns.links()):
        raise UsageError(f'Device "{name}" does not exist.')
    return name


def check_device(ns: NetNs, name: str) -> None:
    """Raise UsageError, with the text of all verbs but ``show``, if the device is missing."""
    if all(link.name != name for link in ns.links()):
        raise UsageError(f'Cannot find device "{name}"')


def split_device(request: Request) -> tuple[str, list[str]]:
    """The value of ``dev``, and the other words."""
    words, dev = list(request.words), ""
    rest: list[str] = []
    while words:
        word = words.pop(0)
        if word == "dev" and words:
            dev = words.pop(0)
        elif word in (
            "type",
            "master",
            "up",
            "scope",
            "to",
            "table",
            "proto",
            "root",
            "via",
            "nud",
        ):
            rest.append(word)
            if word not in ("up",) and words:
                rest.append(words.pop(0))
        else:
            rest.append(word)
    return dev, rest


def next_word(words: list[str], after: str) -> str:
    """Remove and return the next word, the value of the keyword ``after``."""
    if not words:
        raise CommandError('Command line is not complete. Try option "help"')
    return words.pop(0)


def parse_number(text: str, name: str) -> int:
    """Parse a decimal number of 32 bits."""
    number = whole_number(text)
    if number is None or number >= 1 << 32:
        raise CommandError(f'Error: argument "{text}" is wrong: Invalid "{name}" value')
    return number


def parse_address(text: str) -> int:
    """Parse an IPv4 address."""
    try:
        return parse_ip(text)
    except UsageError:
        raise CommandError(
            f'Error: any valid address is expected rather than "{text}".', 1
        ) from None


def parse_hardware(text: str) -> bytes:
    """Parse a MAC address."""
    try:
        return parse_mac(text)
    except UsageError:
        raise CommandError(f'"{text}" is invalid lladdr.') from None
