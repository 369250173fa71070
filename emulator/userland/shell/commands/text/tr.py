"""tr."""

from __future__ import annotations

import re
from typing import Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.escapes import unescape_printf
from podwire.emulator.userland.shell.input import read_input
from podwire.emulator.userland.shell.options import OptionError, Syntax

_CLASSES: Final = {
    "alnum": "0-9A-Za-z", "alpha": "A-Za-z", "blank": "\t ", "digit": "0-9", "lower": "a-z",
    "punct": "!-/:-@[-`{-~", "space": "\t-\r ", "upper": "A-Z", "xdigit": "0-9A-Fa-f",
    "cntrl": "\0-\x1f\x7f", "graph": "!-~", "print": " -~",
}  # fmt: skip
_ITEM = re.compile(r"\[:([a-z]+):\]|\[=(.)=\]|(\\[0-7]{1,3}|\\.|.)(?:-(\\[0-7]{1,3}|\\.|.))?", re.S)
_SYNTAX: Final = Syntax(
    "c|C|complement d|delete s|squeeze-repeats t|truncate-set1", most=2, in_order=True
)


def _characters(text: str) -> list[int]:
    """The bytes that a set such as ``a-z`` lists."""
    found: list[int] = []
    for name, equal, first, last in _ITEM.findall(text):
        if name:
            if name not in _CLASSES:
                raise UsageError(f"invalid character class '{name}'")
            found += _characters(_CLASSES[name])
        elif equal:
            found += equal.encode("utf-8", "surrogateescape")
        else:
            start = unescape_printf(first).encode("utf-8", "surrogateescape")
            end = unescape_printf(last).encode("utf-8", "surrogateescape") if last else start
            if len(start) == len(end) == 1:
                found += range(start[0], end[0] + 1)
            else:
                found += start + (b"-" + end if last else b"")
    return found


async def tr(ctx: ShellContext, argv: list[str]) -> int:
    """Replace, delete or squeeze characters of standard input."""
    args = _SYNTAX.parse(argv)
    flags, sets = args.flags, args.operands
    if not sets or (len(sets) < 2 and not flags & {"d", "s"}):
        ctx.err(COMMAND.usage)
        return 1
    if len(sets) > 1 and "d" in flags and "s" not in flags:
        raise OptionError(f"extra operand '{sets[1]}'")
    first = _characters(sets[0])
    if flags & {"c", "C"}:
        first = [byte for byte in range(256) if byte not in set(first)]
    second = _characters(sets[1]) if len(sets) > 1 else []
    deleted = bytes(first) if "d" in flags else b""
    table = bytes(range(256))
    if second and not deleted:
        targets = second + [second[-1]] * (0 if "t" in flags else len(first) - len(second))
        changed = dict(zip(first, targets, strict=False))
        table = bytes(changed.get(byte, byte) for byte in range(256))
    squeezed = None
    if "s" in flags and (second or first):
        repeated = b"".join(re.escape(bytes([byte])) for byte in set(second or first))
        squeezed = re.compile(b"([" + repeated + b"])\\1+")
    last = b""
    async for data in read_input(ctx, (), "tr"):
        text = data.translate(table, deleted)
        if squeezed is not None and text:
            # A run can begin in the data before.
            text = squeezed.sub(rb"\1", last + text)[len(last) :]
            last = text[-1:] or last
        ctx.stdout.write(text)
        await ctx.stdout.drain()
    return 0


COMMAND: Final = Command(tr, usage="Usage: tr [-cds] STRING1 [STRING2]\n", interruptible=True)
