"""Candidates for kubectl's arguments, from its table of verbs and their usage lines."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.apps.browser.completion import lookups
from podwire.emulator.userland.shell.commands.kubectl.command_line import ALIASES
from podwire.emulator.userland.shell.commands.kubectl.core.output import FORMATS
from podwire.emulator.userland.shell.commands.kubectl.verbs import table

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.apps.browser.completion.lookups import Sources
    from podwire.emulator.base.go.pflags import Option

# The formats of -o that are not followed by "=" and a template.
_PLAIN_FORMATS: Final = ("json", "name", "wide", "yaml")
_PATH_OPTIONS: Final = ("filename", "kubeconfig", "patch-file", "from-file", "cert", "key")
# The types through which exec, logs and similar verbs find a pod.
_POD_OWNERS: Final = ("daemonset", "deployment", "job", "pod", "service", "statefulset")


class _Line(NamedTuple):
    """The complete words of a command line.

    ``verb`` is the innermost subcommand so far, and ``operands`` follow it.  ``pending`` is the
    option that waits for its value.
    """

    verb: table.Verb | None
    options: Mapping[str, Option]
    operands: list[str]
    namespace: str
    pending: str


def candidates(words: list[str], word: str, sources: Sources) -> Iterable[str]:
    """Return whole words that may follow ``kubectl`` and ``words``."""
    line = _read(words)
    if line.pending:
        return _values(line.pending, word, sources)
    if word.startswith("-"):
        option, value = _option_in(word, line.options)
        if option and value is not None:
            head = word.removesuffix(value)
            return [head + each for each in _values(option, value, sources)]
        return [f"--{name}" for name in line.options]
    if line.verb is None:
        return () if line.operands else table.VERBS
    if subcommands := _subcommands(line.verb):
        return () if line.operands else subcommands
    return _operands(line.verb.usage, line, word, sources)


def _read(words: list[str]) -> _Line:
    verb, options = None, table.COMMON
    operands: list[str] = []
    values: dict[str, str] = {}
    pending = ""
    for word in words:
        if pending:
            values[pending], pending = word, ""
        elif word.startswith("-"):
            option, value = _option_in(word, options)
            if value is not None:
                values[option] = value
            elif option and options[option].alone is None and not options[option].switch:
                pending = option
        elif not operands and (
            inner := table.find(word)
            if verb is None
            else _subcommands(verb).get(ALIASES.get(word, word))
        ):
            verb, options = inner, {**table.COMMON, **inner.options}
        else:
            operands.append(word)
    return _Line(verb, options, operands, values.get("namespace", ""), pending)


def _option_in(word: str, options: Mapping[str, Option]) -> tuple[str, str | None]:
    """Return the option in a word that may take a value ("" if none), and its attached value."""
    if word.startswith("--"):
        name, equals, value = word[2:].partition("=")
        return (name if name in options else ""), (value if equals else None)
    by_letter = {option.letter: name for name, option in options.items() if not option.switch}
    for end, letter in enumerate(word[1:], 2):
        if letter in by_letter:
            return by_letter[letter], (word[end:].removeprefix("=") if word[end:] else None)
    return "", None


def _subcommands(verb: table.Verb) -> Mapping[str, table.Verb]:
    """Return a verb's subcommands; one that dispatches them itself lists them in its usage."""
    listed = re.match(r"kubectl [\w-]+ \(([a-z].*)", verb.usage)
    if verb.subcommands or listed is None:
        return verb.subcommands
    inner = verb._replace(usage=listed[1])
    return dict.fromkeys(re.findall(r"(?:^|\| ?)([a-z][a-z-]*)", listed[1]), inner)


def _values(option: str, word: str, sources: Sources) -> Iterable[str]:
    if option == "namespace":
        return lookups.namespaces(sources)
    if option == "output":
        return [each if each in _PLAIN_FORMATS else f"{each}=" for each in FORMATS]
    if option == "dry-run":
        return ("client", "none", "server")
    return lookups.paths(word, sources) if option in _PATH_OPTIONS else ()


def _operands(usage: str, line: _Line, word: str, sources: Sources) -> Iterable[str]:
    """Return the candidates for an operand, by the first placeholder for objects in ``usage``."""
    required = re.sub(r"\[--[^]]*\]", "", usage)
    placeholder = re.search(r"(?<![=\w])(POD:PATH|POD|NODE|TYPE|VERB|nodes NODE)\b", required)
    if placeholder is None or placeholder[1] == "VERB":
        return ()
    if placeholder[1] == "POD:PATH":
        return lookups.paths(word, sources)
    operands, namespace = line.operands, line.namespace or sources.namespace()
    if "/" in word:
        return lookups.references(word, namespace, sources)
    match placeholder[1], operands:
        case "POD", []:
            pods = lookups.object_names("pods", namespace, sources)
            return lookups.first_matching(word, pods, (f"{each}/" for each in _POD_OWNERS))
        case "POD", _:
            return ()
        case "NODE", _:
            names = lookups.object_names("nodes", namespace, sources)
        case "nodes NODE", []:
            return ("nodes",)
        case _, []:
            return _types(word, sources)
        case _:
            names = lookups.object_names(operands[0], namespace, sources)
    return [name for name in names if name not in operands]


def _types(word: str, sources: Sources) -> list[str]:
    """Return plural names, or else the other names; the word may be a comma-separated list."""
    head = lookups.head_of(word, ",")
    kinds = [kind for kind in sources.resources() if "get" in kind.verbs]
    plurals = (head + kind.resource.plural for kind in kinds)
    others = (
        head + name
        for kind in kinds
        for name in (kind.singular, *kind.short_names, *kind.categories)
    )
    return lookups.first_matching(word, plurals, others)
