"""vagrant on the laptop: logs in to the machines of the cluster, and lists them."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.commands.net.ssh import log_in
from podwire.emulator.userland.shell.context import Command, ShellContext

USAGE: Final = "Usage: vagrant (ssh NAME [-c COMMAND] | status)\n"


async def vagrant(ctx: ShellContext, argv: list[str]) -> int:
    """Run ``ssh`` or ``status``."""
    machines = [name for name in ctx.network.hosts if name not in ("localhost", ctx.hostname)]
    if argv[1:] == ["status"]:
        width = max(map(len, machines)) + 10
        ctx.out("Current machine states:\n\n")
        ctx.out("".join(f"{name:<{width}} running (podwire)\n" for name in machines))
        return 0
    if argv[1:2] != ["ssh"]:
        ctx.err(USAGE)
        return 1
    words, command = list(argv[2:]), []
    if at := next((at for at, word in enumerate(words) if word in ("-c", "--")), 0):
        words, command = words[:at], words[at + 1 :]
    if len(words) != 1:
        ctx.err("This command requires a specific VM name to target in a multi-VM environment.\n")
        return 1
    if words[0] not in machines:
        ctx.err(
            f"The machine with the name '{words[0]}' was not found configured for\n"
            "this Vagrant environment.\n"
        )
        return 1
    return await log_in(ctx, words[0], command)


COMMAND: Final = Command(vagrant, usage=USAGE, on_node=False, in_images=())
