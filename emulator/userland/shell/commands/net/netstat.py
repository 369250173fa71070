"""netstat, of net-tools."""

from __future__ import annotations

from typing import Final

from podwire.emulator.net.stack.sock.render import NETSTAT_STATES, format_endpoint
from podwire.emulator.net.stack.sock.tcp_state import State
from podwire.emulator.userland.shell.commands.net.route import route
from podwire.emulator.userland.shell.commands.net.socket_list import selected_sockets
from podwire.emulator.userland.shell.context import Command, ShellContext


async def netstat(ctx: ShellContext, argv: list[str]) -> int:
    """Print sockets, or with -r the routes."""
    flags = {letter for word in argv[1:] if word.startswith("-") for letter in word[1:]}
    if "r" in flags:
        return await route(ctx, argv)
    which = (
        "(servers and established)"
        if "a" in flags
        else "(only servers)"
        if "l" in flags
        else "(w/o servers)"
    )
    program = "PID/Program name    " if "p" in flags else ""
    ctx.out(
        f"Active Internet connections {which}\n"
        "Proto Recv-Q Send-Q Local Address           Foreign Address         "
        f"State       {program}\n".replace("State       \n", "State      \n")
    )
    for info in selected_sockets(ctx, flags):
        local, peer = format_endpoint(info.tcp.local), format_endpoint(info.tcp.remote)
        state = NETSTAT_STATES[info.tcp.state]
        # For a listening socket, ss shows the backlog as Send-Q, and netstat shows 0.
        send_queue = 0 if info.tcp.state is State.LISTEN else info.tcp.send_queue
        tail = "-                   " if "p" in flags else ""
        ctx.out(
            f"{info.proto:<5} {info.tcp.receive_queue:>6} {send_queue:>6} "
            f"{local:<23} {peer:<23} {state:<11}{' ' if tail else ''}{tail}".rstrip(" ")
            + (" " * 5 if state and not tail else "")
            + "\n"
        )
    return 0


COMMAND: Final = Command(netstat, usage="netstat [-tulanpr]")
