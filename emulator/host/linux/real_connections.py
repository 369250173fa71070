"""Lists and resets the TCP connections of real programs, without privileges.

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

from podwire.emulator.host.linux.leftovers import programs_in
from podwire.emulator.net.wire.tcp import RST, SYN
from podwire.emulator.net.wire.tcp_segment import Segment, emit_packet

if TYPE_CHECKING:
    from podwire.emulator.host.linux.host_link import HostLink

# The local address and port, and the remote ones.
Key = tuple[int, int, int, int]

_ESTABLISHED: Final = "01"
_IPV4_MAPPED: Final = "0" * 16 + ("FFFF0000" if sys.byteorder == "little" else "0000FFFF")
# The kernel answers immediately, unless the socket is gone or it has just sent a challenge ACK.
CHALLENGES: Final = 2
CHALLENGE_TIMEOUT_S: Final = 0.6


def established(network: int) -> list[Key]:
    """Return the IPv4 connections in the network namespace with this descriptor."""
    for pid in programs_in((os.fstat(network).st_ino,), "net"):
        with contextlib.suppress(OSError):  # it has exited
            tables = sorted(Path(f"/proc/{pid}/net").glob("tcp*"))
            rows = [line.split() for each in tables for line in each.read_text().splitlines()[1:]]
            ends = [(_end(row[1]), _end(row[2])) for row in rows if row[3] == _ESTABLISHED]
            if tables:
                return [(*local, *remote) for local, remote in ends if local and remote]
    return []


def _end(text: str) -> tuple[int, int] | None:
    address, _, port = text.removeprefix(_IPV4_MAPPED).partition(":")
    if len(address) != 8:
        return None
    return int.from_bytes(bytes.fromhex(address), sys.byteorder), int(port, 16)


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
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(CHALLENGE_TIMEOUT_S):
                    await done.wait()
                    return
    finally:
        link.intercepted.pop(key, None)
