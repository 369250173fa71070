"""cut."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.batched_output import BatchedOutput
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.input import input_lines
from podwire.emulator.userland.shell.options import Syntax

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

_RANGE = re.compile(r"(\d{0,9})(-?)(\d{0,9})")
_SYNTAX: Final = Syntax(
    "f|fields= c|characters= b|bytes= d|delimiter= s|only-delimited n output-delimiter=",
    missing="M z complement zero-terminated",
)


def _ranges(text: str) -> list[tuple[int, int]]:
    """(first index, index after the last) for each part of a list such as ``1,3-5,7-``."""
    found: list[tuple[int, int]] = []
    for part in text.split(","):
        match = _RANGE.fullmatch(part)
        if match is None or part in ("", "-"):
            raise UsageError(f"invalid list '{text}'")
        first = int(match[1] or 1)
        last = int(match[3] or 10**9) if match[2] else first
        if not 0 < first <= last:
            raise UsageError(f"invalid list '{text}'")
        found.append((first - 1, last))
    return sorted(found)


def _chosen(items: Sequence[str], ranges: list[tuple[int, int]]) -> Iterator[str]:
    at = 0
    for first, end in ranges:
        yield from items[max(first, at) : end]
        at = max(at, end)


async def cut(ctx: ShellContext, argv: list[str]) -> int:
    """Print some fields, characters or bytes of each line."""
    args = _SYNTAX.parse(argv)
    names, delimiter = args.operands, args.value("d", "\t")
    output, only_delimited = args.value("output-delimiter"), "s" in args
    lists = [option for option in args.options if option[0] in ("f", "c", "b")]
    if len(lists) > 1:
        raise UsageError("only one list may be specified")
    kind, chosen = lists[0] if lists else ("", "")
    if not kind:
        raise UsageError("expected a list of bytes, characters, or fields")
    if len(delimiter) != 1:
        raise UsageError("the delimiter must be a single character")
    ranges = _ranges(chosen)
    out = BatchedOutput(ctx.stdout)
    async for line in input_lines(ctx, names, "cut", out):
        if kind != "f":
            out.write("".join(_chosen(line, ranges)) + "\n")
        elif delimiter in line:
            fields = _chosen(line.split(delimiter), ranges)
            out.write((delimiter if output is None else output).join(fields) + "\n")
        elif not only_delimited:
            out.write(line + "\n")
        await out.step()
    return ctx.status


COMMAND: Final = Command(
    cut, usage="cut [-d DELIMITER] [-s] -f LIST|-c LIST|-b LIST [FILE]...", interruptible=True
)
