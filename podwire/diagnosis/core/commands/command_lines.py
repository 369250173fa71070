"""Reads the command line with which a remedy ends."""

from __future__ import annotations

import re
import shlex
from itertools import pairwise
from typing import Final

# The programs with which the command line of a remedy can begin.
PROGRAMS: Final = (
    *("podwire", "kubectl", "calicoctl", "echo", "printf"),
    # These restore a separately started component.
    *("docker", "podman", "kill", "cd"),
)
_START: Final = re.compile(f"(?:^|: )(?=(?:{'|'.join(PROGRAMS)}) )")
# The quoting of ``Command`` for words without control characters.
_WORD: Final = re.compile(r"""(?:'[^']*'|"'"|\\.|[^\s'"\\])+""")

# The words of each command of a pipeline.
Pipeline = list[list[str]]


def split_remedy(remedy: str) -> tuple[str, str]:
    """Return a remedy's sentence, with its colon, and its command line; "" if it has none."""
    for start in _START.finditer(remedy):
        line = remedy[start.end() :]
        # A sentence can begin with the name of a program too.
        if pipelines_of(line) and not line.endswith("."):
            return remedy[: start.end()].rstrip(), line
    return remedy, ""


def pipelines_of(line: str) -> list[Pipeline]:
    """Return the pipelines that ``&&`` joins; [] if the text is not only such a command line."""
    words = _WORD.findall(line)
    if " ".join(words) != line:
        return []
    pipelines: list[Pipeline] = [[[]]]
    for word, following in pairwise([*words, ""]):
        if word == "&&":
            pipelines.append([[]])
        elif word == "|":
            pipelines[-1].append([])
        elif word.endswith((";", ")")) or (word.endswith(":") and following in PROGRAMS):
            return []  # the sentence continues
        else:
            pipelines[-1][-1] += shlex.split(word)
    return pipelines
