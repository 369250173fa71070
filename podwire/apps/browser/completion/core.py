"""Finds the candidates for the word at the cursor, and the text that they have in common."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.apps.browser.completion import kubectl, subcommands
from podwire.apps.browser.completion.lookups import head_of, paths
from podwire.apps.browser.completion.words import last_command, quoted

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.apps.browser.completion.lookups import Sources

# A longer list ends with the number of the others.
MAX_CANDIDATES: Final = 200
_KEYWORDS: Final = frozenset(
    ("!", "{", "do", "elif", "else", "if", "then", "time", "until", "while")
)
_ASSIGNMENT: Final = re.compile(r"[A-Za-z_]\w*=")
# Commands whose operand is another command, and their own arguments, such as ``-n 1``.
_WRAPPERS: Final = frozenset(
    ("command", "env", "exec", "nohup", "sudo", "timeout", "type", "watch", "which", "xargs")
)
_WRAPPER_ARGUMENT: Final = re.compile(r"[-\d{]")


class Completion(NamedTuple):
    """The text to insert at the cursor, and what a second Tab lists if the word is ambiguous."""

    insertion: str = ""
    candidates: tuple[str, ...] = ()


def complete(text_before_cursor: str, sources: Sources) -> Completion:
    """Complete the word at the end of the text."""
    command = last_command(text_before_cursor)
    if command.is_opaque:
        return Completion()
    word = command.word or ""
    if command.is_redirected:
        offered: Iterable[str] = paths(word, sources)
    else:
        offered = _candidates(command.words, word, sources)
    # A control character in a name would act on the terminal.
    matches = sorted({each for each in offered if each.startswith(word) and each.isprintable()})
    if not matches:
        return Completion()
    common = matches[0]
    while not matches[-1].startswith(common):  # sorted, so these two differ earliest
        common = common[:-1]
    insertion = quoted(common[len(word) :], command.quote)
    if len(matches) == 1:
        is_partial = matches[0].endswith(("/", "="))
        return Completion(insertion if is_partial else f"{insertion}{command.quote} ")
    shared = len(head_of(word, "/=,"))
    listed = [each[shared:] for each in matches[:MAX_CANDIDATES]]
    if len(matches) > MAX_CANDIDATES:
        listed[-1] = f"({len(matches) - MAX_CANDIDATES + 1} more)"
    return Completion(insertion, tuple(listed))


def _candidates(words: list[str], word: str, sources: Sources) -> Iterable[str]:
    """Return whole words that may follow ``words``; the caller keeps those that match."""
    aliases = dict(sources.aliases())
    is_wrapped = False
    while words:
        first = words[0]
        if first in aliases:
            words = [*last_command(f"{aliases.pop(first)} ").words, *words[1:]]
        elif first in _KEYWORDS or _ASSIGNMENT.match(first):
            words = words[1:]
        elif first in _WRAPPERS or (is_wrapped and _WRAPPER_ARGUMENT.match(first)):
            words, is_wrapped = words[1:], True
        else:
            return _arguments(first.rpartition("/")[2], words[1:], word, sources)
    if "/" in word:
        return paths(word, sources)
    return [*sources.commands(word), *(() if is_wrapped else sources.aliases())]


def _arguments(name: str, words: list[str], word: str, sources: Sources) -> Iterable[str]:
    if name == "podwire" and words[:1] == ["kubectl"]:
        name, words = "kubectl", words[1:]
    if name in ("kubectl", "podwire") and "--" in words:
        # The command runs elsewhere, where the files are not this shell's.
        return sources.commands(word) if words[-1] == "--" else ()
    match name:
        case "kubectl":
            return kubectl.candidates(words, word, sources)
        case "podwire":
            return subcommands.candidates(words, word, sources)
        case "ssh" if not words:
            return [head_of(word, "@") + machine for machine in sources.machines()]
        case "ssh":
            return sources.commands(word) if len(words) == 1 else ()
        case "alias" | "unalias":
            return sources.aliases()
        case "cd" | "rmdir":
            return [path for path in paths(word, sources) if path.endswith("/")]
    return paths(word, sources)
