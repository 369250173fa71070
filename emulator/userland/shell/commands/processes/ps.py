"""ps: the first process, the shells' commands, ps itself, and with aux or -e all other programs."""

from __future__ import annotations

import datetime
from typing import Final, NamedTuple

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import Syntax
from podwire.emulator.userland.shell.prompt import user_of

# Lines are never cut (w).
_SYNTAX: Final = Syntax(
    "a A e f u x w",
    missing="C c F G g H j L l O o p q r s T t U forest no-headers pid ppid sort",
    most=0,
)


class _Row(NamedTuple):
    pid: int
    command: str
    user: str = "root"
    started_at: float | None = None


async def ps(ctx: ShellContext, argv: list[str]) -> int:
    """Print the processes."""
    # BSD options have no dash.
    letters = _SYNTAX.parse([f"-{word}" if word.isalpha() else word for word in argv]).flags
    try:
        first = ctx.files.read("/proc/1/cmdline").decode("utf-8", "replace")
    except OSError:
        first = "/sbin/init"
    user = str(ctx.uid) if ctx.uid else user_of(ctx)
    running = [_Row(each.pid, each.command, user) for each in ctx.processes.running.values()]
    rows = [
        _Row(1, first.replace("\0", " ").strip(), user if ctx.uid else "root"),
        *(each for each in running if each.command),
    ]
    if ctx.style == "busybox" or letters & {*"aeAx"}:
        programs = ctx.processes.programs.items()
        rows += [_Row(pid, each.command, "root", each.started_at) for pid, each in programs]
    rows.append(_Row(ctx.processes.next_pid(), " ".join(argv), user))
    rows.sort()
    if ctx.style == "busybox":
        ctx.out("PID   USER     TIME  COMMAND\n")
        ctx.out("".join(f"{row.pid:5d} {row.user:8}  0:00 {row.command}\n" for row in rows))
    elif "u" in letters:
        ctx.out("USER         PID %CPU %MEM    VSZ   RSS TTY      STAT START   TIME COMMAND\n")
        head = "{:<8} {:7d}  0.0  0.0      0     0 ?        S    {}   0:00 {}\n"
        ctx.out("".join(head.format(r.user, r.pid, _clock(ctx, r), r.command) for r in rows))
    elif "f" in letters:
        ctx.out("UID          PID    PPID  C STIME TTY          TIME CMD\n")
        head = "{:<8} {:7d} {:7d}  0 {} ?        00:00:00 {}\n"
        ctx.out(
            "".join(
                head.format(r.user, r.pid, int(r.pid > 1), _clock(ctx, r), r.command) for r in rows
            )
        )
    else:
        ctx.out("    PID TTY          TIME CMD\n")
        ctx.out("".join(f"{row.pid:7d} ?        00:00:00 {row.command}\n" for row in rows))
    return 0


def _clock(ctx: ShellContext, row: _Row) -> str:
    """The time of day at which a process began."""
    started_at = ctx.clock.time() if row.started_at is None else row.started_at
    return f"{datetime.datetime.fromtimestamp(started_at, datetime.UTC):%H:%M}"


COMMAND: Final = Command(ps, usage="ps [aux|-ef]")
