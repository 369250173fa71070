"""nl."""

from __future__ import annotations

from typing import Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.batched_output import BatchedOutput
from podwire.emulator.userland.shell.context import Command, ShellContext, whole_number
from podwire.emulator.userland.shell.input import input_lines
from podwire.emulator.userland.shell.options import Syntax, not_emulated

_SYNTAX: Final = Syntax(
    "b|body-numbering= w|number-width= s|number-separator= v|starting-line-number= "
    "i|line-increment=",
    missing="d f h l n p footer-numbering header-numbering join-blank-lines no-renumber "
    "number-format section-delimiter",
)


async def nl(ctx: ShellContext, argv: list[str]) -> int:
    """Number the lines; without -b a, empty ones have no number."""
    args = _SYNTAX.parse(argv)
    names = args.operands
    values = {"b": "t", "w": "6", "s": "\t", "v": "1", "i": "1", **dict(args.options)}
    if values["b"] not in ("a", "t", "n"):
        raise not_emulated(f"-b {values['b']}")
    width, number, step = (whole_number(values[letter]) for letter in "wvi")
    if width is None or number is None or step is None or width > 1000:
        raise UsageError("invalid number")
    out = BatchedOutput(ctx.stdout)
    async for line in input_lines(ctx, names, "nl", out):
        if values["b"] == "a" or (values["b"] == "t" and line):
            out.write(f"{number:{width}d}{values['s']}{line}\n")
            number += step
        else:
            out.write(f"{' ' * (width + len(values['s']))}{line}\n")
        await out.step()
    return ctx.status


COMMAND: Final = Command(
    nl, usage="nl [-b a|t|n] [-w WIDTH] [-s SEPARATOR] [-v START] [FILE]...", interruptible=True
)
