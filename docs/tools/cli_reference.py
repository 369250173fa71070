"""Generates docs/cli.md from the argparse parsers.

It does not use argparse's formatter, whose output depends on the terminal and the Python version.
"""

from __future__ import annotations

import argparse
import os
import re
import textwrap
from collections import Counter
from typing import TYPE_CHECKING, Final, NamedTuple
from unittest import mock

from docs.tools import markdown_text as md
from podwire.agents.calico.ctl.main import make_parser as calicoctl_parser
from podwire.cli.main import complete_parser

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

INTRODUCTION: Final = """\
This page lists every subcommand and option of `podwire`. `podwire SUBCOMMAND --help` prints the
same information. For exit codes and environment variables, see [Podwire on the host](host.md)."""
COMMON_OPTIONS: Final = "The section of each subcommand lists which of these options it takes."
USAGE_WIDTH: Final = 90
# Repeated rows hide what is particular to a subcommand.  An option that this many subcommands have
# is therefore described only under "Common options".
MIN_COMMON_USES: Final = 8
# A subcommand with this many rows of an earlier one refers to it.  Fewer are quicker to read again.
MIN_SHARED_ROWS: Final = 3


class Row(NamedTuple):
    """An argument or option, as a table shows it."""

    # The spellings of an option, or the placeholder of a positional argument.
    names: tuple[str, ...]
    is_option: bool
    # The placeholders of an option's values.
    values: str
    description: str


class Command(NamedTuple):
    """``podwire`` or one of its subcommands."""

    words: tuple[str, ...]
    aliases: Sequence[str]
    parser: argparse.ArgumentParser
    summary: str
    rows: Sequence[Row]

    @property
    def name(self) -> str:
        return " ".join(self.words)

    def link(self, text: str) -> str:
        return f"[`{text}`](#{'-'.join(self.words)})"


def generate() -> str:
    """Return the page."""
    # Some help texts show defaults that come from environment variables.
    with mock.patch.dict(os.environ, clear=True):
        parser = complete_parser()
    commands = list(_commands(parser, ("podwire",), (), ""))
    uses = Counter(row for command in commands for row in command.rows)
    common = [row for row, count in uses.items() if count >= MIN_COMMON_USES]
    blocks = ["# Command line", md.notice("the command's help texts"), md.paragraph(INTRODUCTION)]
    blocks += _section(commands[0], commands, common)
    blocks += ["## Common options", COMMON_OPTIONS, _table(common)]
    for command in commands[1:]:
        blocks += _section(command, commands, common)
    return md.page(blocks)


def _commands(
    parser: argparse.ArgumentParser, words: tuple[str, ...], aliases: Sequence[str], summary: str
) -> Iterator[Command]:
    """Yield a command and all commands below it, in the order of the page."""
    rows = [_row(each, " ".join(words)) for each in _shown(parser) if not _is_subcommands(each)]
    yield Command(words, aliases, parser, summary, rows)
    # calicoctl's arguments are passed on to a second parser.
    outer = calicoctl_parser() if words[1:] == ("calicoctl",) else parser
    for (word, *others), inner, text in _subcommands(outer):
        yield from _commands(inner, (*words, word), others, text)


def _section(command: Command, commands: Sequence[Command], common: Sequence[Row]) -> Iterator[str]:
    """Yield the blocks that describe one of ``commands``."""
    if len(command.words) > 1:
        yield f"{'#' * min(len(command.words), 3)} {command.name}"
        yield from _prose(command.parser.description or _sentence(command.summary))
    usage = _usage(command.parser, command.name)
    # Without arguments or required options, it would only repeat the heading.
    if usage.removesuffix(" [OPTIONS]") != command.name:
        yield md.fenced(usage, "text")
    yield from _arguments(command, commands[: commands.index(command)], common)
    below = [each for each in commands if each.words[:-1] == command.words]
    links = [", ".join([e.link(e.words[-1]), *map(md.code, e.aliases)]) for e in below]
    if len(command.words) == 1:
        summaries = [md.sentence(md.from_plain(each.summary)) for each in below]
        yield md.table(("Subcommand", "Description"), zip(links, summaries, strict=True))
    elif links:
        yield md.paragraph(f"Subcommands: {', '.join(links)}.")
    yield from _prose(command.parser.epilog or "")


def _arguments(
    command: Command, earlier: Sequence[Command], common: Sequence[Row]
) -> Iterator[str]:
    """Yield the table of a command's arguments, and links for those that the page already has."""
    own = [row for row in command.rows if row not in common]
    references = []
    model = max(earlier, key=lambda each: len({*own} & {*each.rows}), default=None)
    if model and len(shared := [row for row in own if row in model.rows]) >= MIN_SHARED_ROWS:
        own = [row for row in own if row not in shared]
        references.append(f"As for {model.link(model.name)}: {_list(shared)}.")
    if used := [row for row in command.rows if row in common]:
        references.append(f"[Common options](#common-options): {_list(used)}.")
    yield _table(own)
    yield md.paragraph(" ".join(references))


