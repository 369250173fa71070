"""Arranges a remedy for reading: its command first, then its advice, diff and alternatives.

``Finding.remedy`` is one line that ends with its command, where scripts expect it.  Terminals, the
map and the reports of tests all show these parts of it instead.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, Literal, NamedTuple

from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text.phrases import capitalized

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.core.model.finding import Finding

# The command of such advice is not the one to try first, and may remove a machine.
_LAST_RESORT: Final = re.compile(r"(?:, or remove|; if|[Oo]therwise,?) [^;]*$")
# Advice that ends with one of these words needs an object once its command has moved.
_NEEDS_OUTPUT: Final = ("see", "compare", "from")
_NEEDS_COMMAND: Final = ("run", "with", "by", "in")


class Part(NamedTuple):
    """One line of a remedy."""

    role: Literal["command", "advice", "diff"]
    text: str


def remedy_parts(sentence: str, diff: Sequence[str] = ()) -> list[Part]:
    """Return the lines of a remedy; only a warning or a better choice precedes its command."""
    remedy = Remedy.of(sentence)
    advice = remedy.advice + (f" (unless {remedy.exception})" if remedy.exception else "")
    command, changes = Part("command", remedy.command_line), [Part("diff", line) for line in diff]
    if not remedy.commands:
        parts = [Part("advice", f"{advice}." if remedy.alternatives else advice), *changes]
    elif remedy.purpose == "opening" or _LAST_RESORT.search(advice):
        parts = [Part("advice", f"{advice}:"), *changes, command]
    else:
        parts = [command, Part("advice", _completed(advice)), *changes]
    others, last = [*remedy.alternatives], remedy
    while last.fallback:
        last = last.fallback
        others.append(last.after("or"))
    for other in others:
        condition = capitalized(other.advice) + (":" if other.commands else "")
        parts += [Part("advice", condition), Part("command", other.command_line)]
    return [part for part in parts if part.text]


def _completed(advice: str) -> str:
    """Turn the words that introduce a command into a sentence that can follow it."""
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
