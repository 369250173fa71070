"""dig, of BIND 9.18."""

from __future__ import annotations

import datetime
from dataclasses import replace
from typing import TYPE_CHECKING, Final

import dns.flags
import dns.rdatatype

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.commands.dns.dig_options import (
    FamilyError,
    NotEmulatedError,
    parse,
)
from podwire.emulator.userland.shell.commands.dns.message_text import header, records, sections
from podwire.emulator.userland.shell.commands.dns.query import (
    NoAnswerError,
    candidates,
    config_of,
    default_servers,
    query,
    send_query,
)
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.names import ResolveError, resolve
from podwire.emulator.userland.shell.options import no_effect

if TYPE_CHECKING:
    from dns.message import Message

    from podwire.emulator.userland.shell.commands.dns.dig_options import Options
    from podwire.emulator.userland.shell.commands.dns.query import QueryResult

VERSION: Final = "9.18.49"
USAGE: Final = """\
Usage:  dig [@global-server] [domain] [q-type] [q-class] {q-opt}
            {global-d-opt} host [@local-server] {local-d-opt}
            [ host [@local-server] {local-d-opt} [...]]

Use "dig -h" (or "dig -h | more") for complete list of options
"""
EXIT_USAGE, EXIT_NO_ANSWER, EXIT_INTERNAL = 1, 9, 10


async def dig(ctx: ShellContext, argv: list[str]) -> int:
    """Print the answer to each question."""
    if argv[1:] == ["-v"]:
        ctx.out(f"DiG {VERSION}\n")
        return 0
    try:
        questions = parse(argv[1:])
    except NotEmulatedError as error:
        ctx.err(f"dig: {error} is not emulated\n")
        return EXIT_USAGE
    except FamilyError as error:
        ctx.err(f"dig: {error}\n")
        return EXIT_USAGE
    except UsageError as error:
        ctx.err(f"Invalid option: {error}\n{USAGE}")
        return EXIT_USAGE
    status = 0
    for each in questions:  # one for all of them
        each.short = any(other.short for other in questions)
    ctx.out("".join(f"{line}\n" for line in questions[0].warnings))
    ctx.err("".join(no_effect("dig", each) for each in questions[0].ignored))
    for index, options in enumerate(questions):
        status = max(status, await _one(ctx, argv, options, first=index == 0))
    return status


async def _one(ctx: ShellContext, argv: list[str], options: Options, *, first: bool) -> int:
    config = config_of(ctx)
    if options.domain:
        config = replace(config, search=(options.domain,))
    if options.ndots is not None:
        config = replace(config, ndots=options.ndots)
    version = options.settings.version
    try:
        given = [await resolve(ctx, server, version=version) for server in options.servers]
    except ResolveError as error:
        ctx.err(f"dig: couldn't get address for '{error}': not found\n")
        return EXIT_USAGE
    options.settings.servers = tuple(given) or default_servers(config, version)
    greeting = ""
    if first and "cmd" in options.show and not options.short:
        greeting = "\n" + " ".join((f"; <<>> DiG {VERSION} <<>>", *argv[1:])) + "\n"
        if given:
            greeting += "; (1 server found)\n"
        greeting += ";; global options: +cmd\n"
    names = candidates(options.name, config) if options.search else [options.name]
    kind = options.type or dns.rdatatype.A
    answer: QueryResult | None = None
    for name in names:
        try:
            if options.shows_query and not options.short:
                request = query(ctx, options.settings, name, kind)
                ctx.out(greeting + "".join(f"{line}\n" for line in _sent(options, request)))
                greeting = ""
            answer = await send_query(ctx, options.settings, name, kind)
        except UsageError as error:
            ctx.err(f"dig: {error}\n")
            return EXIT_INTERNAL
        except NoAnswerError as error:
            ctx.out(f"{error}\n{greeting};; no servers could be reached\n")
            return EXIT_NO_ANSWER
        if answer.message.answer:
            break
        if options.shows_search and not options.short and name != names[-1]:
            ctx.out(greeting + "".join(f"{line}\n" for line in _lines(ctx, options, answer)))
            greeting = ""
    assert answer is not None
    if options.short:
        _print_short(ctx, options, answer)
        return 0
    if answer.retried and "comments" in options.show:
        ctx.out(";; Truncated, retrying in TCP mode.\n")
    ctx.out(greeting + "".join(f"{line}\n" for line in _lines(ctx, options, answer)))
    return 0


def _print_short(ctx: ShellContext, options: Options, answer: QueryResult) -> None:
    end = ""
    if options.identify:
        end = f" from server {answer.server} in {_time(options, answer)}."
    ctx.out("".join(f"{data}{end}\n" for rrset in answer.message.answer for data in rrset))


def _time(options: Options, answer: QueryResult) -> str:
    if options.microseconds:
        return f"{int(answer.took_s * 1_000_000)} usec"
    return f"{int(answer.took_s * 1000)} {'ms' if options.short else 'msec'}"


def _lines(ctx: ShellContext, options: Options, answer: QueryResult) -> list[str]:
    message, show = answer.message, options.show
    lines: list[str] = []
    if "comments" in show:
        lines += [";; Got answer:", *_header(message)]
    if "question" in show and message.question:
        lines += _question(options, message)
    for part, section in sections(message):
        if part in show and section:
            lines += [f";; {part.upper()} SECTION:"] * ("comments" in show)
            lines += records(section, options.style)
            lines += [""] * ("comments" in show)
    if "stats" in show:
        when = datetime.datetime.fromtimestamp(ctx.clock.time(), datetime.UTC)
        kind = "TCP" if answer.tcp else "UDP"
        lines += [
            f";; Query time: {_time(options, answer)}",
            f";; SERVER: {answer.server}#{answer.port}({answer.server}) ({kind})",
            f";; WHEN: {when:%a %b %d %H:%M:%S UTC %Y}",
            f";; MSG SIZE  rcvd: {answer.size}",
            "",
        ]
    return lines


def _sent(options: Options, message: Message) -> list[str]:
    """What ``+qr`` prints of the question."""
    size = len(message.to_wire())
    head = [";; Sending:", *_header(message), *_question(options, message)]
    return [*head, f";; QUERY SIZE: {size}", ""]


def _question(options: Options, message: Message) -> list[str]:
    title = [";; QUESTION SECTION:"] * ("comments" in options.show)
    end = [""] * ("comments" in options.show)
    return [*title, *map(options.style.question, message.question), *end]


def _header(message: Message) -> list[str]:
    lines = []
    if any(str(each.name).lower().endswith(".local.") for each in message.question):
        lines += [
            ";; WARNING: .local is reserved for Multicast DNS",
            ";; You are currently testing what happens when an mDNS query is leaked to DNS",
        ]
    lines += header(message)
    received, request, can = (
        message.flags & flag for flag in (dns.flags.QR, dns.flags.RD, dns.flags.RA)
    )
    if received and request and not can:
        lines.append(";; WARNING: recursion requested but not available")
    lines.append("")
    if message.edns >= 0:
        flags = " do" if message.ednsflags & dns.flags.DO else ""
        lines.append(";; OPT PSEUDOSECTION:")
        lines.append(f"; EDNS: version: 0, flags:{flags}; udp: {message.payload}")
    return lines


COMMAND: Final = Command(
    dig,
    usage=USAGE,
    in_images=("netshoot", "network-multitool", "agnhost", "dnsutils"),
    interruptible=True,
)
