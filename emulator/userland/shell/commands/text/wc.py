"""wc."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.input import read_input
from podwire.emulator.userland.shell.options import Syntax

if TYPE_CHECKING:
    from collections.abc import Sequence

# The bytes that continue a character of UTF-8 are no characters.
_CONTINUING: Final = bytes(range(0x80, 0xC0))
_SYNTAX: Final = Syntax("l|lines w|words c|bytes m|chars L|max-line-length", missing="files0-from")


async def wc(ctx: ShellContext, argv: list[str]) -> int:
    """Count lines, words and bytes."""
    args = _SYNTAX.parse(argv)
    flags, names = args.flags, args.operands
    chosen = [letter for letter in "lwmcL" if letter in flags] or ["l", "w", "c"]
    total = [0] * len(chosen)
    width = _width(ctx, names, len(chosen))
    status = 0
    for name in names or ["-"]:
        table = await _count(ctx, name)
        if ctx.status:
            status = 1
            continue
        counts = [table[letter] for letter in chosen]
        total = [one + two for one, two in zip(total, counts, strict=True)]
        _show(ctx, counts, width, name if names else "")
    if len(names) > 1:
        _show(ctx, total, width, "total")
    return status


def _width(ctx: ShellContext, names: Sequence[str], columns: int) -> int:
    """The width of a column; GNU makes room for the size of all files."""
    if columns == 1 and len(names) < 2:
        return 1
    if ctx.style == "busybox":
        return 9
    if not names or "-" in names:
        return 7
    paths = [ctx.path(name) for name in names]
    sizes = [
        ctx.files.size(path)
        for path in paths
        if not ctx.files.is_dir(path) and ctx.files.exists(path)
    ]
    return len(str(sum(sizes)))


def _show(ctx: ShellContext, counts: Sequence[int], width: int, name: str) -> None:
    text = " ".join(f"{value:{width}d}" for value in counts)
    ctx.out(f"{text}{' ' + name if name else ''}\n")


async def _count(ctx: ShellContext, name: str) -> dict[str, int]:
    lines = words = size = characters = longest = column = 0
    last_in_word = False
    async for data in read_input(ctx, [name], "wc"):
        size += len(data)
        characters += len(data.translate(None, _CONTINUING))
        lines += data.count(b"\n")
        found = data.split()
        words += len(found) - (last_in_word and bool(found) and not data[:1].isspace())
        last_in_word = bool(data) and not data[-1:].isspace()
        first, *rest = data.split(b"\n")
        column += len(first)
        longest = max(longest, column, *map(len, rest))
        column = len(rest[-1]) if rest else column
    return {"l": lines, "w": words, "c": size, "m": characters, "L": longest}


COMMAND: Final = Command(wc, usage="wc [-clmwL] [FILE]...", interruptible=True)
