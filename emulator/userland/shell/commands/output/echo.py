"""echo, as in bash: words that are not flags are printed, also ``--``."""

from __future__ import annotations

import re
from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.escapes import unescape_echo


async def echo(ctx: ShellContext, argv: list[str]) -> int:
    """Print the words."""
    words = list(argv[1:])
    escapes, newline = False, "\n"
    while words and re.fullmatch("-[neE]+", words[0]):
        for flag in words.pop(0)[1:]:
            if flag == "n":
                newline = ""
            else:
                escapes = flag == "e"
    text = " ".join(words)
    if escapes:
        text, ended = unescape_echo(text)
        newline = "" if ended else newline
    ctx.out(text + newline)
    return 0


COMMAND: Final = Command(echo, usage="echo [-neE] [WORD]...")
