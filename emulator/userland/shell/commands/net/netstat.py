"""netstat, of net-tools."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import V6, Addr, format_ip, unmapped
from podwire.emulator.net.stack.show.proc_net import all_sockets, inode_of, timer_of, uid_of
from podwire.emulator.net.stack.sock.render import NETSTAT_STATES
from podwire.emulator.net.stack.sock.tcp_state import State
from podwire.emulator.userland.shell.commands.net.ifconfig import ifconfig
from podwire.emulator.userland.shell.commands.net.route import print_routes
from podwire.emulator.userland.shell.commands.net.socket_list import (
    protocols_of,
    service_names,
    table_rows,
    visible_owner,
)
from podwire.emulator.userland.shell.commands.stats.netstat_counters import interfaces, statistics
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import OptionError, Syntax

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.net.stack.sock.tcp import Endpoint

SYNTAX: Final = Syntax(
    "t|tcp u|udp l|listening a|all n|numeric p|programs o|timers e|extend W|wide 4|inet 6|inet6 "
    "r|route s|statistics i|interfaces w|raw x|unix S|sctp U|udplite numeric-hosts numeric-ports "
    "numeric-users",
    inert="v|verbose N|symbolic F|fib",
    missing="g|groups M|masquerade c|continuous C|cache Z|context A|protocol h V",
    most=0,
    status=3,
)
# Protocols that have no sockets here.
_OTHER_PROTOCOLS: Final = frozenset("wxSU")
_ADDRESS_WIDTH: Final = 23


async def netstat(ctx: ShellContext, argv: list[str]) -> int:
    """Print sockets, routes (-r), counters (-s) or interfaces (-i)."""
    flags = SYNTAX.parse(argv).flags
    if len(flags & {*"rsi"}) > 1:
        raise OptionError("use only one of -r, -s and -i", 3)
    if flags >= {"i", "e"}:
        ctx.out("Kernel Interface table\n")
        return await ifconfig(ctx, ["ifconfig", *(["-a"] if "a" in flags else [])])
    versions = [version for version in (4, 6) if str(version) in flags]
    if "r" in flags:
        for version in versions or [4]:
            print_routes(ctx, version, numeric="n" in flags, of_netstat="e" not in flags)
        return 0
    if "s" in flags:
        lines = statistics(ctx.ns, protocols_of(flags), versions or [4])
    elif "i" in flags:
        lines = interfaces(ctx.ns, include_down="a" in flags)
    else:
        lines = _sockets(ctx, flags, versions or [4, 6])
    ctx.out("".join(f"{line}\n" for line in lines))
    return 0


def _sockets(ctx: ShellContext, flags: set[str], versions: list[int]) -> Iterator[str]:
    which = "only servers" if "l" in flags else "w/o servers"
    yield f"Active Internet connections ({'servers and established' if 'a' in flags else which})"
    yield (
        "Proto Recv-Q Send-Q Local Address           Foreign Address         State      "
        + " User       Inode     " * ("e" in flags)
        + " PID/Program name    " * ("p" in flags)
        + " Timer" * ("o" in flags)
    )
    services = {} if flags & {"n", "numeric-ports"} else service_names(ctx)
    rows = [] if flags & {"n", "numeric-hosts"} else table_rows(ctx, "/etc/hosts")
    hosts = {words[0]: words[1] for words in reversed(rows)}

    is_busybox = ctx.style == "busybox"
    if "n" not in flags and not is_busybox:
        hosts[format_ip(V6)] = "[::]"

    def end(proto: str, endpoint: Endpoint) -> str:
        host = format_ip(endpoint.ip if is_busybox else unmapped(Addr(endpoint.ip)))
        port = services.get((proto, endpoint.port)) or str(endpoint.port or "*")
        room = None if "W" in flags else _ADDRESS_WIDTH - 1 - len(port)
        return f"{hosts.get(host, host)[:room]}:{port}".ljust(_ADDRESS_WIDTH)

    protocols = protocols_of(flags) or flags & _OTHER_PROTOCOLS or {"tcp", "udp"}
    for info in sorted(all_sockets(ctx.ns), key=lambda info: (info.proto, info.version)):
        proto, tcp = info.proto, info.tcp
        is_server = tcp.state in (State.LISTEN, State.CLOSED)
        if proto not in protocols or ("a" not in flags and is_server != ("l" in flags)):
            continue
        if info.version not in versions:
            continue
        shown = f"{proto}6" if info.version == 6 and not is_busybox else proto
        # For a listening socket, ss shows the backlog as Send-Q, and netstat shows 0.
        send_queue = 0 if is_server else tcp.send_queue
        line = (
            f"{shown:<5} {tcp.receive_queue:>6} {send_queue:>6} {end(proto, info.local)} "
            f"{end(proto, info.remote)} {NETSTAT_STATES[tcp.state]:<11}"
        )
        if "e" in flags:
            user = uid_of(info) or ("0" if flags & {"n", "numeric-users"} else "root")
            line += f" {user:<10} {inode_of(info):<10}"
        if "p" in flags:
            owner = visible_owner(ctx, info)
            program = "-" if owner is None else f"{owner.pid}/{owner.name}"
            line += f" {program[:19]:<20}"
        if "o" in flags:
            timer, left_s, retries = timer_of(info, ctx.kernel.clock())
            counts = f"{retries}/0" if timer == "on" else f"0/{retries}"
            line += f" {timer.replace('persist', 'probe')} ({left_s:.2f}/{counts})"
        yield line


COMMAND: Final = Command(netstat, usage="netstat [-tulanpoeW46] | -r | -s | -i")
