"""Two joined kernels with a TCP connection through them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.net.addr import V6
from podwire.emulator.net.stack.sock.tcp import Endpoint

if TYPE_CHECKING:
    from tests.support.net.joined_kernels import Segment


def connected(net: Segment, client, server, address: str):
    """A TCP connection between two namespaces, past its handshake."""
    listener = server.sockets.tcp_listen(V6 if net.version == 6 else 0, 80)
    connection = client.sockets.tcp_connect(Endpoint(net.ip(address), 80))
    net.settle()
    accepted = listener.accept()
    assert accepted is not None
    return connection, accepted


def transfer(net: Segment, sender, receiver, data: bytes) -> bytes:
    """Send and read until all of it has arrived."""
    sender.send(data)
    got = bytearray()
    for _ in range(1000):
        net.settle()
        got += receiver.read()
        if len(got) >= len(data):
            return bytes(got)
        net.advance(0.001)
    raise AssertionError(f"{len(got)} of {len(data)} bytes arrived")
