"""ss, of iproute2."""

from __future__ import annotations

from typing import Final

from podwire.emulator.net.stack.sock.render import render_ss
from podwire.emulator.net.stack.sock.tcp_state import State
from podwire.emulator.userland.shell.commands.net.socket_list import selected_sockets
from podwire.emulator.userland.shell.context import Command, ShellContext


async def ss(ctx: ShellContext, argv: list[str]) -> int:
    """Print sockets."""
    flags: set[str] = set()
    for word in argv[1:]:
        if not word.startswith("-") or set(word.lstrip("-")) - set("tulanpe4siHo"):
            ctx.err(f"ss: invalid option -- '{word.lstrip('-')[:1]}'\n")
            return 255
        flags |= set(word[1:])
    if "s" in flags:
        ctx.out(_summary(ctx))
        return 0
    text = render_ss(selected_sockets(ctx, flags), netid=("t" in flags) == ("u" in flags))
    ctx.out(text.partition("\n")[2] if "H" in flags else text)
    return 0


def _summary(ctx: ShellContext) -> str:
    infos = ctx.ns.sockets.sockets()
    tcp = [info for info in infos if info.proto == "tcp"]
    states = [info.tcp.state for info in tcp]
    waiting = states.count(State.TIME_WAIT)
    live = len(tcp) - waiting
    udp = len(infos) - len(tcp)
    return (
        f"Total: {len(infos)}\n"
        f"TCP:   {len(tcp)} (estab {states.count(State.ESTABLISHED)}, closed {waiting}, "
        f"orphaned 0, timewait {waiting})\n\n"
        "Transport Total     IP        IPv6\n"
        "RAW\t  0         0         0        \n"
        f"UDP\t  {udp:<10d}{udp:<10d}0        \n"
        f"TCP\t  {live:<10d}{live:<10d}0        \n"
        f"INET\t  {live + udp:<10d}{live + udp:<10d}0        \n"
        "FRAG\t  0         0         0        \n\n"
    )


COMMAND: Final = Command(ss, usage="ss [-tulanp4sH]")
