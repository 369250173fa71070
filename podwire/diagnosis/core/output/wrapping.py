"""Fits the reports of ``trace`` and ``diagnose`` to a terminal, with breaks between words.

Only the steps of a path and labeled sentences are wrapped.  Tables, JSON, diffs and commands stay
whole, so that a copied command still works.
"""

from __future__ import annotations

import re
import textwrap
from typing import Final

# The programs with which the command line of a remedy can begin.
PROGRAMS: Final = (
    *("podwire ", "kubectl ", "calicoctl ", "echo ", "printf "),
    # These restore a separately started component.
    *("docker ", "podman ", "podman-compose ", "kill ", "cd "),
)
_LABEL: Final = re.compile(
    r"""
      [ ✗]\ [a-z]\S*\ {2,}(?:\S+\ {2,})?     # a step's kind, and its place if it has one
    | \ *(?:Note|Result|Cause|Effect|Change):\ +
    | \d+\.\                                 # a finding's number
    """,
    re.VERBOSE,
)
_REMEDY: Final = re.compile(" *Remedy: ")
# The indentation below a label that takes more than half of a row.
_SHORT_INDENT: Final = 4


def wrap_report(text: str, columns: int) -> str:
    """Return a report in which long lines continue below the text that follows their label."""
    lines = []
    # The indentation of the further lines of a remedy; "" outside of one.
    indent = ""
    for line in text.split("\n"):
        if indent and line.startswith(indent):
            is_advice = not line.removeprefix(indent).startswith((" ", *PROGRAMS))
            lines.append(_filled(line, columns, indent) if is_advice else line)
        elif label := _REMEDY.match(line):
            indent = " " * label.end()
            # Advice can have a command in its middle, unless it only introduces the lines below it.
            lines.append(_filled(line, columns, indent) if line.endswith(":") else line)
        else:
            indent = indent if not line else ""  # a diff can have empty lines
            lines.append(_wrap_line(line, columns))
    return "\n".join(lines)


def _wrap_line(line: str, columns: int) -> str:
    label = _LABEL.match(line)
    if label is None or len(line) <= columns:
        return line
    if label.end() <= columns // 2:
        return _filled(line, columns, " " * label.end())
    indent = " " * _SHORT_INDENT
    return f"{label[0].rstrip()}\n{_filled(indent + line[label.end() :], columns, indent)}"


def _filled(line: str, columns: int, indent: str) -> str:
    return textwrap.fill(
        line, columns, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False
    )
