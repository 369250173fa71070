"""uname."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.input import parse_flags


async def uname(ctx: ShellContext, argv: list[str]) -> int:
    """Print the selected facts of the kernel, by default its name."""
    values = {
        "s": "Linux",
        "n": ctx.hostname,
        "r": "6.1.0-podwire",
        "v": "#1 SMP PREEMPT_DYNAMIC",
        "m": "x86_64",
        "o": "GNU/Linux",
    }
    flags, _ = parse_flags(argv, "asnrvmo")
    chosen = [values[key] for key in "snrvmo" if key in flags or "a" in flags]
    ctx.out(" ".join(chosen or ["Linux"]) + "\n")
    return 0


COMMAND: Final = Command(uname, usage="uname [-asnrvmo]")
