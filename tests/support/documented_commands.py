"""Reads the commands of a Markdown page, and compares their output with what the page shows.

Conventions for the pages:

- A fenced ``sh`` block has one command per line.  Each command must exit with 0, unless the line
  ``<!-- exit code: N -->`` directly precedes the block.
- A ``text`` block shows the output, both streams, of the preceding ``sh`` block.
- A ``yaml`` block is only parsed.
- In output, a line ``…`` matches any number of lines, and ``…`` within a line matches any text.
  Pod addresses (10.2.x.x) and Service addresses (10.3.x.x) match any address in their range.
  Blank lines and the amount of white space are ignored.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from typing import Final

import yaml

from tests.support.paths import ROOT

ELLIPSIS: Final = "…"
FENCE: Final = re.compile(
    r"^(?:<!-- exit code: (?P<code>\d+) -->\n)?```(?P<language>\w*)\n(?P<body>.*?)^```$",
    re.MULTILINE | re.DOTALL,
)
# An indented code block, or a fence that FENCE does not match.
OTHER_CODE: Final = re.compile(r"\n\n(?: {4}|\t).*|^ *(?:```|~~~).*", re.MULTILINE)
VARYING: Final = re.compile(rf"({ELLIPSIS}|\b10\.[23]\.\d+\.\d+)")


@dataclass(frozen=True)
class Step:
    """One ``sh`` block, with the output that the page shows for it."""

    commands: tuple[str, ...]
    exit_code: int = 0
    output: str | None = None


@dataclass(frozen=True)
class Page:
    """The code blocks of a page."""

    steps: tuple[Step, ...]
    python: tuple[str, ...]


def parse(markdown: str) -> Page:
    """Collect the code blocks; raise ValueError for a block that would go untested."""
    if other := OTHER_CODE.search(FENCE.sub("", markdown)):
        raise ValueError(f"use an unindented sh, text or python fence for: {other[0].strip()}")
    steps: list[Step] = []
    python: list[str] = []
    for block in FENCE.finditer(markdown):
        body = block["body"]
        match block["language"]:
            case "sh":
                commands = tuple(filter(str.strip, body.splitlines()))
                steps.append(Step(commands, int(block["code"] or 0)))
            case "text" if steps and steps[-1].output is None:
                steps[-1] = replace(steps[-1], output=body)
            case "python":
                python.append(body)
            case "yaml":
                list(yaml.safe_load_all(body))
            case _:
                raise ValueError(f"neither commands, their output, nor Python:\n{block[0]}")
    return Page(tuple(steps), tuple(python))


def read_section(page: str, heading: str) -> Page:
    """Collect the code blocks of docs/PAGE.md between a heading and the next one of any level."""
    text = (ROOT / f"docs/{page}.md").read_text()
    _, found, rest = text.partition(f"## {heading}\n")
    section = parse(rest.partition("\n##")[0])
    if not found or not (section.steps or section.python):
        raise ValueError(f"docs/{page}.md has no example under the heading {heading!r}")
    return section


def matches(shown: str, output: str) -> bool:
    """Check whether a page's excerpt describes the output."""
    lines = _lines(output)
    # The numbers of output lines that the excerpt so far can account for.
    positions = {0}
    for line in _lines(shown):
        if line == ELLIPSIS:
            positions = set(range(min(positions), len(lines) + 1))
            continue
        pattern = _pattern(line)
        positions = {n + 1 for n in positions if n < len(lines) and pattern.fullmatch(lines[n])}
        if not positions:
            return False
    return len(lines) in positions


def _lines(text: str) -> list[str]:
    return [" ".join(line.split()) for line in text.splitlines() if line.strip()]


def _pattern(line: str) -> re.Pattern[str]:
    pattern = ""
    for part in VARYING.split(line):
        if part == ELLIPSIS:
            pattern += ".*"
        elif VARYING.fullmatch(part):
            pattern += re.escape(part.rsplit(".", 2)[0]) + r"\.\d+\.\d+"
        else:
            pattern += re.escape(part)
    return re.compile(pattern)
