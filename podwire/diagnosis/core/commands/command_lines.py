"""Splits the command lines of remedies and undos into words."""

from __future__ import annotations

import re
import shlex
from typing import Final

# The quoting of ``Command`` for words without control characters.
_WORD: Final = re.compile(r"""(?:'[^']*'|"'"|\\.|[^\s'"\\])+""")

# The words of each command of a pipeline.
Pipeline = list[list[str]]


def pipelines_of(line: str) -> list[Pipeline]:
    """Return the pipelines that ``&&`` joins; [] if the line has other syntax of a shell."""
    words = _WORD.findall(line)
    if " ".join(words) != line:
        return []
    pipelines: list[Pipeline] = [[[]]]
    for word in words:
        if word == "&&":
            pipelines.append([[]])
        elif word == "|":
            pipelines[-1].append([])
        else:
            pipelines[-1][-1] += shlex.split(word)
    return pipelines
