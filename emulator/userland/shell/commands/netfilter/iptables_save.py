"""iptables-save and ip6tables-save."""

from __future__ import annotations

from typing import Final

from podwire.emulator.net.stack.netfilter.iptables.programs import run_iptables_save
from podwire.emulator.userland.shell.commands.netfilter.iptables import (
    netfilter_of,
    print_result,
    style_of,
)
from podwire.emulator.userland.shell.context import Command, ShellContext


async def iptables_save(ctx: ShellContext, argv: list[str]) -> int:
    """Print all rules in the format of iptables-restore."""
    now = ctx.clock.time()
    return print_result(
        ctx,
        run_iptables_save(netfilter_of(ctx, argv[0]), argv[1:], style=style_of(ctx), epoch_s=now),
    )


COMMAND: Final = Command(iptables_save, usage="iptables-save [-c] [-t TABLE]")
