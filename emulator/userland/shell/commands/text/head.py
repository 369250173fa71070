"""head."""

from __future__ import annotations

from collections import deque
from typing import Final

from podwire.emulator.userland.shell.commands.text.head_tail_options import has_titles, parse_count
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.input import input_lines, read_input
from podwire.emulator.userland.shell.options import Syntax

_SYNTAX: Final = Syntax(
    "n|lines= c|bytes= q|quiet|silent v|verbose", missing="z zero-terminated", digits="n"
)


async def head(ctx: ShellContext, argv: list[str]) -> int:
    """Print the first lines or bytes; with a negative count, all but the last ones."""
    args = _SYNTAX.parse(argv)
    count, octets, _ = parse_count(args)
    status = 0
    for index, name in enumerate(args.operands or ["-"]):
        if has_titles(args):
            ctx.out(f"{chr(10) if index else ''}==> {name} <==\n")
        await (_octets if octets else _lines)(ctx, name, count)
        status = status or ctx.status
    return status


async def _lines(ctx: ShellContext, name: str, count: int) -> None:
    ctx.status = 0
    if not count:
        return
    kept: deque[str] = deque()
    number = 0
    async for line in input_lines(ctx, [name], "head"):
        number += 1
        if count > 0:
            ctx.out(f"{line}\n")
            if number == count:
                return
            continue
        kept.append(line)
        if len(kept) > -count:
            ctx.out(f"{kept.popleft()}\n")
            await ctx.stdout.drain()


async def _octets(ctx: ShellContext, name: str, count: int) -> None:
    ctx.status = 0
    kept = b""
    if not count:
        return
    async for data in read_input(ctx, [name], "head"):
        if count < 0:
            kept += data
            ctx.stdout.write(kept[:count])
            kept = kept[count:]
        else:
            ctx.stdout.write(data[:count])
            count -= len(data)
            if count <= 0:
                return
        await ctx.stdout.drain()


COMMAND: Final = Command(head, usage="head [-n N|-N] [-c N] [FILE]...", interruptible=True)
