"""Fits the reports of ``trace`` and ``diagnose`` to a terminal, with breaks between words.

Only the steps of a path and labeled sentences are wrapped.  Tables, JSON, diffs and commands stay
whole, so that a copied command still works.
"""

from __future__ import annotations

import re
import textwrap
from typing import Final

from podwire.emulator.diagnosis.core.diffs.command_lines import split_remedy

_LABEL: Final = re.compile(
    r"""
      [ ✗]\ [a-z]\S*\ {2,}(?:\S+\ {2,})?     # a step's kind, and its place if it has one
    | \ *(?:Note|Result|Cause|Effect|Change|Remedy):\ +
    | \d+\.\                                 # a finding's number
    """,
    re.VERBOSE,
)
# The indentation below a label that takes more than half of a row.
_SHORT_INDENT: Final = 4


def wrap_report(text: str, columns: int) -> str:
    """Return a report in which long lines continue below the text that follows their label."""
    return "\n".join(_wrap_line(line, columns) for line in text.split("\n"))


def _wrap_line(line: str, columns: int) -> str:
    label = _LABEL.match(line)
    if label is None or len(line) <= columns:
        return line
    is_wide = label.end() > columns // 2
    indent = " " * (_SHORT_INDENT if is_wide else label.end())
    wrapper = textwrap.TextWrapper(
        columns, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False
    )
    if "Remedy" not in label[0]:
        if is_wide:
            return f"{label[0].rstrip()}\n{wrapper.fill(indent + line[label.end() :])}"
        return wrapper.fill(line)
    sentence, command = split_remedy(line[label.end() :])
    if sentence and command:
        return f"{wrapper.fill(label[0] + sentence)}\n{indent}{command}"
    # Advice can have a command in its middle, unless it only introduces the lines below it.
    return wrapper.fill(line) if sentence.endswith(":") else line
