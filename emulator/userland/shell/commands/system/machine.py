"""nproc, uptime, free and df: a node's capacity, according to its Node object."""

from __future__ import annotations

import datetime
from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import OptionError, Syntax

CPUS: Final = 4
MEMORY_KIB: Final = 8 * 1024 * 1024
DISK_KIB: Final = 20 * 1024 * 1024
# Shares that a quiet machine uses.
USED, CACHED = 0.06, 0.2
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
            ctx.out(f" {now:%H:%M:%S} up {up},  1 user,  load average: 0.08, 0.03, 0.01\n")
        case "free":
            ctx.out(_memory(flags))
        case _:
            ctx.out(_disk(flags))
    return 0


def _shown(kib: int, flags: set[str]) -> str:
    if "h" in flags:
        return f"{kib / 1024**2:.1f}Gi" if kib >= 1024**2 else f"{kib // 1024}Mi"
    return str(kib // (1024**2 if "g" in flags else 1024 if "m" in flags else 1))


def _memory(flags: set[str]) -> str:
    used, cached = int(MEMORY_KIB * USED), int(MEMORY_KIB * CACHED)
    free = MEMORY_KIB - used - cached
    row = [_shown(each, flags) for each in (MEMORY_KIB, used, free, 1024, cached, free + cached)]
    head = ("total", "used", "free", "shared", "buff/cache", "available")
    zeros = ["0B" if "h" in flags else "0"] * 3
    return (
        f"        {' '.join(f'{each:>11}' for each in head)}\n"
        f"Mem:    {' '.join(f'{each:>11}' for each in row)}\n"
        f"Swap:   {' '.join(f'{each:>11}' for each in zeros)}\n"
    )


def _disk(flags: set[str]) -> str:
    used = int(DISK_KIB * CACHED)
    amounts = (DISK_KIB, used, DISK_KIB - used)
    is_short = "h" in flags
    name = "Size" if is_short else "1K-blocks"
    sizes = [f"{each / 1024**2:.0f}G" if is_short else str(each) for each in amounts]
    return (
        f"Filesystem     {name:>9} {'Used':>9} {'Available':>9} Use% Mounted on\n"
        f"overlay        {sizes[0]:>9} {sizes[1]:>9} {sizes[2]:>9}  20% /\n"
    )


COMMAND: Final = Command(machine, usage="nproc | uptime | free [-hm] | df [-h]")
