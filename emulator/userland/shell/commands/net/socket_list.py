"""Selects the sockets that ss and netstat print."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.net.stack.sock.tcp_state import State

if TYPE_CHECKING:
    from podwire.emulator.net.stack.sock.table import SocketInfo
    from podwire.emulator.userland.shell.context import ShellContext


def selected_sockets(ctx: ShellContext, flags: set[str]) -> list[SocketInfo]:
    """The sockets that match -a, -l, -t and -u; without -a and -l, those that are connected."""
    infos = list(ctx.ns.sockets.sockets())
    protocols = {name for name, flag in (("tcp", "t"), ("udp", "u")) if flag in flags}
    if protocols:
        infos = [info for info in infos if info.proto in protocols]
    passive = (State.LISTEN, State.CLOSED)
    if "a" in flags:
        return infos
    if "l" in flags:
        return [info for info in infos if info.tcp.state in passive]
    return [info for info in infos if info.tcp.state not in (*passive, State.TIME_WAIT)]
