"""pidof, pgrep, pkill and killall: processes by their names."""

from __future__ import annotations

import re
from typing import Final

from podwire.emulator.userland.shell.commands.processes.kill import signal_name
from podwire.emulator.userland.shell.context import Command, ShellContext


async def pgrep(ctx: ShellContext, argv: list[str]) -> int:
    """Print or end the processes that are called so; 1 if there are none."""
    tool, signal, flags, words = argv[0], "TERM", set[str](), list[str]()
    for word in argv[1:]:
        if not word.startswith("-"):
            words.append(word)
        elif tool in ("pkill", "killall") and (found := signal_name(word[1:])):
            signal = found
        else:
            flags |= set(word[1:])
    if not words:
        ctx.err(f"{COMMAND.usage}\n")
        return 2
    rows = {each.pid: each.command for each in ctx.processes.running.values()}
    rows |= {pid: each.command for pid, each in ctx.processes.programs.items()}
    try:
        rows.setdefault(1, ctx.files.read("/proc/1/cmdline").decode().replace("\0", " ").strip())
    except OSError:
        rows.setdefault(1, "/sbin/init")
    chosen = []
    for pid, command in sorted(rows.items()):
        name = command.partition(" ")[0].rpartition("/")[2].removesuffix(":")
        if tool in ("pidof", "killall"):
            is_meant = name in words
        else:
            text = command if "f" in flags else name
            is_meant = bool(re.fullmatch(words[0], text) if "x" in flags
                            else re.search(words[0], text))  # fmt: skip
        if is_meant:
            chosen.append(pid)
    if tool in ("pkill", "killall"):
        for pid in chosen:
            ctx.processes.send_signal(pid, signal)
        if not chosen and tool == "killall" and "q" not in flags:
            ctx.err(f"killall: {words[0]}: no process killed\n")
    elif tool == "pidof" and chosen:
        ctx.out(" ".join(map(str, reversed(chosen))) + "\n")
    else:
        shown = "{} {}\n" if flags & {"a", "l"} else "{}\n"
        ctx.out("".join(shown.format(pid, rows[pid]) for pid in chosen))
    return int(not chosen)


COMMAND: Final = Command(pgrep, usage="usage: pgrep [-fx] PATTERN | pkill | pidof NAME | killall")
