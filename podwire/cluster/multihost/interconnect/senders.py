"""Sends datagrams to this machine's nodes with the address and port of a remote node as source.

A socket can send with any address of its host, but only with its own port.  So there is one socket
for each source port, whatever the number of nodes.  Like the nodes' ``HeldPorts``, it is bound to
the wildcard address with SO_REUSEPORT and never read, so it passes their peer UID check.
"""

from __future__ import annotations

import contextlib
import socket
import struct
from typing import Final

from podwire.emulator.net.udp.held_ports import FIRST, hold_port
from podwire.emulator.net.udp.underlay_socket import SEND_BUFFER, SOL_UDP, UDP_SEGMENT

# All nodes of a machine send VXLAN from the same four ports, but each sends BFD from another.
MAX_SOURCE_PORTS: Final = 256
# BFD accepts no other (RFC 5881 section 5).
TTL: Final = 255
IP_PKTINFO: Final = 8  # linux/in.h
# struct in_pktinfo: the interface, the source address, and an address that sending ignores.
_PKTINFO: Final = struct.Struct("=i4s4x")
_SEGMENT_SIZE: Final = struct.Struct("=H")


class Senders:
    """The sockets, by source port."""

    def __init__(self) -> None:
        self._sockets: dict[int, socket.socket] = {}
        # Replaces source ports that cannot be used here.
        self._substitute = _open(0)

    def send(
        self, source: tuple[str, int], to: tuple[str, int], payload: memoryview, segment_size: int
    ) -> None:
        """Send a datagram, or a batch with segments of this size; raises OSError."""
        sock = self._sockets.get(source[1]) or self._add(source[1])
        origin = (socket.IPPROTO_IP, IP_PKTINFO, _PKTINFO.pack(0, socket.inet_aton(source[0])))
        if not segment_size:
            sock.sendmsg((payload,), (origin,), 0, to)
            return
        segments = (SOL_UDP, UDP_SEGMENT, _SEGMENT_SIZE.pack(segment_size))
        try:
            sock.sendmsg((payload,), (origin, segments), 0, to)
        except BlockingIOError:
            raise
        except OSError:  # this kernel cannot segment
            for start in range(0, len(payload), segment_size):
                sock.sendmsg((payload[start : start + segment_size],), (origin,), 0, to)

    def _add(self, port: int) -> socket.socket:
        if len(self._sockets) >= MAX_SOURCE_PORTS:
            return self._substitute
        sock = self._substitute
        # Lower ports belong to servers, which a wildcard socket would block.
        if port >= FIRST:
            with contextlib.suppress(OSError):
                sock = _open(port)
        self._sockets[port] = sock
        return sock

    def close(self) -> None:
        for sock in (*self._sockets.values(), self._substitute):
            sock.close()
        self._sockets.clear()


def _open(port: int) -> socket.socket:
    sock = hold_port(port)
    sock.setblocking(False)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BUFFER)
    sock.setsockopt(socket.IPPROTO_IP, socket.IP_TTL, TTL)
    return sock
