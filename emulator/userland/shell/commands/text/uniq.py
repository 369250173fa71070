"""uniq."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.input import input_lines
from podwire.emulator.userland.shell.options import Syntax, not_emulated

_SYNTAX: Final = Syntax(
    "c|count d|repeated u|unique i|ignore-case f|skip-fields=",
    missing="D s w z all-repeated check-chars group skip-chars zero-terminated",
    most=2,
)


async def uniq(ctx: ShellContext, argv: list[str]) -> int:
    """Print each line that differs from the one before; -d only repeated ones, -u the others."""
    args = _SYNTAX.parse(argv)
    flags, names = args.flags, args.operands
    fields = args.number("f", 0)
    if len(names) > 1:
        raise not_emulated("an output file")
    previous: str | None = None
    count = 0

    def compared(line: str) -> str:
        if fields:
            line = " ".join(line.split()[fields:])
        return line.lower() if "i" in flags else line

    def show() -> None:
        is_wanted = not ("d" in flags and count < 2) and not ("u" in flags and count > 1)
        if previous is not None and is_wanted:
            ctx.out(f"{count:7d} {previous}\n" if "c" in flags else f"{previous}\n")

    async for line in input_lines(ctx, names, "uniq"):
        if previous is not None and compared(line) == compared(previous):
            count += 1
            continue
        show()
        previous, count = line, 1
    show()
    return ctx.status


COMMAND: Final = Command(uniq, usage="uniq [-cdiu] [-f FIELDS] [FILE]", interruptible=True)
