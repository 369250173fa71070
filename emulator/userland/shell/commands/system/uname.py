"""uname."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import Syntax

_SYNTAX: Final = Syntax(
    "a|all s|kernel-name n|nodename r|kernel-release v|kernel-version m|machine o|operating-system "
    "p|processor i|hardware-platform",
    most=0,
)


async def uname(ctx: ShellContext, argv: list[str]) -> int:
    """Print the selected facts of the kernel, by default its name."""
    values = {
        "s": "Linux",
        "n": ctx.hostname,
        "r": "6.1.0-podwire",
        "v": "#1 SMP PREEMPT_DYNAMIC",
        "m": "x86_64",
        "p": "unknown",
        "i": "unknown",
        "o": "GNU/Linux",
    }
    flags = _SYNTAX.parse(argv).flags
    chosen = [values[key] for key in values if key in flags or ("a" in flags and key not in "pi")]
    ctx.out(" ".join(chosen or ["Linux"]) + "\n")
    return 0


COMMAND: Final = Command(uname, usage="uname [-asnrvmo]")
