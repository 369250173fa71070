"""The conntrack command (conntrack-tools 1.4.7): list, count, delete, flush, statistics."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import IP_MAX, format_ip
from podwire.emulator.net.stack.netfilter.conntrack.arguments import Request, parse_request
from podwire.emulator.net.stack.netfilter.conntrack.connection import ASSURED, SEEN_REPLY, is_icmp
from podwire.emulator.net.stack.netfilter.conntrack.table import Event
from podwire.emulator.net.stack.netfilter.extension import ParameterError
from podwire.emulator.net.stack.netfilter.iptables.lexer import PROTOCOLS
from podwire.emulator.net.stack.netfilter.packet_log import kernel_address
from podwire.emulator.net.stack.netfilter.result import CommandResult
from podwire.emulator.net.stack.packet import ICMPV6, TCP, UDP

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Sequence

    from podwire.emulator.net.stack.netfilter.conntrack.connection import Connection, Tuple
    from podwire.emulator.net.stack.netfilter.netfilter import Netfilter

VERSION: Final = "v1.4.7"
USAGE: Final = "conntrack -L|-D|-E|-F|-C|-S [OPTION]..."


def render_connection(connection: Connection, now: float, output: Collection[str] = ()) -> str:
    """Return one line of ``conntrack -L``, without the line end; ``output`` is from -o."""
    left = max(0, int(connection.expire_at - now))
    return _render(connection, [str(left)], [f"mark={connection.mark} use=1"], output)


def render_proc_line(connection: Connection, now: float) -> str:
    """Return one line of /proc/net/nf_conntrack, without the line end."""
    left = max(0, int(connection.expire_at - now))
    tail = [f"mark={connection.mark} zone=0 use=2"]
    return _render(connection, [str(left)], tail, ("extended",), kernel_address)


def render_event(event: Event, connection: Connection, now: float, output: Collection[str]) -> str:
    """Return one line of ``conntrack -E``, without a timestamp and the line end."""
    left = max(0, int(connection.expire_at - now + 0.01))
    timeout = [str(left)] if left or event is not Event.DESTROY else []
    mark = [f"mark={connection.mark}"] if connection.mark else []
    return f"{f'[{event.name}]':>9} {_render(connection, timeout, mark, output)}"


def _render(
    connection: Connection,
    timeout: list[str],
    tail: list[str],
    output: Collection[str],
    address: Callable[[int], str] = format_ip,
) -> str:
    name = PROTOCOLS.get(connection.proto, "unknown")
    if name not in ("tcp", "udp", "icmp", "sctp", "dccp", "udplite", "gre"):
        name = "icmpv6" if connection.proto == ICMPV6 else "unknown"
    family = "ipv6     10" if connection.original.src > IP_MAX else "ipv4     2"
    parts = [family] if "extended" in output else []
    parts += [f"{name:<8} {connection.proto}", *timeout]
    if connection.proto == TCP:
        parts.append(connection.tcp_state.name)
    parts.append(_tuple_text(connection.original, address))
    if not connection.status & SEEN_REPLY:
        parts.append("[UNREPLIED]")
    parts.append(_tuple_text(connection.reply, address))
    if connection.status & ASSURED:
        parts.append("[ASSURED]")
    parts += tail
    if "id" in output:
        parts.append(f"id={connection.ident}")
    return " ".join(parts)


def _tuple_text(value: Tuple, address: Callable[[int], str]) -> str:
    text = f"src={address(value.src)} dst={address(value.dst)}"
    if is_icmp(value.proto, value.src):
        return f"{text} type={value.dport >> 8} code={value.dport & 255} id={value.sport}"
    if value.proto in (TCP, UDP):
        return f"{text} sport={value.sport} dport={value.dport}"
    return text


def read_arguments(argv: Sequence[str]) -> Request | CommandResult:
    """Parse the arguments after the program's name; the result is the error for bad ones."""
    try:
        return parse_request(argv)
    except ParameterError as error:
        hint = "Try `conntrack -h' or 'conntrack --help' for more information.\n"
        return CommandResult(2, "", summary(str(error)) + hint)


def run_request(netfilter: Netfilter, request: Request) -> CommandResult:
    """Run a command that does not wait, which is any but -E."""
    table, command = netfilter.conntrack, request.command
    if command == "E":
        return CommandResult(2, "", summary("-E needs a shell"))
    if command == "h":
        return CommandResult(0, f"Usage: {USAGE}\n", "")
    if command == "V":
        return CommandResult(0, f"conntrack {VERSION} (conntrack-tools)\n", "")
    if command == "C":
        return CommandResult(0, f"{sum(1 for _ in table)}\n", "")
    if command == "S":
        stats = table.statistics
        # The zeros count insertions by netlink and races between CPUs: neither occurs here.
        text = (
            f"cpu=0   \tfound={stats.found} invalid={stats.invalid} insert=0 "
            f"insert_failed={stats.insert_failed} drop={stats.drop} "
            f"early_drop={stats.early_drop} error=0 search_restart=0 "
            "clash_resolve=0 chaintoolong=0 \n"
        )
        return CommandResult(0, text, "")
    now = netfilter.clock()
    hits = [connection for connection in table if request.selects(connection)]
    if command in "DF" and hits:
        for connection in hits:
            table.delete(connection)
        netfilter.view.invalidate_flows()
    if command == "F":
        return CommandResult(0, "", summary("connection tracking table has been emptied."))
    text = "".join(f"{render_connection(c, now, request.output)}\n" for c in hits)
    if command == "L":
        return CommandResult(0, text, summary(f"{len(hits)} flow entries have been shown."))
    return CommandResult(
        0 if hits else 1, text, summary(f"{len(hits)} flow entries have been deleted.")
    )


def summary(text: str) -> str:
    """Return a line for standard error, after the program's name and version."""
    return f"conntrack {VERSION} (conntrack-tools): {text}\n"
