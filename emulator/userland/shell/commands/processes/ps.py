"""ps: the first process, the shells' commands, ps itself, and with aux or -e all other programs."""

from __future__ import annotations

import datetime
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import Syntax
from podwire.emulator.userland.shell.prompt import user_of

if TYPE_CHECKING:
    from podwire.emulator.base.usage import Usage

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
    usage: Usage | None = None

    def time(self, *, with_hours: bool = False) -> str:
        """The CPU time; all of a container's counts for its first process."""
        minutes, seconds = divmod(int(self.usage.cpu_s) if self.usage else 0, 60)
        if with_hours:
            return f"{minutes // 60:02}:{minutes % 60:02}:{seconds:02}"
        return f"{minutes}:{seconds:02}"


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
        _Row(
            1,
            first.replace("\0", " ").strip(),
            user if ctx.uid else "root",
            None,
            ctx.processes.usage,
        ),
        *(each for each in running if each.command),
    ]
    if ctx.style == "busybox" or letters & {*"aeAx"}:
        programs = ctx.processes.programs.items()
        rows += [
            _Row(pid, each.command, "root", each.started_at, each.usage) for pid, each in programs
        ]
    rows.append(_Row(ctx.processes.next_pid(), " ".join(argv), user, ctx.clock.time()))
    rows.sort(key=lambda row: row.pid)
    if ctx.style == "busybox":
        ctx.out("PID   USER     TIME  COMMAND\n")
        ctx.out(
            "".join(f"{row.pid:5d} {row.user:8} {row.time():>5} {row.command}\n" for row in rows)
        )
    elif "u" in letters:
        ctx.out("USER         PID %CPU %MEM    VSZ   RSS TTY      STAT START   TIME COMMAND\n")
        # Processes share the node's memory, so theirs cannot be measured.
        head = "{:<8} {:7d}    -    -      -     - ?        S    {:>5} {:>6} {}\n"
        ctx.out("".join(head.format(r.user, r.pid, _clock(r), r.time(), r.command) for r in rows))
    elif "f" in letters:
        ctx.out("UID          PID    PPID  C STIME TTY          TIME CMD\n")
        head = "{:<8} {:7d} {:7d}  - {:>5} ?        {} {}\n"
        ctx.out(
            "".join(
                head.format(
                    r.user, r.pid, int(r.pid > 1), _clock(r), r.time(with_hours=True), r.command
                )
                for r in rows
            )
        )
    else:
        ctx.out("    PID TTY          TIME CMD\n")
        for row in rows:
            ctx.out(f"{row.pid:7d} ?        {row.time(with_hours=True)} {row.command}\n")
    return 0


def _clock(row: _Row) -> str:
    """The time of day at which a process began, if that is known."""
    if row.started_at is None:
        return "-"
    return f"{datetime.datetime.fromtimestamp(row.started_at, datetime.UTC):%H:%M}"


COMMAND: Final = Command(ps, usage="ps [aux|-ef]")
