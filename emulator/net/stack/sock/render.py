"""``ss`` and ``netstat`` of a snapshot, byte for byte as iproute2 6.1 and net-tools 2.10 print."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import V6, format_ip
from podwire.emulator.net.stack.sock.tcp_state import State

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from podwire.emulator.net.stack.sock.table import SocketInfo

_SS_STATES: Final = {
    State.ESTABLISHED: "ESTAB",
    State.SYN_SENT: "SYN-SENT",
    State.SYN_RECEIVED: "SYN-RECV",
    State.FIN_WAIT_1: "FIN-WAIT-1",
    State.FIN_WAIT_2: "FIN-WAIT-2",
    State.TIME_WAIT: "TIME-WAIT",
    State.CLOSED: "UNCONN",
    State.CLOSE_WAIT: "CLOSE-WAIT",
    State.LAST_ACK: "LAST-ACK",
    State.LISTEN: "LISTEN",
    State.CLOSING: "CLOSING",
}
NETSTAT_STATES: Final = {
    State.ESTABLISHED: "ESTABLISHED",
    State.SYN_SENT: "SYN_SENT",
    State.SYN_RECEIVED: "SYN_RECV",
    State.FIN_WAIT_1: "FIN_WAIT1",
    State.FIN_WAIT_2: "FIN_WAIT2",
    State.TIME_WAIT: "TIME_WAIT",
    State.CLOSED: "",
    State.CLOSE_WAIT: "CLOSE_WAIT",
    State.LAST_ACK: "LAST_ACK",
    State.LISTEN: "LISTEN",
    State.CLOSING: "CLOSING",
}


def render_ss(
    sockets: Iterable[SocketInfo],
    *,
    netid: bool = False,
    state: bool = True,
    header: bool = True,
    details: Sequence[str] = (),
    services: Mapping[tuple[str, int], str] | None = None,
) -> str:
    """``ss`` of sockets already chosen and ordered.

    ``netid`` and ``state`` select those columns, ``details`` has the last column of each socket,
    and ``services`` names ports.
    """
    rows: list[list[str]] = []
    if header:
        addresses = ["Local Address", "Port", "Peer Address", "Port"]
        rows.append(["Netid", "State", "Recv-Q", "Send-Q", *addresses, "Process"])
    for number, info in enumerate(sockets):
        proto, tcp = info.proto, info.tcp
        row = [proto, _SS_STATES[tcp.state], str(tcp.receive_queue), str(tcp.send_queue)]
        for end, scope in ((info.local, info.device), (info.remote, "")):
            name = services.get((proto, end.port)) if services else None
            host = format_ip(end.ip)
            if info.version == 6:
                host = "*" if end.ip == V6 and not info.v6only else f"[{host}]"
            row += [f"{host}%{scope}" if scope else host, name or str(end.port or "*")]
        rows.append([*row, details[number] if details else ""])
    width = [
        max((len(row[column].partition("\n")[0]) for row in rows), default=0) for column in range(9)
    ]
    shown = [column for column, wanted in enumerate((netid, state, True, True)) if wanted]
    lines = []
    for row in rows:
        left = [row[column].ljust(width[column]) for column in shown]
        local = f"{row[4].rjust(width[4])}:{row[5].ljust(width[5])}"
        peer = f"{row[6].rjust(width[6])}:{row[7].ljust(width[7])}"
        last = row[8] if "\n" in row[8] else row[8].ljust(width[8])
        lines.append(" ".join((*left, local, peer)) + last)
    return "".join(line + "\n" for line in lines)
