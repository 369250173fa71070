"""ls, of GNU coreutils and of busybox."""

from __future__ import annotations

import datetime
import math
import posixpath
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.userland.shell.commands.files.common import mode_text
from podwire.emulator.userland.shell.context import Command, ShellContext, os_error_text
from podwire.emulator.userland.shell.options import Syntax, not_emulated
from podwire.emulator.userland.shell.users import names as names_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

# A disk gives room in such blocks; ``total`` counts KiB.
BLOCK_BYTES: Final = 4096
# Older files show their year instead of the time of day.
_RECENT_S: Final = 182.5 * 86400
# There are no links to follow (-L).
_SYNTAX: Final = Syntax(
    "l a|all 1 h|human-readable d|directory A|almost-all t r|reverse R|recursive S "
    "F|classify p n|numeric-uid-gid L|dereference color=?",
    warned="C",
    missing="B b c D f G g H I i k m N o Q q s T U u v w X x Z author block-size context "
    "dereference-command-line dereference-command-line-symlink-to-dir dired escape "
    "file-type format full-time group-directories-first hide hide-control-chars "
    "hyperlink ignore ignore-backups indicator-style inode kibibytes literal no-group "
    "quote-name quoting-style show-control-chars si size sort tabsize time time-style "
    "width zero",
    status=2,
)


class _Entry(NamedTuple):
    """A file as it is listed."""

    name: str
    path: str
    is_dir: bool
    size: int
    mtime: float


async def ls(ctx: ShellContext, argv: list[str]) -> int:
    """List directories and files."""
    args = _SYNTAX.parse(argv, ctx.err)
    flags, names = args.flags, args.operands
    if args.value("color", "never") not in ("never", "auto"):
        raise not_emulated("--color=always", 2)
    status = 0
    files: list[_Entry] = []
    folders: list[_Entry] = []
    for name in names or ["."]:
        path = ctx.path(name)
        try:
            ctx.files.check_access(path)
        except OSError as error:
            quoted = name if ctx.style == "busybox" else f"cannot access '{name}'"
            ctx.err(f"ls: {quoted}: {os_error_text(error)}\n")
            status = 1 if ctx.style == "busybox" else 2
            continue
        entry = _entry(ctx, name, path)
        (folders if entry.is_dir and "d" not in flags else files).append(entry)
    blocks = [_listed(ctx, _sorted(files, flags), flags)] if files else []
    titled = len(names) > 1 or "R" in flags
    for directory in _sorted(folders, flags):
        for title, entries in _directories(ctx, directory, flags):
            if isinstance(entries, OSError):
                verb = "can't open" if ctx.style == "busybox" else "cannot open directory"
                ctx.err(f"ls: {verb} '{title}': {os_error_text(entries)}\n")
                status = 1 if ctx.style == "busybox" or title != directory.name else 2
                continue
            head = f"{title}:\n" if titled else ""
            if flags & {"l", "n"}:
                total_blocks = sum(math.ceil(each.size / BLOCK_BYTES) for each in entries)
                head += f"total {total_blocks * BLOCK_BYTES // 1024}\n"
            blocks.append(head + _listed(ctx, entries, flags))
    ctx.out("\n".join(blocks))
    return status


def _entry(ctx: ShellContext, name: str, path: str) -> _Entry:
    is_dir = ctx.files.is_dir(path)
    size = BLOCK_BYTES if is_dir else ctx.files.size(path)
    return _Entry(name, path, is_dir, size, ctx.files.mtime(path))


def _directories(
    ctx: ShellContext, directory: _Entry, flags: set[str]
) -> Iterator[tuple[str, list[_Entry] | OSError]]:
    """What is in a directory, and with -R in those below it; dots only with -a or -A."""
    try:
        names = ctx.files.listdir(directory.path)
        if not flags & {"a", "A"}:
            names = [name for name in names if not name.startswith(".")]
        found = [_entry(ctx, name, posixpath.join(directory.path, name)) for name in names]
    except OSError as error:
        yield directory.name, error
        return
    entries = _sorted(found, flags)
    dots = [".", ".."] if "a" in flags and "A" not in flags else []
    around = [_entry(ctx, name, posixpath.normpath(f"{directory.path}/{name}")) for name in dots]
    yield directory.name, [*around, *entries]
    for entry in entries if "R" in flags else ():
        if entry.is_dir:
            name = posixpath.join(directory.name, entry.name)
            yield from _directories(ctx, entry._replace(name=name), flags)


def _sorted(entries: Iterable[_Entry], flags: set[str]) -> list[_Entry]:
    found = sorted(entries, key=lambda each: each.name)
    if "t" in flags:
        found.sort(key=lambda each: each.mtime, reverse=True)
    elif "S" in flags:
        found.sort(key=lambda each: each.size, reverse=True)
    return found[::-1] if "r" in flags else found


def _listed(ctx: ShellContext, entries: list[_Entry], flags: set[str]) -> str:
    names = [f"{each.name}{'/' * (each.is_dir and bool(flags & {'F', 'p'}))}" for each in entries]
    if not flags & {"l", "n"}:
        return "".join(f"{name}\n" for name in names)
    sizes = [_human(each.size) if "h" in flags else str(each.size) for each in entries]
    people = {} if "n" in flags else names_of(ctx, "/etc/passwd")
    groups = {} if "n" in flags else names_of(ctx, "/etc/group")
    owners = [
        (str(people.get(uid, uid)), str(groups.get(gid, gid)))
        for uid, gid in (ctx.files.owner_of(each.path) for each in entries)
    ]
    is_busybox = ctx.style == "busybox"
    width = 9 if is_busybox else max(map(len, sizes), default=0)
    total_blocks = [
        8 if is_busybox else max(map(len, column)) for column in zip(*owners, strict=True)
    ]
    links = "   " if is_busybox else ""
    return "".join(
        f"{mode_text(ctx, each.path)} {links}{2 if each.is_dir else 1} {user:<{total_blocks[0]}} "
        f"{group:<{total_blocks[1]}} {size:>{width}} {_moment(ctx, each.mtime)} {name}\n"
        for each, name, size, (user, group) in zip(entries, names, sizes, owners, strict=True)
    )


def _moment(ctx: ShellContext, mtime: float) -> str:
    moment = datetime.datetime.fromtimestamp(mtime, datetime.UTC)
    is_recent = 0 <= ctx.clock.time() - mtime < _RECENT_S
    return f"{moment:%b} {moment.day:2d} {f'{moment:%H:%M}' if is_recent else f'{moment:%Y}':>5}"


def _human(size: int) -> str:
    """``4.0K``: rounded up, with a decimal below 10."""
    number, units = float(size), iter("KMGT")
    unit = ""
    while number >= 1024:
        number, unit = number / 1024, next(units)
    if not unit:
        return str(size)
    tenths = math.ceil(number * 10) / 10
    return f"{tenths:.1f}{unit}" if tenths < 10 else f"{math.ceil(number)}{unit}"


COMMAND: Final = Command(ls, usage="ls [-la1dhrtRSFp] [FILE]...")
