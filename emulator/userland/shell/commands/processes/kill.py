"""kill."""

from __future__ import annotations

import signal
from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext, whole_number
from podwire.emulator.userland.shell.options import not_emulated


def signal_name(word: str) -> str | None:
    """``TERM`` of ``15``, ``TERM`` or ``SIGTERM``, ``EXIT`` of ``0``; None for any other word."""
    name = word.upper().removeprefix("SIG")
    if name in ("0", "EXIT"):
        return "EXIT"
    names = {str(each.value): each.name[3:] for each in signal.Signals}
    return names.get(name, name if name in names.values() else None)


async def kill(ctx: ShellContext, argv: list[str]) -> int:
    """Send a signal, TERM by default, to processes of this node or container."""
    words = list(argv[1:])
    wanted: str | None = "TERM"
    if words[:1] == ["-l"]:
        if words[1:]:
            raise not_emulated("-l with an operand")
        ctx.out("".join(f"{each.value:2}) {each.name[3:]}\n" for each in signal.Signals))
        return 0
    if words[:1] == ["-s"] and len(words) > 1:
        wanted = signal_name(words[1])
        del words[:2]
    elif words and words[0].startswith("-") and words[0] != "--":
        wanted = signal_name(words.pop(0)[1:])
    if words[:1] == ["--"]:
        del words[0]
    if wanted is None or not words:
        ctx.err("kill: invalid signal\n" if words else COMMAND.usage)
        return 1
    status = 0
    for word in words:
        pid = whole_number(word)
        if pid is None:
            ctx.err(f"kill: invalid number '{word}'\n")
            status = 1
        elif wanted == "EXIT":
            status = status or int(not ctx.processes.has(pid))
        elif not ctx.processes.send_signal(pid, wanted):
            ctx.err(f"kill: can't kill pid {word}: No such process\n")
            status = 1
    return status


COMMAND: Final = Command(kill, usage="kill [-s SIGNAL|-SIGNAL] PID...\n")
