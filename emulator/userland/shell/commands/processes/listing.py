"""The list of processes that ps and pgrep select from."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.userland.program_io import read_text
from podwire.emulator.userland.shell.prompt import user_of

if TYPE_CHECKING:
    from podwire.emulator.base.usage import Usage
    from podwire.emulator.userland.shell.context import ShellContext


class Row(NamedTuple):
    """One process; ``started_at`` is in Unix seconds, or None if it is unknown."""

    pid: int
    command: str
    user: str
    uid: int = 0
    started_at: float | None = None
    usage: Usage | None = None

    @property
    def ppid(self) -> int:
        """The parent; every other process counts as a child of the first."""
        return int(self.pid > 1)

    @property
    def name(self) -> str:
        """The name of the program."""
        return self.command.partition(" ")[0].rpartition("/")[2].removesuffix(":")


def shell_row(ctx: ShellContext, pid: int, command: str) -> Row:
    """Describe a process of the shell's user."""
    return Row(pid, command, str(ctx.uid) if ctx.uid else user_of(ctx), ctx.uid)


def list_processes(ctx: ShellContext, *, programs: bool = True) -> list[Row]:
    """Return the first process, the shells' commands and, with ``programs``, all others."""
    first = read_text(ctx.files.read, "/proc/1/cmdline", "/sbin/init")
    table = ctx.processes
    command = first.replace("\0", " ").strip()
    rows = [Row(1, command, str(ctx.uid or "root"), ctx.uid, usage=table.usage)]
    rows += [shell_row(ctx, pid, each.command) for pid, each in table.running.items() if pid > 1]
    for pid, program in table.programs.items() if programs else ():
        rows.append(Row(pid, program.command, "root", 0, program.started_at, program.usage))
    return sorted((row for row in rows if row.command), key=lambda row: row.pid)
