"""nproc, uptime, free and df: a node's capacity, according to its Node object, and its use."""

from __future__ import annotations

import contextlib
import datetime
import os
import posixpath
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.browser_mode import IN_BROWSER
from podwire.emulator.base.text.phrases import counted
from podwire.emulator.base.usage import UNMEASURED, resident_bytes
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import Arguments, OptionError, Syntax, not_emulated

if TYPE_CHECKING:
    from collections.abc import Iterator

CPUS: Final = 4
MEMORY_KIB: Final = 8 * 1024 * 1024
DISK_KIB: Final = 20 * 1024 * 1024
_KIB_PER_INODE: Final = 16
_BLOCK_KIB: Final = 4
_BLOCK_SIZES: Final = ("1", "K", "1K", "M", "1M", "G", "1G")
_VIRTUAL: Final = ("/proc", "/sys", "/dev")
_SYNTAXES: Final = {
    "nproc": Syntax("ignore=", inert="all", most=0),
    "uptime": Syntax("p|pretty s|since", most=0),
    "free": Syntax(
        "h|human b|bytes k|kibi m|mebi g|gibi t|total w|wide",
        missing="c l s v committed count giga kilo lohi mega seconds si",
        most=0,
    ),
    "df": Syntax(
        "h|human-readable m B|block-size= P|portability T|print-type i|inodes "
        "t|type= x|exclude-type= total",
        inert="a|all k l|local v sync no-sync",
        missing="H output si",
    ),
}


async def machine(ctx: ShellContext, argv: list[str]) -> int:
    """Print the information that the command's name selects."""
    args = _SYNTAXES[argv[0]].parse(argv)
    flags = args.flags
    for name in args.operands:
        if not ctx.files.exists(ctx.path(name)):
            raise OptionError(f"{name}: No such file or directory")
    match argv[0]:
        case "nproc":
            ctx.out(f"{max(CPUS - args.number('ignore', 0), 1)}\n")
        case "uptime":
            ctx.out(_uptime(ctx, flags))
        case "free":
            ctx.out(_memory(flags))
        case _ if "overlay" in args.values("x") or "overlay" not in (
            args.values("t") or ["overlay"]
        ):
            raise OptionError("no file systems processed")
        case _:
            ctx.out(_disk(args, [*_file_sizes_kib(ctx, "/")]))
    return 0


def _uptime(ctx: ShellContext, flags: set[str]) -> str:
    now = datetime.datetime.fromtimestamp(ctx.clock.time(), datetime.UTC)
    if "s" in flags:
        return f"{now - datetime.timedelta(seconds=ctx.clock.monotonic()):%Y-%m-%d %H:%M:%S}\n"
    hours, minutes = divmod(int(ctx.clock.monotonic()) // 60, 60)
    if "p" in flags:
        counts = {
            "week": hours // 168,
            "day": hours // 24 % 7,
            "hour": hours % 24,
            "minute": minutes,
        }
        parts = [counted(count, unit) for unit, count in counts.items() if count]
        return f"up {', '.join(parts) or '0 minutes'}\n"
    up = f"{hours}:{minutes:02}" if hours else f"{minutes} min"
    # As in a container, the load is the host's.
    load = "unknown"
    if not IN_BROWSER:
        load = ", ".join(f"{each:.2f}" for each in os.getloadavg())
    return f" {now:%H:%M:%S} up {up},  0 users,  load average: {load}\n"


def _shown(kib: int, flags: set[str]) -> str:
    if "h" in flags:
        return f"{kib / 1024**2:.1f}Gi" if kib >= 1024**2 else f"{kib // 1024}Mi"
    if "b" in flags:
        return str(kib * 1024)
    return str(kib // (1024**2 if "g" in flags else 1024 if "m" in flags else 1))


def _file_sizes_kib(ctx: ShellContext, path: str) -> Iterator[int]:
    """Yield the disk space of a file, or of a directory and each file in it."""
    with contextlib.suppress(OSError):
        if not ctx.files.is_dir(path):
            yield -(-ctx.files.size(path) // (_BLOCK_KIB * 1024)) * _BLOCK_KIB
            return
        for name in ctx.files.listdir(path):
            if (inner := posixpath.join(path, name)) not in _VIRTUAL:
                yield from _file_sizes_kib(ctx, inner)
        yield _BLOCK_KIB


def _memory(flags: set[str]) -> str:
    # The node's process also runs its pods.
    if not (used := min(resident_bytes() // 1024, MEMORY_KIB)):
        raise OptionError(UNMEASURED)
    free = MEMORY_KIB - used
    caches = ("buffers", "cache") if "w" in flags else ("buff/cache",)
    row = [_shown(each, flags) for each in (MEMORY_KIB, used, free, 0, *[0] * len(caches), free)]
    rows = {
        "": ["total", "used", "free", "shared", *caches, "available"],
        "Mem:": row,
        "Swap:": ["0B" if "h" in flags else "0"] * 3,
        **({"Total:": row[:3]} if "t" in flags else {}),
    }
    return "".join(
        f"{name:8}{' '.join(f'{each:>11}' for each in cells)}\n" for name, cells in rows.items()
    )


def _rounded(kib: int) -> str:
    power = (kib >= 1024) + (kib >= 1024**2)
    return f"{-(-kib // 1024**power)}{'KMG'[power]}"


def _disk(args: Arguments, files_kib: list[int]) -> str:
    flags, total, used = args.flags, DISK_KIB, sum(files_kib)
    block = args.value("B", "1M" if "m" in flags else "1K").upper()
    if block not in _BLOCK_SIZES:
        raise not_emulated(f"a block size other than {', '.join(_BLOCK_SIZES)}")
    letter = block.removeprefix("1") or "B"
    name = "Size" if "h" in flags else f"1{letter}-blocks"
    # A unit without a number is repeated after each size.
    unit, suffix = 1024 ** "BKMG".index(letter), block * block.isalpha()
    titles = [name, "Used", "Available", "Use%"]
    if "P" in flags and name == "1K-blocks":
        titles[::3] = "1024-blocks", "Capacity"
    sizes = [
        _rounded(each) if "h" in flags else f"{-(-each * 1024 // unit)}{suffix}"
        for each in (total, used, total - used)
    ]
    if "i" in flags:
        total, used = DISK_KIB // _KIB_PER_INODE, len(files_kib)
        titles, sizes = (
            ["Inodes", "IUsed", "IFree", "IUse%"],
            [*map(str, (total, used, total - used))],
        )
    share = f"{-(-used * 100 // total)}%"
    rows = [
        ("Filesystem", "Type", *titles, "Mounted on"),
        ("overlay", "overlay", *sizes, share, "/"),
    ]
    rows += [("total", "-", *sizes, share, "-")] if "total" in flags else []
    kind = "{1:7} " if "T" in flags else ""
    first, last = max(len(titles[0]), 9), len(titles[3])
    line = f"{{0:14}} {kind}{{2:>{first}}} {{3:>9}} {{4:>9}} {{5:>{last}}} {{6}}\n"
    return "".join(line.format(*row) for row in rows)


COMMAND: Final = Command(machine, usage="nproc | uptime [-ps] | free [-bhmtw] | df [-hiT]")
