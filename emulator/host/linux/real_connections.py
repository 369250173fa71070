"""Lists the sockets of real programs and resets their TCP connections, without privileges.

A reset needs the exact sequence number.  The host's kernel reveals it in the challenge ACK with
which it answers a SYN on an established connection (RFC 5961 section 4).
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.host.linux.leftovers import programs_in
from podwire.emulator.net.addr import unmapped, unpack_ip
from podwire.emulator.net.wire.tcp import RST, SYN
from podwire.emulator.net.wire.tcp_segment import Segment, emit_packet

if TYPE_CHECKING:
    from podwire.emulator.host.linux.host_link import HostLink

# The local address and port, and the remote ones.
Key = tuple[int, int, int, int]

_ESTABLISHED: Final = "01"
_UNCONNECTED: Final = "07"
_LISTEN: Final = "0A"
# The kernel answers immediately, unless the socket is gone or it has just sent a challenge ACK.
CHALLENGES: Final = 2
CHALLENGE_TIMEOUT_S: Final = 0.6


def established(network: int) -> list[Key]:
    """Return the TCP connections in the network namespace with this descriptor."""
    return _sockets(network, _ESTABLISHED)


def listening(network: int, protocol: str = "tcp") -> list[tuple[int, int]]:
    """Return the addresses and ports of its listening "tcp" or unconnected "udp" sockets."""
    state = _LISTEN if protocol == "tcp" else _UNCONNECTED
    return [each[:2] for each in _sockets(network, state, protocol)]


def listening_in_process(pid: int, protocol: str) -> list[tuple[int, int]]:
    """Like ``listening``, for the sockets that one process of this user has open."""
    files = set()
    for descriptor in Path(f"/proc/{pid}/fd").glob("*"):
        with contextlib.suppress(OSError):  # it was closed
            files.add(str(descriptor.readlink()))
    state = _LISTEN if protocol == "tcp" else _UNCONNECTED
    rows = _rows(_tables(pid, protocol), state)
    return [_end(row[1]) for row in rows if f"socket:[{row[9]}]" in files]


def has_server(network: int, port: int, protocol: str) -> bool:
    """Return whether a program listens on a port of "tcp" or "udp"."""
    return any(local_port == port for _, local_port in listening(network, protocol))


def _sockets(network: int, state: str, protocol: str = "tcp") -> list[Key]:
    for pid in programs_in((os.fstat(network).st_ino,), "net"):
        with contextlib.suppress(OSError):  # it has exited
            if tables := _tables(pid, protocol):
                return [(*_end(row[1]), *_end(row[2])) for row in _rows(tables, state)]
    return []


def _tables(pid: int, protocol: str) -> list[Path]:
    """Return the socket tables of a process's network namespace, for all IP versions."""
    return sorted(Path(f"/proc/{pid}/net").glob(f"{protocol}*"))


def _rows(tables: list[Path], state: str) -> list[list[str]]:
    rows = [line.split() for each in tables for line in each.read_text().splitlines()[1:]]
    return [row for row in rows if row[3] == state]


def _end(text: str) -> tuple[int, int]:
    """Parse an address and port of /proc/net/tcp*, whose 32-bit words are in host byte order."""
    address, _, port = text.partition(":")
    words = (int(address[at : at + 8], 16) for at in range(0, len(address), 8))
    packed = b"".join(word.to_bytes(4, sys.byteorder) for word in words)
    return unmapped(unpack_ip(packed)), int(port, 16)


async def reset(link: HostLink, key: Key) -> None:
    """Send a reset to a real program's socket, and one in its name to the peer."""
    local, port, remote, remote_port = key
    done = asyncio.Event()

    def to_program(seq: int, flags: int) -> None:
        link.inject(emit_packet(remote, local, remote_port, port, 0, Segment(seq, 0, flags, 0)))

    def replace(seq: int, ack: int) -> bytes:
        to_program(ack, RST)
        done.set()
        return emit_packet(local, remote, port, remote_port, 0, Segment(seq, 0, RST, 0))

    link.intercepted[key] = replace
    try:
        for _ in range(CHALLENGES):
            to_program(0, SYN)
            if await wait_for_event(done, CHALLENGE_TIMEOUT_S):
                return
    finally:
        link.intercepted.pop(key, None)
