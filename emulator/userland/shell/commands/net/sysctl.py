"""sysctl."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.proc_sys import parse_setting, sysctl_name, sysctl_path


async def sysctl(ctx: ShellContext, argv: list[str]) -> int:
    """Print and change sysctls of the network namespace."""
    words = [word for word in argv[1:] if not word.startswith("-")]
    table, devices = ctx.ns.sysctl, ctx.ns.devices
    if "-a" in argv[1:]:
        words = table.names(devices)
    status = 0
    for word in words:
        name, equals, value = word.partition("=")
        name = sysctl_name(name.strip())
        if table.read(name, devices) is None:
            ctx.err(
                f"sysctl: cannot stat /proc/sys/{sysctl_path(name)}: No such file or directory\n"
            )
            status = 255
            continue
        if equals:
            number = parse_setting(value)
            if number is None:
                ctx.err(f'sysctl: setting key "{name}": Invalid argument\n')
                status = 255
                continue
            table[name] = number
        found = table.read(name, devices)
        ctx.out(f"{found}\n" if "-n" in argv[1:] else f"{name} = {found}\n")
    return status


COMMAND: Final = Command(sysctl, usage="sysctl [-n] [-a] [-w] NAME[=VALUE]...")
