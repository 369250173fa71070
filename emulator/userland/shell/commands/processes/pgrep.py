"""pidof, pgrep, pkill and killall: processes by their names."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.commands.processes.kill import signal_name
from podwire.emulator.userland.shell.commands.processes.listing import Row, list_processes
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import Arguments, OptionError, Syntax
from podwire.emulator.userland.shell.regex import compile_posix

_SELECTING: Final = "f|full x|exact c|count i|ignore-case n|newest o|oldest u|U|euid|uid= P|parent="
_SYNTAXES: Final = {
    "pgrep": Syntax(
        f"{_SELECTING} a|list-full l|list-name v|inverse d|delimiter=",
        inert="w|lightweight",
        missing="A F G g L O r s t",
        most=1,
        status=2,
    ),
    "pkill": Syntax(
        f"{_SELECTING} e|echo signal=", missing="A F G g L O q r s t", most=1, status=2
    ),
    "pidof": Syntax("s q o=", inert="c n w x", missing="d"),
    "killall": Syntax("q|quiet signal|s=", inert="e|exact", missing="g I i l r u v w"),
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
    if not words and not flags & {"u", "P"}:
        ctx.err(f"{COMMAND.usage}\n")
        return 2
    wanted = signal_name(args.value("signal", signal))
    if wanted is None:
        raise OptionError(f"unknown signal '{args.value('signal')}'", args.status)
    rows = list_processes(ctx)
    if tool in ("pidof", "killall"):
        rows = [row for row in rows if row.name in words and str(row.pid) not in args.values("o")]
    else:
        rows = [row for row in rows if _matches(row, args) != ("v" in args)]
        rows = rows[-1:] if "n" in args else rows[:1] if "o" in args else rows
    if tool in ("pkill", "killall"):
        for row in rows:
            ctx.processes.send_signal(row.pid, wanted)
            ctx.out(f"{row.name} killed (pid {row.pid})\n" if "e" in args else "")
        if not rows and tool == "killall" and "q" not in flags:
            ctx.err(f"killall: {words[0]}: no process killed\n")
    if "c" in flags:
        ctx.out(f"{len(rows)}\n")
    elif tool == "pidof" and rows and "q" not in flags:
        ctx.out(
            " ".join(str(row.pid) for row in (rows[-1:] if "s" in flags else rows[::-1])) + "\n"
        )
    elif tool == "pgrep" and rows:
        shown = "{0.pid} {0.command}" if flags & {"a", "l"} else "{0.pid}"
        ctx.out(args.value("d", "\n").join(map(shown.format, rows)) + "\n")
    return int(not rows)


def _matches(row: Row, args: Arguments) -> bool:
    if not {row.user, str(row.uid)} & {*args.value("u", row.user).split(",")}:
        return False
    if str(row.ppid) not in args.value("P", str(row.ppid)).split(","):
        return False
    pattern = compile_posix("".join(args.operands), extended=True, ignore_case="i" in args)
    text = row.command if "f" in args else row.name
    return bool(pattern.fullmatch(text) if "x" in args else pattern.search(text))


COMMAND: Final = Command(pgrep, usage="usage: pgrep [-fx] PATTERN | pkill | pidof NAME | killall")
