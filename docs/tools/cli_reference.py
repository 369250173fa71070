"""Generates docs/cli.md from the argparse parsers.

It does not use argparse's formatter, whose output depends on the terminal and the Python version.
"""

from __future__ import annotations

import argparse
import os
import re
import textwrap
from typing import TYPE_CHECKING, Final
from unittest import mock

from docs.tools import markdown_text as md
from podwire.agents.calico.ctl.main import make_parser as calicoctl_parser
from podwire.cli.main import complete_parser

if TYPE_CHECKING:
    from collections.abc import Iterator

INTRODUCTION: Final = """\
This page lists every subcommand and option of `podwire`. `podwire SUBCOMMAND --help` prints the
same information. For exit codes and environment variables, see [Podwire on the host](host.md)."""
USAGE_WIDTH: Final = 90


def generate() -> str:
    """Return the page."""
    # Some help texts show defaults that come from environment variables.
    with mock.patch.dict(os.environ, clear=True):
        parser = complete_parser()
    introduction = md.paragraph(INTRODUCTION)
    head = ["# Command line", md.notice("the command's help texts"), introduction]
    return md.page([*head, *_sections(parser, ("podwire",), "")])


def _sections(
    parser: argparse.ArgumentParser, words: tuple[str, ...], summary: str
) -> Iterator[str]:
    """Yield the blocks of a command and of all commands below it."""
    name = " ".join(words)
    # calicoctl's arguments are passed on to a second parser.
    commands = list(_subcommands(calicoctl_parser() if words[1:] == ("calicoctl",) else parser))
    if len(words) > 1:
        yield f"{'#' * min(len(words), 3)} {name}"
        yield from _prose(parser.description or _sentence(summary))
    yield md.fenced(_usage(parser, name), "text")
    arguments = [each for each in _shown(parser) if not _is_subcommands(each)]
    header = "Option" if all(each.option_strings for each in arguments) else "Argument or option"
    yield md.table(
        (header, "Description"), [(_names(each), _description(each, name)) for each in arguments]
    )
    rows = []
    for (command, *aliases), _, text in commands:
        link = f"[`{command}`](#{'-'.join((*words, command))})"
        rows.append((", ".join([link, *map(md.code, aliases)]), md.sentence(md.from_plain(text))))
    yield md.table(("Subcommand", "Description"), rows)
    yield from _prose(parser.epilog or "")
    for (command, *_), inner, text in commands:
        yield from _sections(inner, (*words, command), text)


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


def _names(action: argparse.Action) -> str:
    if not action.option_strings:
        return md.code(_metavar(action))
    *others, last = action.option_strings
    return ", ".join(map(md.code, [*others, f"{last} {_values(action)}".rstrip()]))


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
