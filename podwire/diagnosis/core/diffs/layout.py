"""Arranges a remedy for reading: its command first, then its advice, diff and alternatives.

``Finding.remedy`` is one line that ends with its command, where scripts expect it.  Terminals, the
map and the reports of tests all show these parts of it instead.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, Literal, NamedTuple

from podwire.diagnosis.core.commands.command_lines import split_remedy
from podwire.diagnosis.core.model.finding import OPENS

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.core.model.finding import Finding

# Advice can end with "(if CONDITION: COMMAND; if CONDITION: COMMAND)".
_ALTERNATIVES: Final = re.compile(r" \((if [^:()]*: .*?)(?:; (unless [^:()]*))?\)(?=:?$)")
# The command of such advice is not the one to try first, and may remove a machine.
_LAST_RESORT: Final = re.compile(r"(?:, or remove|; if|[Oo]therwise,?) [^;]*$")
# Advice that ends with one of these words needs an object once its command has moved.
_NEEDS_OUTPUT: Final = ("see", "compare", "from")
_NEEDS_COMMAND: Final = ("run", "with", "by", "in")


class Part(NamedTuple):
    """One line of a remedy."""

    role: Literal["command", "advice", "diff"]
    text: str


def remedy_parts(remedy: str, diff: Sequence[str] = ()) -> list[Part]:
    """Return the lines of a remedy; only a warning or a better choice precedes its command."""
    sentence, command, alternatives = _split(remedy)
    changes = [Part("diff", line) for line in diff]
    if not command or OPENS in sentence or _LAST_RESORT.search(sentence):
        parts = [Part("advice", sentence), *changes, Part("command", command)]
    else:
        parts = [Part("command", command), Part("advice", _completed(sentence)), *changes]
    for alternative in alternatives:
        condition, its_command = split_remedy(alternative[0].upper() + alternative[1:])
        parts += [Part("advice", condition), Part("command", its_command)]
    return [part for part in parts if part.text]


def _split(remedy: str) -> tuple[str, str, list[str]]:
    """Return the sentence and the command of a remedy's first choice, and its alternatives."""
    first, _, second = remedy.rpartition("; or ")
    sentence, command = split_remedy(first)
    if command:
        return sentence, command, [f"or {second}"]
    sentence, command = split_remedy(remedy)
    found = _ALTERNATIVES.search(sentence)
    if found is None:
        return sentence, command, []
    exception = f" ({found[2]})" if found[2] else ""
    sentence = sentence[: found.start()] + exception + (":" if command else ".")
    return sentence, command, re.split("; (?=if you )", found[1])


def _completed(sentence: str) -> str:
    """Turn the words that introduce a command into a sentence that can follow it."""
    advice = sentence.removesuffix(":")
    last_word = advice.rpartition(" ")[2].lower()
    if last_word in _NEEDS_OUTPUT:
        return f"{advice} this command's output."
    if last_word in _NEEDS_COMMAND:
        return f"{advice} this command."
    return f"{advice}." if advice else ""


def remedy_text(remedy: str) -> str:
    """Return the lines of a remedy as one text, for the cell of a table."""
    return "\n".join(part.text for part in remedy_parts(remedy))


def remedy_lines(finding: Finding, label: str) -> list[str]:
    """Return the lines of a finding's remedy; the first follows the label, and the others align."""
    lines: list[str] = []
    for role, text in remedy_parts(finding.remedy, finding.diff):
        start = " " * len(label) if lines else label
        lines.append(f"{start}  {text}".rstrip() if role == "diff" else start + text)
    return lines
