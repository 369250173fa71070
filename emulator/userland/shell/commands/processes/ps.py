"""ps, of procps and of BusyBox."""

from __future__ import annotations

import datetime
import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.shell.commands.processes.listing import (
    Row,
    list_processes,
    shell_row,
)
from podwire.emulator.userland.shell.context import Command, ShellContext, whole_number
from podwire.emulator.userland.shell.options import Arguments, OptionError, Syntax, not_emulated

if TYPE_CHECKING:
    from collections.abc import Iterable

# Lines are never truncated (w), and the time of children always counts (S).
_SYNTAX: Final = Syntax(
    "a A e f F j l u x o|format= p|q|pid|quick-pid= ppid= C= U|user|User= sort= "
    "h|no-headers|no-heading",
    inert="w S cols|columns|width= rows|lines= headers cumulative",
    warned="H forest L m T",
    missing="c d G g M N O P r s t y Z context deselect group sid tty",
    most=0,
)
# The options that select processes, and the columns that they compare.
_SELECTORS: Final = {"p": ("pid",), "ppid": ("ppid",), "C": ("comm",), "U": ("user", "uid")}
_FORMATS: Final = {
    "u": "user,pid,pcpu,pmem,vsz,rss,tname,stat,start,bsdtime,args",
    "l": "s,uid,pid,ppid,c,ni,tname,time,cmd",
    "F": "user=UID,pid,ppid,c,rss,stime,tname,time,cmd",
    "f": "user=UID,pid,ppid,c,stime,tname,time,cmd",
    "j": "pid,pgid,sid,tname,time,cmd",
    "": "pid,tname,time,cmd",
}
# The header and the width of each column; a negative width aligns it to the left.
_COLUMNS: Final = {
    "pid": ("PID", 7), "ppid": ("PPID", 7), "pgid": ("PGID", 7), "sid": ("SID", 7),
    "user": ("USER", -8), "ruser": ("RUSER", -8), "uid": ("UID", 5), "group": ("GROUP", -8),
    "comm": ("COMMAND", -15), "args": ("COMMAND", -27), "cmd": ("CMD", -27),
    "stat": ("STAT", -4), "s": ("S", 1), "tty": ("TT", -8), "tname": ("TTY", -8), "ni": ("NI", 3),
    "time": ("TIME", 8), "bsdtime": ("TIME", 6), "etime": ("ELAPSED", 11), "etimes": ("ELAPSED", 7),
    "start": ("START", 5), "stime": ("STIME", 5), "c": ("C", 2), "nlwp": ("NLWP", 4),
    "pcpu": ("%CPU", 4), "pmem": ("%MEM", 4), "vsz": ("VSZ", 6), "rss": ("RSS", 5),
    "lstart": ("STARTED", 24), "pri": ("PRI", 3), "psr": ("PSR", 3), "wchan": ("WCHAN", -6),
}  # fmt: skip
_ALIASES: Final = {
    "command": "args", "ucomm": "comm", "euser": "user", "state": "s", "nice": "ni",
    "cputime": "time", "start_time": "start", "%cpu": "pcpu", "%mem": "pmem",
    "uname": "user", "euid": "uid", "rssize": "rss", "vsize": "vsz", "tt": "tty",
}  # fmt: skip
_MAX_WIDTH: Final = 4096
_BUSYBOX_WIDTHS: Final = {
    "pid": 5, "ppid": 5, "pgid": 5, "sid": 5, "comm": -16, "tty": -6, "time": 5, "etime": 7,
    "vsz": 4, "rss": 4,
}  # fmt: skip


