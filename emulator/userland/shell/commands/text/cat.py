"""cat."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.batched_output import BatchedOutput
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.input import input_lines, read_input
from podwire.emulator.userland.shell.options import Syntax

_SYNTAX: Final = Syntax(
    "u A|show-all n|number v|show-nonprinting b|number-nonblank e E|show-ends t "
    "T|show-tabs s|squeeze-blank"
)


async def cat(ctx: ShellContext, argv: list[str]) -> int:
    """Print files or standard input, with -n numbered and with -A all characters visible."""
    args = _SYNTAX.parse(argv)
    flags, names = args.flags, args.operands
    if flags <= {"u"}:
        async for data in read_input(ctx, names, "cat"):
            ctx.stdout.write(data)
            await ctx.stdout.drain()
        return ctx.status
    number, was_empty = 0, False
    out = BatchedOutput(ctx.stdout)
    async for line in input_lines(ctx, names, "cat", out, joins_files=True):
        if "s" in flags and was_empty and not line:
            continue
        was_empty = not line
        head = ""
        if ("b" in flags and line) or ("n" in flags and "b" not in flags):
            number += 1
            head = f"{number:6d}\t"
        text = line.replace("\t", "^I") if flags & {"A", "t", "T"} else line
        if flags & {"A", "v", "e", "t"}:
            text = "".join(_visible(each) for each in text)
        out.write(f"{head}{text}{'$' if flags & {'A', 'e', 'E'} else ''}\n")
        await out.step()
    return ctx.status


def _visible(character: str) -> str:
    """``^M`` for a carriage return, as -v shows it."""
    code = ord(character)
    return f"^{chr(code ^ 64)}" if (code < 32 and character != "\t") or code == 127 else character


COMMAND: Final = Command(cat, usage="cat [-Abns] [FILE]...", interruptible=True)
