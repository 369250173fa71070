"""base64."""

from __future__ import annotations

import base64 as codec
import binascii
import re
from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext, whole_number
from podwire.emulator.userland.shell.input import read_input
from podwire.emulator.userland.shell.options import OptionError, Syntax

_LINE_CHARS: Final = 76
_GARBAGE: Final = re.compile(rb"[^A-Za-z0-9+/=]")
_SYNTAX: Final = Syntax("d|D|decode i|ignore-garbage w|wrap=", most=1)


async def base64(ctx: ShellContext, argv: list[str]) -> int:
    """Encode a file or standard input, or decode it with -d."""
    args = _SYNTAX.parse(argv)
    names, decodes = args.operands, "d" in args
    width = whole_number(args.value("w", str(_LINE_CHARS)))
    if width is None:
        raise OptionError(f"invalid wrap size: '{args.value('w')}'")
    rest, column = b"", 0
    async for data in read_input(ctx, names, "base64"):
        if decodes:
            rest += _GARBAGE.sub(b"", data) if "i" in args else b"".join(data.split())
        else:
            rest += data
        end = len(rest) - len(rest) % (4 if decodes else 3)
        whole, rest = rest[:end], rest[end:]
        if not decodes:
            column = _write(ctx, codec.b64encode(whole).decode(), column, width)
        elif not _decode(ctx, whole):
            return 1
        await ctx.stdout.drain()
    if decodes:
        return ctx.status if not rest or _decode(ctx, rest) else 1
    column = _write(ctx, codec.b64encode(rest).decode(), column, width)
    if column and width:
        ctx.out("\n")
    return ctx.status


def _decode(ctx: ShellContext, data: bytes) -> bool:
    try:
        ctx.stdout.write(codec.b64decode(data, validate=True))
    except binascii.Error:
        ctx.err("base64: invalid input\n")
        return False
    return True


def _write(ctx: ShellContext, text: str, column: int, width: int) -> int:
    """Print text in lines of this width; returns the column after it."""
    if not width:
        ctx.out(text)
        return 0
    while text:
        part, text = text[: width - column], text[width - column :]
        column += len(part)
        if column == width:
            part, column = part + "\n", 0
        ctx.out(part)
    return column


COMMAND: Final = Command(base64, usage="base64 [-d] [-w COLUMNS] [FILE]", interruptible=True)
