"""tail."""

from __future__ import annotations

import asyncio
from itertools import pairwise
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.shell.commands.text.head_tail_options import parse_count
from podwire.emulator.userland.shell.context import Command, ShellContext, os_error_text
from podwire.emulator.userland.shell.input import PART_BYTES, input_lines, read_input

if TYPE_CHECKING:
    from collections.abc import Sequence

# How often ``tail -f`` looks for new lines, as the real program does.
FOLLOW_S: Final = 1.0


async def tail(ctx: ShellContext, argv: list[str]) -> int:
    """Print the last lines or bytes; -f follows appended data."""
    words, follows = [], False
    for word in argv:
        if word in ("-f", "-F", "--follow", "-fn", "-Fn"):
            follows = True
            word = "-n" if word.endswith("n") else ""
        if word:
            words.append(word)
    is_from_start = any(
        word.startswith("+") and before in ("-n", "-c") for before, word in pairwise(words)
    ) or any(word.startswith(("-n+", "-c+")) for word in words)
    words = [word.replace("-n+", "-n").replace("-c+", "-c") for word in words]
    count, names, octets = parse_count(words)
    sizes = {name: _size(ctx, name) for name in names} if follows else {}
    for index, name in enumerate(names or ["-"]):
        if len(names) > 1:
            ctx.out(f"{chr(10) if index else ''}==> {name} <==\n")
        await _print_end(ctx, name, count, octets=octets, is_from_start=is_from_start)
    if follows and names:
        await _follow(ctx, names, sizes)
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


async def _follow(ctx: ShellContext, names: Sequence[str], sizes: dict[str, int]) -> None:
    """Print what is added to the files, until a signal comes."""
    shown = names[-1]
    while True:
        await ctx.stdout.drain()
        await asyncio.sleep(FOLLOW_S)
        for name in names:
            size = _size(ctx, name)
            if size < sizes[name]:
                ctx.err(f"tail: {name}: file truncated\n")
                sizes[name] = 0
            while size > sizes[name]:
                if len(names) > 1 and name != shown:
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