async def ps(ctx: ShellContext, argv: list[str]) -> int:
    """Print the selected columns of the selected processes; returns 1 if there are none."""
    args = _SYNTAX.parse(_with_dashes(argv), ctx.err)
    is_busybox, selects = ctx.style == "busybox", args.flags & _SELECTORS.keys()
    rows = list_processes(ctx, programs=bool(is_busybox or selects or args.flags & {*"aeAx"}))
    own = shell_row(ctx, ctx.processes.next_pid(), " ".join(argv))
    rows.append(own._replace(started_at=ctx.clock.time()))
    table = [_cells(ctx, row) for row in rows]
    if selects and not args.flags & {*"eA"}:
        table = [cells for cells in table if _is_selected(cells, args)]
    for key in reversed(_items(args.values("sort"))):
        name = _column(key.lstrip("+-"))
        table.sort(key=lambda cells: _sort_key(cells[name]), reverse=key.startswith("-"))
    default = _FORMATS[next((flag for flag in _FORMATS if flag in args), "")]
    columns, headers = [], []
    for item in _items(args.values("o") or ["pid,user,time,args" if is_busybox else default]):
        key, equals, header = item.partition("=")
        key, _, digits = key.partition(":")
        name = _column(key)
        header, width = header if equals else _COLUMNS[name][0], _COLUMNS[name][1]
        width = _BUSYBOX_WIDTHS.get(name, width) if is_busybox else width
        align = "<" if width < 0 else ">"
        width = max(min(whole_number(digits) or abs(width), _MAX_WIDTH), len(header))
        columns.append(f"{{{name}:{align}{width}}}")
        headers.append(f"{header:{'<' if is_busybox else align}{width}}")
    lines = [" ".join(headers)] if "".join(headers).strip() and "h" not in args else []
    lines += [" ".join(columns).format_map(cells) for cells in table]
    ctx.out("".join(f"{line.rstrip()}\n" for line in lines))
    return int(not table)


def _with_dashes(argv: list[str]) -> list[str]:
    """Give BSD's options a dash, and write ``-u USER`` as ``-U USER``."""
    words = argv[:1]
    for word in argv[1:]:
        if re.fullmatch("-[efFjlw]*u", words[-1]) and not word.startswith("-"):
            words[-1] = f"{words[-1][:-1]}U"
        is_value = re.fullmatch("-[^-opqCU]*[opqCU]|--(format|[uU]ser|sort)", words[-1])
        is_pid = word.isdigit() and not words[-1].startswith("--")
        if is_value or not (is_pid or word.isalpha()):
            words.append(word)
        else:
            # BSD's f draws a tree, like -H.
            words.append(f"-p{word}" if is_pid else "-" + re.sub("^([^opqCU]*)f", r"\1H", word))
    return words


def _items(lists: Iterable[str]) -> list[str]:
    return " ".join(lists).replace(",", " ").split()


def _column(key: str) -> str:
    name = _ALIASES.get(key, key)
    if name not in _COLUMNS:
        raise OptionError(f"{not_emulated(f'the column {key!r}')}; use {', '.join(_COLUMNS)}")
    return name


def _is_selected(cells: dict[str, str], args: Arguments) -> bool:
    return any(
        cells[name] in _items(args.values(option))
        for option, names in _SELECTORS.items()
        for name in names
    )


def _sort_key(cell: str) -> str:
    return cell.zfill(20) if cell[:1].isdigit() else cell


def _cells(ctx: ShellContext, row: Row) -> dict[str, str]:
    """Return each column's value.  Processes share the node's memory, so theirs is unknown."""
    cells = dict.fromkeys(_COLUMNS, "-") | {"tty": "?", "tname": "?", "ni": "0", "nlwp": "1"}
    cells |= dict.fromkeys(("pid", "pgid", "sid"), str(row.pid))
    cells |= dict.fromkeys(("user", "ruser", "group"), row.user)
    cells |= {"args": row.command, "cmd": row.command, "comm": row.name[:15], "stat": "S", "s": "S"}
    cells |= {"ppid": str(row.ppid), "uid": str(row.uid)}
    # All of a container's CPU time counts for its first process.
    minutes, seconds = divmod(int(row.usage.cpu_s) if row.usage else 0, 60)
    cells["time"] = cells["bsdtime"] = f"{minutes}:{seconds:02}"
    if ctx.style != "busybox":
        cells["time"] = f"{minutes // 60:02}:{minutes % 60:02}:{seconds:02}"
    if row.started_at is not None:
        start = datetime.datetime.fromtimestamp(row.started_at, datetime.UTC)
        cells["start"] = cells["stime"] = f"{start:%H:%M}"
        cells["lstart"] = start.ctime()
        age = int(ctx.clock.time() - row.started_at)
        cells["etimes"] = str(age)
        cells["etime"] = f"{age // 3600:02}:{age // 60 % 60:02}:{age % 60:02}".removeprefix("00:")
    return cells


COMMAND: Final = Command(ps, usage="ps [aux|-ef] [-o COLUMNS] [-p PIDS] [-C NAMES] [-u USERS]")
