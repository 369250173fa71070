"""What ss and netstat share: protocols, names of ports, and the programs that own sockets."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.net.stack.show.proc_net import is_orphan
from podwire.emulator.userland.program_io import read_text
from podwire.emulator.userland.shell.context import whole_number

if TYPE_CHECKING:
    from podwire.emulator.base.owner import Owner
    from podwire.emulator.net.stack.sock.table import SocketInfo
    from podwire.emulator.userland.shell.context import ShellContext


def protocols_of(flags: set[str]) -> set[str]:
    """Return the protocols that -t and -u name."""
    return {name for name in ("tcp", "udp") if name[0] in flags}


def table_rows(ctx: ShellContext, path: str) -> list[list[str]]:
    """Read the lines of a file like /etc/hosts that have two words or more."""
    lines = read_text(ctx.files.read, path).splitlines()
    return [words for line in lines if len(words := line.partition("#")[0].split()) > 1]


def service_names(ctx: ShellContext) -> dict[tuple[str, int], str]:
    """Return the names in /etc/services by protocol and port."""
    names: dict[tuple[str, int], str] = {}
    for name, service, *_ in table_rows(ctx, "/etc/services"):
        number, _slash, proto = service.partition("/")
        if port := whole_number(number):
            names.setdefault((proto, port), name)
    return names


def visible_owner(ctx: ShellContext, info: SocketInfo) -> Owner | None:
    """Return the program that has a socket open, if it is in this PID namespace."""
    owner = None if info.socket is None or is_orphan(info) else info.socket.owner
    if owner is None or owner.pid_namespace is not ctx.processes.running:
        return None
    owner.pid = owner.pid or ctx.processes.next_pid()
    return owner
