"""Lists the sockets of real programs and resets their TCP connections, without privileges.

A reset needs the exact sequence number.  The host's kernel reveals it in the challenge ACK with
which it answers a SYN on an established connection (RFC 5961 section 4).
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.host.linux.leftovers import programs_in
from podwire.emulator.host.linux.usage import with_descendants
from podwire.emulator.host.sockets.socket_tables import read_tables, sockets_of
from podwire.emulator.net.addr import unpack_ip
from podwire.emulator.net.wire.tcp import RST, SYN
from podwire.emulator.net.wire.tcp_segment import Segment, emit_packet

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.host.linux.host_link import HostLink

# The local address and port, and the remote ones.
Key = tuple[int, int, int, int]

_ESTABLISHED: Final = 1
_SYN_SENT: Final = 2
_SYN_RECEIVED: Final = 3
_UNCONNECTED: Final = 7
_LISTEN: Final = 10
# The kernel answers immediately, unless the socket is gone or it has just sent a challenge ACK.
CHALLENGES: Final = 2
CHALLENGE_TIMEOUT_S: Final = 0.6


def established(network: int) -> list[Key]:
    """Return the TCP connections in the network namespace with this descriptor."""
    return _sockets(network, _ESTABLISHED)


def half_open(network: int) -> list[Key]:
    """Return its TCP connections that wait for the last ACK of their handshake."""
    return _sockets(network, _SYN_RECEIVED)


def tcp_sockets(network: int) -> list[Key]:
    """Return its TCP sockets in all states."""
    return _sockets(network, None)


def listening(network: int, protocol: str = "tcp") -> list[tuple[int, int]]:
    """Return the addresses and ports of its listening "tcp" or unconnected "udp" sockets."""
    state = _LISTEN if protocol == "tcp" else _UNCONNECTED
    return [each[:2] for each in _sockets(network, state, protocol)]


def has_server(network: int, port: int, protocol: str) -> bool:
    """Return whether a program listens on a port of "tcp" or "udp"."""
    return any(local_port == port for _, local_port in listening(network, protocol))


def is_connection_of(pids: Iterable[int], local: tuple[int, int], remote_port: int) -> bool:
    """Return whether these processes or their descendants have a TCP connection."""
    for pid in with_descendants(pids):
        with contextlib.suppress(OSError):  # it has exited
            connected = (each for each in sockets_of(pid, "tcp") if each.state != _SYN_SENT)
            if (local, remote_port) in ((_end(*each.local), each.remote[1]) for each in connected):
                return True
    return False


def _sockets(network: int, state: int | None, protocol: str = "tcp") -> list[Key]:
    for pid in programs_in((os.fstat(network).st_ino,), "net"):
        with contextlib.suppress(OSError):  # it has exited
            if table := read_tables(pid, protocol):
                chosen = (each for each in table if state in (None, each.state))
                return [(*_end(*each.local), *_end(*each.remote)) for each in chosen]
    return []


def _end(address: bytes, port: int) -> tuple[int, int]:
    return unpack_ip(address), port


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
