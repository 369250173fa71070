"""Finds the command that a command line names, and parses the flags of that command."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.commands.kubectl.core.arguments import parse
from podwire.emulator.userland.shell.commands.kubectl.verbs import table

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.base.go.pflags import Option
    from podwire.emulator.userland.shell.commands.kubectl.core.arguments import Arguments

ALIASES: Final = {
    "cj": "cronjob",
    "cm": "configmap",
    "deploy": "deployment",
    "ing": "ingress",
    "ns": "namespace",
    "pc": "priorityclass",
    "pdb": "poddisruptionbudget",
    "resourcequota": "quota",
    "sa": "serviceaccount",
    "svc": "service",
}


class CommandLineError(UsageError):
    """An unknown command or flag; ``verb`` is the command, as far as it is known."""

    def __init__(self, message: str, verb: table.Verb | None = None) -> None:
        super().__init__(message)
        self.exit_code = 1 if verb is None else verb.error_code


class CommandLine(NamedTuple):
    """A parsed command line; ``names`` is such as ``("create", "service", "nodeport")``."""

    names: tuple[str, ...]
    verb: table.Verb
    args: Arguments


def read_command_line(words: Sequence[str]) -> CommandLine | None:
    """Parse the words after ``kubectl``; return None if they request the list of commands.

    Raises CommandLineError.
    """
    unread = list(words)
    name = _take_operand(unread, table.COMMON)
    if name is None:
        _parse(unread, None, ())
    if name is None or name == "help":
        return None
    verb = table.find(name)
    if verb is None:
        raise CommandLineError(f'unknown command "{name}" for "kubectl"')
    names = [name]
    while verb.subcommands and (word := _take_operand(unread, {**table.COMMON, **verb.options})):
        word = ALIASES.get(word, word)
        if word not in verb.subcommands:
            raise CommandLineError(f'unknown command "{word}" for "kubectl {" ".join(names)}"')
        names.append(word)
        verb = verb.subcommands[word]
    args = _parse(unread, verb, names)
    if name not in table.WITH_COMMAND:
        args = args._replace(words=[*args.words, *(args.rest or ())], rest=None)
    if args.words and name in table.WITHOUT_OPERANDS and not args.on("help"):
        command = " ".join((*names, args.words[0]))
        raise CommandLineError(f"'kubectl {command}' is not emulated", verb)
    return CommandLine(tuple(names), verb, args)


def _take_operand(words: list[str], options: Mapping[str, Option]) -> str | None:
    """Remove and return the first operand.  As in cobra, an unknown flag takes a value."""
    without_value = [
        flag
        for name, option in options.items()
        if option.switch or option.alone is not None
        for flag in (f"--{name}", f"-{option.letter}")
    ]
    at = 0
    while at < len(words) and (word := words[at]) != "--":
        if not word.startswith("-"):
            return words.pop(at)
        has_value = "=" in word or (len(word) > 2 and not word.startswith("--"))
        at += 1 if has_value or word in without_value else 2
    return None


def _parse(words: Sequence[str], verb: table.Verb | None, names: Sequence[str]) -> Arguments:
    try:
        if verb is None:
            return parse(words, table.COMMON)
        return parse(words, {**table.COMMON, **verb.options}, mixed=verb.mixed)
    except UsageError as error:
        command = " ".join(("kubectl", *names))
        raise CommandLineError(f"{error}\nSee '{command} --help' for usage.", verb) from None


def describe_usage(verb: table.Verb) -> str:
    """Return the text of a command's ``--help``."""
    text = f"Usage:\n  {verb.usage}\n\n"
    if verb.subcommands:
        text += "Commands:\n" + "".join(f"  {name}\n" for name in verb.subcommands) + "\n"
    options = " ".join(f"[--{option}]" for option in {**verb.options, **table.COMMON})
    return f"{text}Options:\n  {options}\n"
