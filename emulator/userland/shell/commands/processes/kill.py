"""kill."""

from __future__ import annotations

from typing import Final

from podwire.emulator.base import linux
from podwire.emulator.userland.shell.context import Command, ShellContext, whole_number
from podwire.emulator.userland.shell.options import OptionError


def signal_name(word: str) -> str | None:
    """``TERM`` of ``15``, ``TERM`` or ``SIGTERM``, ``EXIT`` of ``0``; None for any other word."""
    name = word.upper().removeprefix("SIG")
    if name in ("0", "EXIT"):
        return "EXIT"
    names = {str(number): each for each, number in linux.SIGNALS.items()}
    return names.get(name, name if name in names.values() else None)


def _translated(word: str) -> str:
    """Return the name for a signal's number or an exit status, and the number for a name."""
    number = whole_number(word)
    name = signal_name(word if number is None else str(number % 128))
    if name is None or name == "EXIT":
        raise OptionError(f"unknown signal name {word}")
    return str(linux.SIGNALS[name]) if number is None else name


async def kill(ctx: ShellContext, argv: list[str]) -> int:
    """Send a signal, TERM by default, to processes of this node or container."""
    words = list(argv[1:])
    wanted: str | None = "TERM"
    if words[:1] == ["-l"]:
        lines = [f"{number:2}) {name}" for name, number in linux.SIGNALS.items()]
        ctx.out("".join(f"{line}\n" for line in [*map(_translated, words[1:])] or lines))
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
