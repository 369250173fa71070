"""watch."""

from __future__ import annotations

import asyncio
import itertools
from typing import Final

from podwire.emulator.userland.shell.context import Buffer, Command, ShellContext, parse_seconds
from podwire.emulator.userland.shell.options import OptionError, Syntax
from podwire.emulator.userland.shell.run import run_command

_CLEAR: Final = "\x1b[H\x1b[J"
_EXIT_COMMAND_FAILED: Final = 8
_SYNTAX: Final = Syntax(
    "n|interval= t|no-title d|differences=? g|chgexit e|errexit x|exec",
    inert="c|color p|precise",
    warned="b|beep w|no-wrap",
    missing="q equexit",
    in_order=True,
)


async def watch(ctx: ShellContext, argv: list[str]) -> int:
    """Run a command of the shell every two seconds, and show its output on an empty screen."""
    args = _SYNTAX.parse(argv, ctx.err)
    words, has_title = args.operands, "t" not in args
    interval = parse_seconds(args.value("n", "2"))
    if interval is None:
        raise OptionError("invalid interval")
    # As in the real program.
    seconds = max(interval, 0.1)
    if not words:
        ctx.err("Usage: watch [-n SECONDS] [-t] COMMAND...\n")
        return 1
    command = " ".join(words)
    before = None
    while True:
        title = f"Every {seconds:.1f}s: {command}\n\n" if has_title else ""
        ctx.out(_CLEAR + title)
        output = Buffer()
        inner = ctx.redirected(stdout=output, stderr=output) if args.flags & {"d", "g"} else ctx
        status = await run_command(inner, words if "x" in args else ["sh", "-c", command])
        text = output.text
        ctx.out(_highlighted(text, before) if "d" in args and before is not None else text)
        if "e" in args and status:
            return _EXIT_COMMAND_FAILED
        if "g" in args and before not in (None, text):
            return 0
        before = text
        await ctx.stdout.drain()
        await asyncio.sleep(seconds)


def _highlighted(text: str, before: str) -> str:
    """Show the characters that differ from those at the same position in reverse video."""
    lines = zip(
        text.split("\n"), itertools.chain(before.split("\n"), itertools.repeat("")), strict=False
    )
    return "\n".join(
        "".join(c if c == old[at : at + 1] else f"\x1b[7m{c}\x1b[27m" for at, c in enumerate(line))
        for line, old in lines
    )


COMMAND: Final = Command(
    watch, usage="watch [-n SECONDS] [-degtx] COMMAND [ARGUMENT]...", interruptible=True
)
