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
from podwire.emulator.userland.shell.names import (
    ResolveError,
    busybox_connect_error,
    busybox_resolve,
    resolve_all,
    version_of,
)
from podwire.emulator.userland.shell.options import Syntax

_SYNTAX: Final = Syntax("4 6", inert="8 a c d E e= K L l= r", missing="b k n S X x", most=2)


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
        if busybox:
            addresses = [await busybox_resolve(ctx, words[0], version=version_of(args))]
        else:
            addresses = await resolve_all(ctx, words[0], version=version_of(args))
    except ResolveError:
        bad = f"bad address '{words[0]}'"
        unknown = f"could not resolve {words[0]}/{port}: Name or service not known"
        ctx.err(f"telnet: {bad if busybox else unknown}\n")
        return 1
    for address in addresses:
        if not busybox:
            ctx.out(f"Trying {address}...\n")
            await ctx.stdout.drain()
        try:
            reader, writer = await ctx.network.open_connection(address, port)
            break
        except OSError as error:
            text = os_error_text(error)
    else:
        unable = f"Unable to connect to remote host: {text}"
        ctx.err(f"telnet: {busybox_connect_error(address, text) if busybox else unable}\n")
        return 1
    ctx.out(f"Connected to {words[0]}\n\nEntering character mode\nEscape character is '^]'.\n\n"
            if busybox else f"Connected to {words[0]}.\nEscape character is '^]'.\n")  # fmt: skip
    await relay(ctx, reader, writer, None)
    ctx.err("Connection closed by foreign host.\n")
    return 1


COMMAND: Final = Command(telnet, usage="usage: telnet HOST [PORT]", interruptible=True)