def _list(rows: Sequence[Row]) -> str:
    return ", ".join("/".join(map(md.code, row.names)) for row in rows)


def _table(rows: Sequence[Row]) -> str:
    """Return a table of arguments, in which options with the same description share a row."""
    by_description: dict[str, list[Row]] = {}
    for row in rows:
        by_description.setdefault(row.description, []).append(row)
    header = "Option" if all(row.is_option for row in rows) else "Argument or option"
    cells = [(", ".join(map(_spellings, same)), text) for text, same in by_description.items()]
    return md.table((header, "Description"), cells)


def _sentence(summary: str) -> str:
    """Return a subcommand's one-line help as a sentence."""
    return f"{summary[:1].upper()}{summary[1:].rstrip('.')}." if summary else ""


def _prose(text: str) -> Iterator[str]:
    """Yield the paragraphs of a description or epilog; indented lines become code blocks."""
    for indented, plain in re.findall(r"((?:^  .*\n?)+)|((?:^\S.*\n?)+)", text, re.MULTILINE):
        if indented:
            yield md.fenced(textwrap.dedent(indented), "text")
        else:
            converted = md.sentence(md.from_plain(plain))
            yield md.paragraph(converted[:-1] if converted.endswith(":.") else converted)


def _is_subcommands(action: argparse.Action) -> bool:
    return isinstance(action, argparse._SubParsersAction)


def _subcommands(
    parser: argparse.ArgumentParser,
) -> Iterator[tuple[list[str], argparse.ArgumentParser, str]]:
    """Yield each subcommand's name and aliases, its parser and its one-line help."""
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            texts = {each.dest: each.help or "" for each in action._choices_actions}
            for inner in dict.fromkeys(action.choices.values()):
                names = [name for name, each in action.choices.items() if each is inner]
                yield names, inner, texts.get(names[0], "")


def _shown(parser: argparse.ArgumentParser) -> list[argparse.Action]:
    """Return the positional arguments, then the options, without hidden ones and ``--help``."""
    actions = [
        each
        for each in parser._actions
        if each.help != argparse.SUPPRESS and not isinstance(each, argparse._HelpAction)
    ]
    return sorted(actions, key=lambda each: bool(each.option_strings))


def _usage(parser: argparse.ArgumentParser, name: str) -> str:
    if parser.usage:
        return parser.usage % {"prog": name}
    actions = _shown(parser)
    options = [each for each in actions if each.option_strings]
    words = [name, *(["[OPTIONS]"] if any(not each.required for each in options) else [])]
    words += [f"{each.option_strings[-1]} {_values(each)}" for each in options if each.required]
    words += [_values(each) for each in actions if not each.option_strings]
    return textwrap.fill(" ".join(words), USAGE_WIDTH, subsequent_indent="    ")


def _metavar(action: argparse.Action) -> str:
    if isinstance(action.metavar, tuple):
        return " ".join(action.metavar)
    return action.metavar or action.dest.upper()


def _values(action: argparse.Action) -> str:
    """Return the values that an argument takes, in the notation of usage lines."""
    name = _metavar(action)
    if action.nargs == 0:
        return ""
    if isinstance(action.nargs, int) and not isinstance(action.metavar, tuple):
        return " ".join([name] * action.nargs)
    forms = {"?": "[{}]", "*": "[{} ...]", "...": "[{} ...]", "+": "{} ...", "A...": "{} ..."}
    return forms.get(str(action.nargs), "{}").format(name)


def _row(action: argparse.Action, name: str) -> Row:
    description = _description(action, name)
    if action.option_strings:
        return Row((*action.option_strings,), True, _values(action), description)
    return Row((_metavar(action),), False, "", description)


def _spellings(row: Row) -> str:
    *others, last = row.names
    return ", ".join(map(md.code, [*others, f"{last} {row.values}".rstrip()]))


def _description(action: argparse.Action, name: str) -> str:
    """Return the help text, and the choices and the default unless it mentions them."""
    text = (action.help or "") % {**vars(action), "prog": name}
    parts = [md.sentence(md.from_plain(text))]
    choices = [str(each) for each in action.choices or ()]
    if not set(choices) <= set(re.findall(r"[\w-]+", text)):
        parts.append(f"One of {', '.join(map(md.code, choices))}.")
    default = action.default
    has_default = action.nargs != 0 and default and default != argparse.SUPPRESS
    if has_default and isinstance(default, (str, int, float)) and "default" not in text:
        parts.append(f"Default: {md.code(str(default))}.")
    return " ".join(filter(None, parts))
