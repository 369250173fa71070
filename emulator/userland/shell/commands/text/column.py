"""column, with -t."""

from __future__ import annotations

from typing import Final

from podwire.emulator.base.text.tables import padded
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.input import all_lines
from podwire.emulator.userland.shell.options import Syntax, not_emulated

_SYNTAX: Final = Syntax(
    "t|table s|separator=",
    missing="c d E e H h i J L l N n O o p R r T V W x fillrows json keep-empty-lines "
    "output-separator output-width table-columns table-columns-limit "
    "table-header-repeat table-hide table-name table-noextreme table-noheadings "
    "table-order table-right table-truncate table-wrap tree tree-id tree-parent",
)


async def column(ctx: ShellContext, argv: list[str]) -> int:
    """Align the words of all lines in columns."""
    args = _SYNTAX.parse(argv)
    names, separators = args.operands, args.value("s", "")
    if "t" not in args:
        raise not_emulated("filling columns without -t")
    rows: list[list[str]] = []
    for line in await all_lines(ctx, names, "column"):
        text = line
        for char in separators[1:]:
            text = text.replace(char, separators[0])
        if text.strip():
            rows.append(text.split(separators[0]) if separators else text.split())
    for row, cells in zip(rows, padded(rows), strict=True):
        ctx.out("  ".join([*cells[:-1], row[-1]]) + "\n")
    return ctx.status


COMMAND: Final = Command(
    column, usage="column -t [-s SEPARATORS] [FILE]...", on_node=True, in_images=("gnu",),
    interruptible=True,
)  # fmt: skip
