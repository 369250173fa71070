"""column, with -t."""

from __future__ import annotations

from typing import Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.input import all_lines, split_options


async def column(ctx: ShellContext, argv: list[str]) -> int:
    """Align the words of all lines in columns."""
    names: list[str] = []
    separators, is_table = "", False
    for letter, value in split_options(argv, "s"):
        match letter:
            case "":
                names.append(value)
            case "s":
                separators = value
            case "t":
                is_table = True
            case _:
                raise UsageError(f"invalid option -- '{letter}'")
    rows: list[list[str]] = []
    for line in await all_lines(ctx, names, "column"):
        text = line
        for char in separators[1:]:
            text = text.replace(char, separators[0])
        if text.strip():
            rows.append(text.split(separators[0]) if separators else text.split())
    if not is_table:
        ctx.out("".join(f"{' '.join(row)}\n" for row in rows))
        return ctx.status
    widths = [
        max(len(row[at]) for row in rows if at < len(row))
        for at in range(max(map(len, rows), default=0))
    ]
    for row in rows:
        cells = [each.ljust(width) for each, width in zip(row, widths, strict=False)]
        ctx.out("  ".join([*cells[:-1], row[-1]]) + "\n")
    return ctx.status


COMMAND: Final = Command(
    column, usage="column -t [-s SEPARATORS] [FILE]...", on_node=True, in_images=("gnu",),
    interruptible=True,
)  # fmt: skip
