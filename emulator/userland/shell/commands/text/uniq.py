"""uniq."""

from __future__ import annotations

from typing import Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.context import Command, ShellContext, whole_number
from podwire.emulator.userland.shell.input import input_lines, split_options


async def uniq(ctx: ShellContext, argv: list[str]) -> int:
    """Print each line that differs from the one before; -d only repeated ones, -u the others."""
    names: list[str] = []
    flags: set[str] = set()
    fields = 0
    for letter, value in split_options(argv, "f"):
        if not letter:
            names.append(value)
        elif letter == "f":
            fields = whole_number(value) or 0
        elif letter in "cdui":
            flags.add(letter)
        else:
            raise UsageError(f"invalid option -- '{letter}'")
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

    async for line in input_lines(ctx, names[:1], "uniq"):
        if previous is not None and compared(line) == compared(previous):
            count += 1
            continue
        show()
        previous, count = line, 1
    show()
    return ctx.status


COMMAND: Final = Command(uniq, usage="uniq [-cdiu] [-f FIELDS] [FILE]", interruptible=True)
