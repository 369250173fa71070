"""tail."""

from __future__ import annotations

import asyncio
from typing import Final

from podwire.emulator.userland.shell.commands.text.head_tail_options import has_titles, parse_count
from podwire.emulator.userland.shell.context import Command, ShellContext, os_error_text
from podwire.emulator.userland.shell.input import PART_BYTES, input_lines, read_input
from podwire.emulator.userland.shell.options import Arguments, Syntax

# How often ``tail -f`` looks for new lines, as the real program does.
FOLLOW_S: Final = 1.0
_SYNTAX: Final = Syntax(
    "n|lines= c|bytes= q|quiet|silent v|verbose f|follow F s|sleep-interval=",
    missing="z max-unchanged-stats pid retry zero-terminated",
    digits="n",
)


async def tail(ctx: ShellContext, argv: list[str]) -> int:
    """Print the last lines or bytes; -f follows appended data."""
    args = _SYNTAX.parse(argv)
    names, follows = args.operands, "f" in args or "F" in args
    count, octets, is_from_start = parse_count(args)
    interval_s = max(args.seconds("s", FOLLOW_S), 0.01)
    sizes = {name: _size(ctx, name) for name in names} if follows else {}
    for index, name in enumerate(names or ["-"]):
        if has_titles(args):
            ctx.out(f"{chr(10) if index else ''}==> {name} <==\n")
        await _print_end(ctx, name, count, octets=octets, is_from_start=is_from_start)
    if follows and names:
        await _follow(ctx, args, sizes, interval_s)
    return ctx.status


async def _print_end(
    ctx: ShellContext, name: str, count: int, *, octets: bool, is_from_start: bool
) -> None:
    if octets:
        end, skip = b"", max(abs(count) - 1, 0)
        async for data in read_input(ctx, [name], "tail"):
            if is_from_start:
                ctx.stdout.write(data[skip:])
                skip -= min(skip, len(data))
                await ctx.stdout.drain()
            else:
                end = (end + data)[-abs(count) :] if count else b""
        ctx.stdout.write(end)
        return
    kept: list[str] = []
    number = 0
    async for line in input_lines(ctx, [name], "tail"):
        number += 1
        if is_from_start:
            if number >= abs(count):
                ctx.out(f"{line}\n")
                await ctx.stdout.drain()
            continue
        kept.append(line)
        if len(kept) > abs(count):
            kept.pop(0)
    ctx.out("".join(f"{line}\n" for line in kept))


def _size(ctx: ShellContext, name: str) -> int:
    try:
        return ctx.files.size(ctx.path(name))
    except OSError:
        return 0


async def _follow(
    ctx: ShellContext, args: Arguments, sizes: dict[str, int], interval_s: float
) -> None:
    """Print what is added to the files, until a signal comes."""
    names = args.operands
    shown = names[-1]
    while True:
        await ctx.stdout.drain()
        await asyncio.sleep(interval_s)
        for name in names:
            size = _size(ctx, name)
            if size < sizes[name]:
                ctx.err(f"tail: {name}: file truncated\n")
                sizes[name] = 0
            while size > sizes[name]:
                if has_titles(args) and name != shown:
                    ctx.out(f"\n==> {name} <==\n")
                shown = name
                try:
                    data = ctx.files.read_part(ctx.path(name), sizes[name], PART_BYTES)
                except OSError as error:
                    ctx.err(f"tail: {name}: {os_error_text(error)}\n")
                    break
                if not data:
                    break
                ctx.stdout.write(data)
                sizes[name] += len(data)
                await ctx.stdout.drain()


COMMAND: Final = Command(tail, usage="tail [-f] [-n N|-N|+N] [-c N] [FILE]...", interruptible=True)
