"""rev and tac: lines from right to left, and from the last to the first."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.batched_output import BatchedOutput
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.input import all_lines, input_lines
from podwire.emulator.userland.shell.options import Syntax

_SYNTAXES: Final = {
    "rev": Syntax(missing="h V"),
    "tac": Syntax(missing="b r s before regex separator"),
}


async def rev(ctx: ShellContext, argv: list[str]) -> int:
    """Print the lines in the other direction."""
    names = _SYNTAXES[argv[0]].parse(argv).operands
    if argv[0] == "tac":
        status = 0
        for name in names or ["-"]:
            lines = await all_lines(ctx, [name], "tac")
            status = status or ctx.status
            ctx.out("".join(f"{line}\n" for line in reversed(lines)))
            await ctx.stdout.drain()
        return status
    out = BatchedOutput(ctx.stdout)
    async for line in input_lines(ctx, names, "rev", out):
        out.write(line[::-1] + "\n")
        await out.step()
    return ctx.status


COMMAND: Final = Command(rev, usage="rev [FILE]...", interruptible=True)
