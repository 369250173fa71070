"""A dead program's socket sends what it had accepted, and not the rest of a blocked write."""

from __future__ import annotations

import contextvars
import socket
from unittest.mock import Mock

from podwire.testing.serving.network.socket_pair import SocketPair


def test_draining_ends_although_a_thread_refills_the_pair() -> None:
    sent: list[bytes] = []

    def write_and_refill(data: bytes) -> None:
        sent.append(data)
        if len(sent) < 10:
            sock.send(b"late")

    with socket.socket() as sock:
        pair = SocketPair(Mock(context=contextvars.Context), sock, lambda: None)
        transport = Mock(write=write_and_refill)
        pair.start(transport, {})
        sock.send(b"accepted")
        transport.drain()
        pair.kill()
    assert sent[0] == b"accepted"
    assert len(sent) <= 2
