"""clear, tty, stty and sync: commands that scripts call but that change nothing here."""

from __future__ import annotations

import re
from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import OptionError, Syntax, no_effect, not_emulated

_SYNTAXES: Final = {
    "clear": Syntax("x", inert="T=", most=0),
    "reset": Syntax(inert="Q", most=0),
    "tty": Syntax("s|silent|quiet", most=0),
    "sync": Syntax(inert="d|data f|file-system"),
}
# Settings that are on already, and those that only change the display.
_STTY_SETTING: Final = (
    r"echo|icanon|isig|cooked|-raw|sane|-?(echo\w+|ixon|onlcr)|cols|columns|rows|\d+"
)


async def terminal(ctx: ShellContext, argv: list[str]) -> int:
    """Clear the screen, or name the terminal."""
    if argv[0] == "stty":
        if not argv[1:] or not all(re.fullmatch(_STTY_SETTING, word) for word in argv[1:]):
            raise not_emulated("reading the terminal's settings, or changing this one,")
        ctx.err("" if argv[1:] == ["sane"] else no_effect("stty", " ".join(argv[1:])))
        return 0
    args = _SYNTAXES[argv[0]].parse(argv)
    for name in args.operands:
        if not ctx.files.exists(ctx.path(name)):
            raise OptionError(f"error opening '{name}': No such file or directory")
    if argv[0] in ("clear", "reset"):
        ctx.out("\x1b[H\x1b[2J" + ("" if "x" in args else "\x1b[3J"))
    elif argv[0] == "tty":
        has_terminal = ctx.tty or ctx.send_prompt is not None
        ctx.out("" if "s" in args else "/dev/pts/0\n" if has_terminal else "not a tty\n")
        return int(not has_terminal)
    return 0


COMMAND: Final = Command(terminal, usage="clear | tty | stty | sync")
