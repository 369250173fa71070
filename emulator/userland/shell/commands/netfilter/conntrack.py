"""conntrack."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.stack.netfilter.conntrack.command import (
    USAGE,
    read_arguments,
    render_event,
    run_request,
    summary,
)
from podwire.emulator.net.stack.netfilter.result import CommandResult
from podwire.emulator.userland.shell.commands.netfilter.iptables import print_result
from podwire.emulator.userland.shell.context import Command, ShellContext

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netfilter.conntrack.arguments import Request
    from podwire.emulator.net.stack.netfilter.conntrack.table import Connection, Event

# Events that wait for a slow reader; later ones are lost, as with a full netlink socket.
MAX_WAITING_EVENTS: Final = 4096
_OVERFLOW: Final = "WARNING: We have hit ENOBUFS! We are losing events.\n"


async def conntrack(ctx: ShellContext, argv: list[str]) -> int:
    """List, count, delete or watch tracked connections."""
    request = read_arguments(argv[1:])
    if isinstance(request, CommandResult):
        return print_result(ctx, request)
    if request.command == "E":
        await _print_events(ctx, request)
        return 0
    return print_result(ctx, run_request(ctx.ns.netfilter, request))


async def _print_events(ctx: ShellContext, request: Request) -> None:
    """Print events until the command is interrupted."""
    netfilter = ctx.ns.netfilter
    waiting: list[str] = []
    arrived = asyncio.Event()
    shown = 0

    def listen(event: Event, connection: Connection) -> None:
        if (
            len(waiting) < MAX_WAITING_EVENTS
            and event in request.events
            and request.selects(connection)
        ):
            stamp = f"[{ctx.clock.time():.6f}]\t" if "timestamp" in request.output else ""
            line = render_event(event, connection, netfilter.clock(), request.output)
            waiting.append(f"{stamp}{line}\n")
            arrived.set()

    interrupted = asyncio.create_task(ctx.interrupt.wait(), name="conntrack.interrupt")
    interrupted.add_done_callback(lambda _: arrived.set())
    netfilter.conntrack.listeners.append(listen)
    try:
        while not interrupted.done():
            await arrived.wait()
            arrived.clear()
            ctx.out("".join(waiting))
            if len(waiting) >= MAX_WAITING_EVENTS:
                ctx.err(_OVERFLOW)
            shown += len(waiting)
            waiting.clear()
            await ctx.stdout.drain()
    finally:
        netfilter.conntrack.listeners.remove(listen)
        interrupted.cancel()
        ctx.err(summary(f"{shown} flow events have been shown."))


COMMAND: Final = Command(conntrack, usage=USAGE)
