"""host, of BIND 9.18."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

import dns.rdatatype
from dns.rdatatype import AAAA, ANY, CNAME, MX, NS, PTR, SOA, SRV, TXT, A

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.commands.dns.dig_options import (
    class_of,
    select_version,
    type_of,
)
from podwire.emulator.userland.shell.commands.dns.message_text import (
    PLAIN,
    header,
    records,
    sections,
)
from podwire.emulator.userland.shell.commands.dns.query import (
    NoAnswerError,
    QuerySettings,
    candidates,
    config_of,
    default_servers,
    reverse_name,
    send_query,
)
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.names import ResolveError, resolve
from podwire.emulator.userland.shell.options import Syntax, UnknownOptionError

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.commands.dns.query import QueryResult

VERSION: Final = "9.18.49"
_SYNTAX: Final = Syntax(
    "t= c= p= W= R= N= a A v d r T w 4 6 U", inert="m= s", missing="C i l", most=2, status=2
)
_FOR_EVER_S: Final = 86400.0
USAGE: Final = """\
Usage: host [-aCdilrTvVw] [-c class] [-N ndots] [-t type] [-W time]
            [-R number] [-m flag] [-p port] hostname [server]
"""
_WORDS: Final = {
    A: "has address",
    AAAA: "has IPv6 address",
    CNAME: "is an alias for",
    MX: "mail is handled by",
    NS: "name server",
    PTR: "domain name pointer",
    SOA: "has SOA record",
    SRV: "has SRV record",
    TXT: "descriptive text",
}


class _Arguments(NamedTuple):
    """The words of the command line."""

    settings: QuerySettings
    kind: int
    verbose: bool
    ndots: int | None
    positional: list[str]


def _parse(argv: list[str]) -> _Arguments:
    """Raises UsageError for a type or class that is none, ValueError for any other wrong word."""
    settings, kind, verbose, ndots = (
        QuerySettings((), timeout_s=5.0, tries=2, buffer_size=None),
        0,
        False,
        None,
    )
    try:
        args = _SYNTAX.parse(argv)
    except UnknownOptionError as error:
        raise ValueError(error.word) from None
    for letter, value in args.options:
        match letter:
            case "t":
                kind = type_of(value)
                if not kind:
                    raise UsageError(f"invalid type: {value}\n")
            case "c":
                settings.rdclass = class_of(value)
                if not settings.rdclass:
                    raise UsageError(f"invalid class: {value}")
            case "p":
                settings.port = int(value)
            case "W":
                settings.timeout_s = float(max(int(value), 1))
            case "R":
                settings.tries = max(int(value), 1) + 1
            case "N":
                ndots = int(value)
            case "a" | "A":
                verbose, kind = True, int(ANY)
            case "v" | "d":
                verbose = True
            case "r":
                settings.recurse = False
            case "T":
                settings.tcp = True
            case "w":
                settings.timeout_s = _FOR_EVER_S
            case "4" | "6":
                select_version(settings, letter)
            case "U":
                settings.tcp = False
    return _Arguments(settings, kind, verbose, ndots, args.operands)


async def host(ctx: ShellContext, argv: list[str]) -> int:
    """Print the records of a name or address, one record a line."""
    if argv[1:] == ["-V"]:
        ctx.err(f"host {VERSION}\n")
        return 0
    try:
        arguments = _parse(argv)
    except UsageError as error:
        ctx.err(f"host: {error}\n")
        return 2
    except ValueError:
        arguments = _Arguments(QuerySettings(()), 0, False, None, [])
    if not arguments.positional:
        ctx.err(USAGE)
        return 1
    config = config_of(ctx)
    settings = arguments.settings
    name, *servers = arguments.positional
    settings.servers = default_servers(config, settings.version)
    greeting = ""
    if servers:
        try:
            settings.servers = (await resolve(ctx, servers[0], version=settings.version),)
        except ResolveError:
            ctx.err(f"host: couldn't get address for '{servers[0]}': not found\n")
            return 1
        greeting = (
            f"Using domain server:\nName: {servers[0]}\n"
            f"Address: {settings.servers[0]}#{settings.port}\nAliases: \n\n"
        )
    if arguments.ndots is not None:
        config = replace(config, ndots=arguments.ndots)
    reverse = reverse_name(name)
    names = [reverse] if reverse else candidates(name, config)
    try:
        return await _print(ctx, arguments, name, names, greeting)
    except UsageError as error:
        ctx.err(f"host: {error}\n")
    except NoAnswerError as error:
        ctx.out(f"{error}\n;; no servers could be reached\n")
    return 1


async def _print(
    ctx: ShellContext, arguments: _Arguments, name: str, names: list[str], greeting: str
) -> int:
    reverse = reverse_name(name)
    kinds = (
        [arguments.kind]
        if arguments.kind
        else [int(PTR)]
        if reverse
        else [int(A), int(AAAA), int(MX)]
    )

    async def resolve(complete: str, kind: int) -> QueryResult:
        nonlocal greeting
        if arguments.verbose:
            ctx.out(f'Trying "{complete.rstrip(".")}"\n')
        answer = await send_query(ctx, arguments.settings, complete, kind)
        ctx.out(greeting)
        greeting = ""
        if arguments.verbose and answer.rcode == "NOERROR":
            ctx.out(_verbose(answer))
        return answer

    answer: QueryResult | None = None
    found = ""
    for found in names:
        answer = await resolve(found, kinds[0])
        if answer.ends_search:
            break
    assert answer is not None
    if answer.rcode != "NOERROR":
        number = int(answer.message.rcode())
        shown = found.rstrip(".") if answer.ends_search else reverse or name
        ctx.out(f"Host {shown} not found: {number}({answer.rcode})\n")
        if arguments.verbose:
            ctx.out(_received(answer))
        return 1
    answers = [answer, *[await resolve(found, kind) for kind in kinds[1:]]]
    if arguments.verbose:
        return 0
    lines = list(dict.fromkeys(line for answer in answers for line in _lines(answer)))
    if not lines and len(kinds) == 1:
        kind = dns.rdatatype.to_text(dns.rdatatype.RdataType(kinds[0]))
        lines = [f"{found.rstrip('.')} has no {kind} record"]
    ctx.out("".join(f"{line}\n" for line in lines))
    return 0


def _lines(answer: QueryResult) -> list[str]:
    return [
        f"{str(rrset.name).rstrip('.')} {_WORDS.get(rrset.rdtype, 'has record')} {data}"
        for rrset in answer.message.answer
        for data in rrset
    ]


def _verbose(answer: QueryResult) -> str:
    """The whole message, as dig prints it."""
    lines = [*header(answer.message), "", ";; QUESTION SECTION:"]
    lines += [*map(PLAIN.question, answer.message.question), ""]
    for part, section in sections(answer.message):
        if section:
            lines += [f";; {part.upper()} SECTION:", *records(section), ""]
    return "".join(f"{line}\n" for line in lines) + _received(answer)


def _received(answer: QueryResult) -> str:
    took = int(answer.took_s * 1000)
    return f"Received {answer.size} bytes from {answer.server}#{answer.port} in {took} ms\n"


COMMAND: Final = Command(
    host,
    usage=USAGE,
    in_images=("netshoot", "network-multitool", "agnhost", "dnsutils"),
    interruptible=True,
)
