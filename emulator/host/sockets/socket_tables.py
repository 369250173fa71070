"""Lists the host's TCP and UDP sockets with their owners.

Linux has tables in /proc.  macOS withholds its table from some programs, so there psutil reads the
descriptors of processes.  That shows only the user's own sockets, which is enough to admit them.
"""

from __future__ import annotations

import contextlib
import os
import socket
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.emulator.host.sockets.core.socket_tables import parse_table, select_socket, unmapped
from podwire.emulator.net.wire.sock_diag import ESTABLISHED, LISTEN, TCP, UDP, SocketRecord

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.net.wire.sock_diag import Endpoint

_NAMES: Final = {TCP: "tcp", UDP: "udp"}
# A table is no snapshot: a read can miss a row while other sockets close.
TABLE_READS: Final = 3


def read_tables(process: int | str, protocol: str) -> list[SocketRecord]:
    """Return the "tcp" or "udp" sockets in the network namespace of a process of Linux."""
    tables = sorted(Path(f"/proc/{process}/net").glob(f"{protocol}*"))
    return [record for table in tables for record in parse_table(table.read_text(), sys.byteorder)]


def sockets_of(pid: int, protocol: str) -> list[SocketRecord]:
    """Return the "tcp" or "udp" sockets that one process of this user has open."""
    if sys.platform != "linux":
        return _read_descriptors(pid, protocol)
    files = set()
    for descriptor in Path(f"/proc/{pid}/fd").glob("*"):
        with contextlib.suppress(OSError):  # it was closed
            files.add(str(descriptor.readlink()))
    records = {each.inode: each for _ in range(TABLE_READS) for each in read_tables(pid, protocol)}
    return [each for inode, each in records.items() if f"socket:[{inode}]" in files]


def find_in_tables(protocol: int, first: Endpoint, second: Endpoint) -> SocketRecord | None:
    """Look up a socket in /proc; the arguments are those of ``emit_query``."""
    tables = (read_tables("self", _NAMES[protocol]) for _ in range(TABLE_READS))
    return _first_match(tables, protocol, first, second)


def find_in_processes(protocol: int, first: Endpoint, second: Endpoint) -> SocketRecord | None:
    """Look up a socket in the processes that this user may inspect."""
    import psutil

    own = os.getpid()
    # Most peers are components of the same cluster, whose pids are close to this one.
    pids = sorted(psutil.pids(), key=lambda pid: abs(pid - own))
    tables = (_read_descriptors(pid, _NAMES[protocol]) for pid in pids)
    return _first_match(tables, protocol, first, second)


def _first_match(
    tables: Iterator[list[SocketRecord]], protocol: int, first: Endpoint, second: Endpoint
) -> SocketRecord | None:
    matches = (select_socket(table, protocol, first, second) for table in tables)
    return next(filter(None, matches), None)


def _read_descriptors(pid: int, protocol: str) -> list[SocketRecord]:
    import psutil

    try:
        process = psutil.Process(pid)
        connections, uid = process.net_connections(protocol), process.uids().effective
    except psutil.Error, OSError:  # it has exited, or is another user's
        return []
    return [
        SocketRecord(
            LISTEN if each.status == psutil.CONN_LISTEN else ESTABLISHED,
            _packed(*each.laddr),
            _packed(*each.raddr),
            uid,
            inode=1,  # any number but 0, which means closed
        )
        for each in connections
    ]


def _packed(host: str = "0.0.0.0", port: int = 0) -> Endpoint:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    return unmapped(socket.inet_pton(family, host)), port
