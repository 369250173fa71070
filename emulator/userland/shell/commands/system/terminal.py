"""clear, tty, stty and sync: commands that scripts call but that change nothing here."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import Syntax, not_emulated

_SYNTAX: Final = Syntax(missing="a d f g s T x", most=0)


async def terminal(ctx: ShellContext, argv: list[str]) -> int:
    """Clear the screen, or name the terminal."""
    if argv[0] == "stty" and argv[1:] != ["sane"]:
        raise not_emulated("reading or changing the terminal's settings")
    if argv[0] != "stty":
        _SYNTAX.parse(argv)
    if argv[0] in ("clear", "reset"):
        ctx.out("\x1b[H\x1b[2J\x1b[3J")
    elif argv[0] == "tty":
        has_terminal = ctx.tty or ctx.send_prompt is not None
        ctx.out("/dev/pts/0\n" if has_terminal else "not a tty\n")
        return int(not has_terminal)
    return 0


COMMAND: Final = Command(terminal, usage="clear | tty | stty | sync")
