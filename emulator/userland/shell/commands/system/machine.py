"""nproc, uptime, free and df: a node's capacity, according to its Node object, and its use."""

from __future__ import annotations

import datetime
import os
import posixpath
import resource
from pathlib import Path
from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import OptionError, Syntax

CPUS: Final = 4
MEMORY_KIB: Final = 8 * 1024 * 1024
DISK_KIB: Final = 20 * 1024 * 1024
_BLOCK_KIB: Final = 4
_VIRTUAL: Final = ("/proc", "/sys", "/dev")
_SYNTAXES: Final = {
    "nproc": Syntax("all", missing="ignore", most=0),
    "uptime": Syntax(missing="p s pretty since", most=0),
    "free": Syntax("h|human k|kibi m|mebi g|gibi", missing="b c l s t w", most=0),
    "df": Syntax(
        "h|human-readable k P|portability",
        missing="a B H i l T t v x all block-size exclude-type inodes local no-sync output "
        "print-type si sync total type",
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
            ctx.out(f"{CPUS}\n")
        case "uptime":
            now = datetime.datetime.fromtimestamp(ctx.clock.time(), datetime.UTC)
            minutes = int(ctx.clock.monotonic()) // 60
            up = f"{minutes // 60}:{minutes % 60:02}" if minutes >= 60 else f"{minutes} min"
            # As in a container, the load is the host's.
            load = ", ".join(f"{each:.2f}" for each in os.getloadavg())
            ctx.out(f" {now:%H:%M:%S} up {up},  0 users,  load average: {load}\n")
        case "free":
            ctx.out(_memory(flags))
        case _:
            ctx.out(_disk(flags, _used_kib(ctx, "/")))
    return 0


def _shown(kib: int, flags: set[str]) -> str:
    if "h" in flags:
        return f"{kib / 1024**2:.1f}Gi" if kib >= 1024**2 else f"{kib // 1024}Mi"
    return str(kib // (1024**2 if "g" in flags else 1024 if "m" in flags else 1))


def _resident_kib() -> int:
    """Return the memory of the node's process, which also runs its pods."""
    try:
        pages = int(Path("/proc/self/statm").read_text().split()[1])
    except OSError:
        # macOS has no /proc, and reports the peak in bytes.
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss // 1024
    return pages * resource.getpagesize() // 1024


def _used_kib(ctx: ShellContext, path: str) -> int:
    """Return the disk space of a file, or of a directory and its contents."""
    try:
        if not ctx.files.is_dir(path):
            return -(-ctx.files.size(path) // (_BLOCK_KIB * 1024)) * _BLOCK_KIB
        paths = [posixpath.join(path, name) for name in ctx.files.listdir(path)]
    except OSError:
        return 0
    return _BLOCK_KIB + sum(_used_kib(ctx, each) for each in paths if each not in _VIRTUAL)


def _memory(flags: set[str]) -> str:
    used = min(_resident_kib(), MEMORY_KIB)
    free = MEMORY_KIB - used
    row = [_shown(each, flags) for each in (MEMORY_KIB, used, free, 0, 0, free)]
    head = ("total", "used", "free", "shared", "buff/cache", "available")
    zeros = ["0B" if "h" in flags else "0"] * 3
    return (
        f"        {' '.join(f'{each:>11}' for each in head)}\n"
        f"Mem:    {' '.join(f'{each:>11}' for each in row)}\n"
        f"Swap:   {' '.join(f'{each:>11}' for each in zeros)}\n"
    )


def _rounded(kib: int) -> str:
    power = (kib >= 1024) + (kib >= 1024**2)
    return f"{-(-kib // 1024**power)}{'KMG'[power]}"


def _disk(flags: set[str], used: int) -> str:
    amounts = (DISK_KIB, used, DISK_KIB - used)
    share = -(-used * 100 // DISK_KIB)
    is_short = "h" in flags
    name = "Size" if is_short else "1K-blocks"
    sizes = [_rounded(each) if is_short else str(each) for each in amounts]
    return (
        f"Filesystem     {name:>9} {'Used':>9} {'Available':>9} Use% Mounted on\n"
        f"overlay        {sizes[0]:>9} {sizes[1]:>9} {sizes[2]:>9} {share:3}% /\n"
    )


COMMAND: Final = Command(machine, usage="nproc | uptime | free [-hm] | df [-h]")
