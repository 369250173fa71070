"""ss, of iproute2."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.stack.show.proc_net import (
    all_sockets,
    inode_of,
    socket_counts,
    timer_of,
    uid_of,
)
from podwire.emulator.net.stack.sock.congestion import INITIAL_SSTHRESH
from podwire.emulator.net.stack.sock.render import render_ss
from podwire.emulator.net.stack.sock.tcp import TcpConnection
from podwire.emulator.net.stack.sock.tcp_state import State
from podwire.emulator.userland.shell.commands.ip.common import VERSIONS
from podwire.emulator.userland.shell.commands.net.socket_list import (
    protocols_of,
    service_names,
    visible_owner,
)
from podwire.emulator.userland.shell.commands.stats.ss_filter import (
    ALL,
    BUCKET,
    PASSIVE,
    parse_expression,
    parse_states,
)
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import Arguments, Syntax, not_emulated

if TYPE_CHECKING:
    from podwire.emulator.net.stack.sock.table import SocketInfo

SYNTAX: Final = Syntax(
    "t|tcp u|udp l|listening a|all n|numeric p|processes e|extended 4|ipv4 6|ipv6 f|family= "
    "s|summary i|info H|no-header O|oneline o|options",
    missing="r|resolve m|memory T|threads tipcinfo tos cgroup b|bpf E|events Z|context z|contexts "
    "N|net 0|packet M|mptcp S|sctp d|dccp w|raw x|unix tipc vsock xdp K|kill "
    "inet-sockopt A|query|socket D|diag F|filter h V v",
    status=255,
)
_FIRST_DESCRIPTOR: Final = 3
# Names that filters accept even without /etc/services.
_PORTS: Final = {"ssh": 22, "domain": 53, "http": 80, "bgp": 179, "https": 443}


async def ss(ctx: ShellContext, argv: list[str]) -> int:
    """Print sockets."""
    args = SYNTAX.parse(argv)
    flags, services = args.flags, service_names(ctx)
    protocols = protocols_of(flags)
    states, words = parse_states(args.operands)
    matches = parse_expression(words, _PORTS | {name: key[1] for key, name in services.items()})
    version = _version(args)
    if "s" in flags:
        ctx.out(_summary(ctx))
        if not protocols and not args.operands:
            return 0
    if states is None:
        states = frozenset({State.ESTABLISHED}) if protocols == {"udp"} else ALL - PASSIVE - BUCKET
        for name, _ in args.options:
            states = {"a": ALL, "l": PASSIVE}.get(name, states)
    infos, details = [], []
    # Emulated programs have no descriptors, so their sockets are numbered in order.
    opened: Counter[int] = Counter()
    for info in all_sockets(ctx.ns):
        users = ""
        if "p" in flags and (owner := visible_owner(ctx, info)) is not None:
            descriptor = _FIRST_DESCRIPTOR + opened[owner.pid]
            opened[owner.pid] += 1
            users = f' users:(("{owner.name}",pid={owner.pid},fd={descriptor}))'
        is_wanted = not protocols or info.proto in protocols
        is_wanted &= version in (0, info.version)
        if is_wanted and info.tcp.state in states and matches(info):
            infos.append(info)
            details.append(users + _details(ctx, info, flags))
    ctx.out(
        render_ss(
            infos,
            netid=len(protocols) != 1,
            state=len(states) != 1,
            header="H" not in flags,
            details=details,
            services=None if "n" in flags else services,
        )
    )
    return 0


def _version(args: Arguments) -> int:
    """The IP version of the last of -4, -6 and -f; 0 without one."""
    version = 0
    for name, value in args.options:
        if name == "f" and value not in VERSIONS:
            raise not_emulated(f'the family "{value}"', args.status)
        if name in ("4", "6", "f"):
            version = VERSIONS[value] if name == "f" else int(name)
    return version


def _details(ctx: ShellContext, info: SocketInfo, flags: set[str]) -> str:
    text = ""
    timer, left_s, retries = timer_of(info, ctx.kernel.clock())
    if flags & {"o", "e"} and timer != "off":
        text += f" timer:({timer},{_duration(left_s)},{retries})"
    if "e" in flags:
        text += f" uid:{uid_of(info)}" if uid_of(info) else ""
        text += f" ino:{inode_of(info)}"
        if info.version == 6 and info.tcp.state in PASSIVE:
            text += f" v6only:{info.v6only:d}"
    if "i" in flags and info.proto == "tcp":
        text += "" if "O" in flags else "\n\t"
        if isinstance(info.socket, TcpConnection) and info.tcp.state not in BUCKET:
            text += _internals(ctx, info.socket)
    return text


def _duration(seconds: float) -> str:
    """Format a time as ss does, with less precision the longer it is."""
    whole, milliseconds = divmod(int(seconds * 1000), 1000)
    minutes, whole = divmod(whole, 60)
    if minutes:
        return f"{minutes}min" + (f"{whole}sec" if whole and minutes < 10 else "")
    if whole > 9 or (whole and not milliseconds):
        return f"{whole}sec"
    return (f"{whole}." if whole else "") + (f"{milliseconds:03d}ms" if milliseconds else "")


def _internals(ctx: ShellContext, connection: TcpConnection) -> str:
    snd, scale = connection.snd, connection.rcv.scale
    rtt, cc, board = snd.rtt, snd.cc, snd.board
    fields = [
        (True, "reno"),
        (scale, f"wscale:{snd.scale},{scale}"),
        (True, f"rto:{rtt.rto(backs_off=snd.flight > 0) * 1000:.0f}"),
        (rtt.backoff, f"backoff:{rtt.backoff}"),
        (rtt.srtt, f"rtt:{round((rtt.srtt or 0) * 1000, 3):g}/{round(rtt.var * 1000, 3):g}"),
        (True, f"mss:{snd.mss} pmtu:{ctx.ns.route_mtu(connection.remote.ip)}"),
        (True, f"advmss:{connection.rcv.mss} cwnd:{cc.cwnd // snd.mss}"),
        (cc.ssthresh < INITIAL_SSTHRESH, f"ssthresh:{cc.ssthresh // snd.mss}"),
        (rtt.srtt, f"send {cc.cwnd * 8 / (rtt.srtt or 1):.0f}bps"),
        (snd.nxt > snd.una, f"unacked:{-((snd.una - snd.nxt) // snd.mss)}"),
        (snd.retransmits, f"retrans:{_retransmitted(connection)}/{snd.retransmits}"),
        (board.lost.total, f"lost:{-(-board.lost.total // snd.mss)}"),
        (board.sacked.total, f"sacked:{-(-board.sacked.total // snd.mss)}"),
        (board.duplicates, f"dsack_dups:{board.duplicates}"),
        (board.reorderings, f"reord_seen:{board.reorderings}"),
        (rtt.srtt, f"minrtt:{round(rtt.minimum * 1000, 3):g}"),
        (snd.window, f"snd_wnd:{snd.window}"),
    ]
    return "".join(f" {text}" for is_shown, text in fields if is_shown)


def _retransmitted(connection: TcpConnection) -> int:
    """Count the segments that were sent again and are still unacknowledged."""
    snd = connection.snd
    gaps = (gap for each in snd.board.resent.ranges for gap in snd.board.sacked.gaps(*each))
    return sum(-((start - end) // snd.mss) for start, end in gaps)


def _summary(ctx: ShellContext) -> str:
    counts = socket_counts(ctx.ns)
    rows = {name: (counts[name.lower()], counts[f"{name.lower()}6"]) for name in ("UDP", "TCP")}
    rows["INET"] = (counts["udp"] + counts["tcp"], counts["udp6"] + counts["tcp6"])
    tcp, waiting = sum(rows["TCP"]), counts["tw"]
    established = sum(
        info.proto == "tcp" and info.tcp.state in (State.ESTABLISHED, State.CLOSE_WAIT)
        for info in all_sockets(ctx.ns)
    )
    return (
        f"Total: {counts['used']}\n"
        f"TCP:   {tcp + waiting} (estab {established}, closed {waiting}, "
        f"orphaned {counts['orphan']}, timewait {waiting})\n\n"
        "Transport Total     IP        IPv6\n"
        + "".join(f"{name}\t  {a + b:<10d}{a:<10d}{b:<9d}\n" for name, (a, b) in rows.items())
        + "\n"
    )


COMMAND: Final = Command(ss, usage="ss [-tulanpe46siHOo] [state STATE]... [EXPRESSION]")
