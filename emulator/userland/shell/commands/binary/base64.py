"""base64."""

from __future__ import annotations

import base64 as codec
import binascii
from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext, whole_number
from podwire.emulator.userland.shell.input import read_input, split_options

_LINE_CHARS: Final = 76
_NAMES: Final = {"--decode": "-d", "--wrap=0": "-w0", "--ignore-garbage": "-i"}


async def base64(ctx: ShellContext, argv: list[str]) -> int:
    """Encode a file or standard input, or decode it with -d."""
    names: list[str] = []
    decodes, width = False, _LINE_CHARS
    for letter, value in split_options([_NAMES.get(word, word) for word in argv], "w"):
        if not letter:
            names.append(value)
        elif letter == "w":
            number = whole_number(value)
            if number is None:
                ctx.err(f"base64: invalid wrap size: '{value}'\n")
                return 1
            width = number
        else:
            decodes = decodes or letter in "dD"
    rest, column = b"", 0
    async for data in read_input(ctx, names, "base64"):
        rest += b"".join(data.split()) if decodes else data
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
