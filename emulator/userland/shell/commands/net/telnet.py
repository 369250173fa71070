"""telnet: an interactive TCP connection."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.commands.net.nc import relay
from podwire.emulator.userland.shell.context import (
    Command,
    ShellContext,
    os_error_text,
    whole_number,
)
from podwire.emulator.userland.shell.names import ResolveError, resolve
from podwire.emulator.userland.shell.options import Syntax

_SYNTAX: Final = Syntax("4", missing="6 8 a b c d E e K k L l n r S X x", most=2)


async def telnet(ctx: ShellContext, argv: list[str]) -> int:
    """Connect, and pass on what is typed."""
    args = _SYNTAX.parse(argv)
    words = args.operands
    port = whole_number(words[1]) if len(words) > 1 else 23
    if not words or not port or port > 65535:
        ctx.err(f"{COMMAND.usage}\n")
        return 1
    busybox = ctx.style == "busybox"
    try:
        address = await resolve(ctx, words[0], ipv4_only="4" in args)
    except ResolveError:
        bad = f"bad address '{words[0]}'"
        unknown = f"could not resolve {words[0]}/{port}: Name or service not known"
        ctx.err(f"telnet: {bad if busybox else unknown}\n")
        return 1
    if not busybox:
        ctx.out(f"Trying {address}...\n")
        await ctx.stdout.drain()
    try:
        reader, writer = await ctx.network.open_connection(address, port)
    except OSError as error:
        text = os_error_text(error)
        ctx.err(f"telnet: can't connect to remote host ({address}): {text}\n" if busybox else
                f"telnet: Unable to connect to remote host: {text}\n")  # fmt: skip
        return 1
    ctx.out(f"Connected to {words[0]}\n\nEntering character mode\nEscape character is '^]'.\n\n"
            if busybox else f"Connected to {words[0]}.\nEscape character is '^]'.\n")  # fmt: skip
    await relay(ctx, reader, writer, None)
    ctx.err("Connection closed by foreign host.\n")
    return 1


COMMAND: Final = Command(telnet, usage="usage: telnet HOST [PORT]", interruptible=True)
