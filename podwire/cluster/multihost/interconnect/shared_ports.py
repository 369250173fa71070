"""One socket for a port of all remote nodes, where one for each would take too many files.

It is bound to the wildcard address on the loopback device only, and learns each destination from
the kernel.  This machine's nodes share the port (SO_REUSEPORT) and take precedence at their own
addresses.  No other cluster can start on the machine meanwhile, so small clusters do without.
"""

from __future__ import annotations

import socket
import struct
from typing import Final

from podwire.cluster.multihost.interconnect.senders import IP_PKTINFO
from podwire.emulator.host.sockets.listener import BACKLOG
from podwire.emulator.net.udp.underlay_socket import (
    RECEIVE_BUFFER,
    SOL_UDP,
    UDP_GRO,
    Batch,
    probe_offload,
)

# The number of remote nodes above which ports are shared, whatever the limit of open files.
SHARED_ABOVE: Final = 2000
_MAX_PAYLOAD: Final = 65535
_MAX_ANCILLARY: Final = 128
# struct in_pktinfo ends with the destination address.
_DESTINATION: Final = struct.Struct("=8x4s")
_SEGMENT_SIZE: Final = struct.Struct("=i")


def bind_shared(kind: socket.SocketKind, port: int) -> socket.socket:
    """Return a non-blocking UDP socket, or a listening TCP socket; raises OSError."""
    sock = socket.socket(socket.AF_INET, kind)
    try:
        sock.setblocking(False)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"lo")
        if kind == socket.SOCK_STREAM:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        else:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER)
            sock.setsockopt(socket.IPPROTO_IP, IP_PKTINFO, 1)
            probe_offload(sock)
        sock.bind(("0.0.0.0", port))
        if kind == socket.SOCK_STREAM:
            sock.listen(BACKLOG)
    except OSError:
        sock.close()
        raise
    return sock


def receive_shared(sock: socket.socket) -> tuple[str, Batch] | None:
    """Return the next batch with its destination address; None if nothing waits."""
    try:
        payload, ancillary, _, source = sock.recvmsg(_MAX_PAYLOAD, _MAX_ANCILLARY)
    except OSError:
        return None
    host, size = "", 0
    for level, kind, value in ancillary:
        if (level, kind) == (socket.IPPROTO_IP, IP_PKTINFO):
            host = socket.inet_ntoa(_DESTINATION.unpack_from(value)[0])
        elif (level, kind) == (SOL_UDP, UDP_GRO):
            size = _SEGMENT_SIZE.unpack_from(value)[0]
    return host, Batch(payload, source, size if size < len(payload) else 0)
