"""pidof, pgrep, pkill and killall: processes by their names."""

from __future__ import annotations

import re
from typing import Final

from podwire.emulator.userland.shell.commands.processes.kill import signal_name
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import Syntax

_SYNTAXES: Final = {
    "pgrep": Syntax(
        "f|full x|exact a|list-full l|list-name c|count",
        missing="d G g i n o P s t U u v",
        most=1,
        status=2,
    ),
    "pkill": Syntax("f|full x|exact", missing="c e G g i n o P s t U u signal", most=1, status=2),
    "pidof": Syntax("s", missing="c o q x"),
    "killall": Syntax("q|quiet", missing="e g I i l r s u v w"),
}


async def pgrep(ctx: ShellContext, argv: list[str]) -> int:
    """Print or end the processes that are called so; 1 if there are none."""
    tool, signal = argv[0], "TERM"
    rest = []
    for word in argv:
        found = signal_name(word[1:]) if word.startswith("-") else None
        if tool in ("pkill", "killall") and found:
            signal = found
        else:
            rest.append(word)
    args = _SYNTAXES[tool].parse(rest)
    flags, words = args.flags, args.operands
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
        ctx.out(" ".join(map(str, chosen[-1:] if "s" in flags else chosen[::-1])) + "\n")
    elif "c" in flags:
        ctx.out(f"{len(chosen)}\n")
    else:
        shown = "{} {}\n" if flags & {"a", "l"} else "{}\n"
        ctx.out("".join(shown.format(pid, rows[pid]) for pid in chosen))
    return int(not chosen)


COMMAND: Final = Command(pgrep, usage="usage: pgrep [-fx] PATTERN | pkill | pidof NAME | killall")
