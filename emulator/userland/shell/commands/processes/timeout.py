"""timeout: runs a command with a time limit."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import Final

from podwire.emulator.base import linux
from podwire.emulator.base.owner import CURRENT_OWNER
from podwire.emulator.userland.shell.commands.processes.kill import signal_name
from podwire.emulator.userland.shell.commands.processes.sleep import parse_interval
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import OptionError, Syntax, not_emulated
from podwire.emulator.userland.shell.run import run_command

_EXIT_EXPIRED: Final = 124
_EXIT_USAGE: Final = 125
# -t is from busybox before 1.30.  Commands have no process group, as with --foreground.
_SYNTAX: Final = Syntax(
    "s|signal= k|kill-after= t= v|verbose preserve-status foreground",
    in_order=True,
    status=_EXIT_USAGE,
)
_SIGNALS: Final = ("TERM", "KILL", "INT", "HUP", "QUIT", "ALRM", "USR1", "USR2")


async def timeout(ctx: ShellContext, argv: list[str]) -> int:
    """Run a command; returns 124 (busybox: 128 + the signal) if it exceeds the limit."""
    args = _SYNTAX.parse(argv)
    words = [*args.values("t")[-1:], *args.operands]
    if len(words) < 2:
        raise OptionError("missing operand", _EXIT_USAGE)
    seconds, grace = _interval(words[0]), _interval(args.value("k", "0"))
    name = signal_name(args.value("s", "TERM"))
    if name is None:
        raise OptionError(f"{args.value('s')}: invalid signal", _EXIT_USAGE)
    if name not in _SIGNALS:
        raise not_emulated(f"the signal {name}", _EXIT_USAGE)
    loop = asyncio.get_running_loop()
    expired = False
    # SIGINT lets commands such as ping print their summary; the other signals end them.
    inner = replace(ctx, interrupt=asyncio.Event()) if name == "INT" else ctx

    def expire() -> None:
        nonlocal expired
        expired = True
        if "v" in args:
            ctx.err(f"timeout: sending signal {name} to command ‘{words[1]}’\n")
        if name == "INT":
            inner.interrupt.set()
        if name != "INT" or grace:
            limit.reschedule(loop.time() + (grace if name == "INT" and grace else 0))
        if name != "INT":
            ctx.network.descriptors.release_owned_by(CURRENT_OWNER.get())

    async def forward() -> None:
        await ctx.interrupt.wait()
        inner.interrupt.set()

    timer = loop.call_later(seconds, expire) if seconds else None
    forwarder = asyncio.create_task(forward(), name="timeout.forward")
    try:
        async with asyncio.timeout(None) as limit:
            status = await run_command(inner, words[1:])
    except TimeoutError:
        if not expired:
            raise
        name = "KILL" if name == "INT" else name
        status = 128 + linux.SIGNALS[name]
    finally:
        forwarder.cancel()
        if timer is not None:
            timer.cancel()
    keeps_status = ctx.style == "busybox" or "preserve-status" in args or name == "KILL"
    return _EXIT_EXPIRED if expired and not keeps_status else status


def _interval(text: str) -> float | None:
    """Parse a duration; None means no limit."""
    seconds = parse_interval(text)
    if seconds is None:
        raise OptionError(f"invalid time interval ‘{text}’", _EXIT_USAGE)
    return seconds if 0 < seconds < float("inf") else None


COMMAND: Final = Command(
    timeout, usage="timeout [-s SIGNAL] [-k DURATION] DURATION COMMAND [ARGUMENT]..."
)
