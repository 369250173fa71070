"""A receiver's window grows with what its program reads in a round trip."""

from __future__ import annotations

import random

from podwire.emulator.net.faults import Impairment
from podwire.emulator.net.stack.devices.link_impairments import LinkImpairments
from podwire.emulator.net.stack.sock.settings import INITIAL_BUFFER, SocketSettings
from podwire.emulator.net.stack.sock.tcp import Endpoint
from tests.support.net.joined_kernels import Segment

DELAY_S = 0.05


def stream(*, reads: bool) -> tuple[int, int]:
    """The most that was read in one round trip, and the receiver's buffer in the end."""
    net = Segment()
    net.kernels[0].root.device("eth0").impairments = LinkImpairments(
        lambda _: (Impairment(delay_s=DELAY_S),), random.Random(1)
    )
    listener = net.kernels[1].root.sockets.tcp_listen(0, 80)
    sender = net.kernels[0].root.sockets.tcp_connect(Endpoint(net.node_ip(1), 80))
    net.advance(1.0)
    receiver = listener.accept()
    sender.send(bytes(8 * INITIAL_BUFFER))
    got: list[bytes] = []
    if reads:
        receiver.notify = lambda: got.append(receiver.read())
    most = 0
    for _ in range(15):
        net.advance(DELAY_S)
        most = max(most, sum(map(len, got)))
        got.clear()
    return most, receiver.rcv.limit


def test_a_high_latency_link_grows_the_window_beyond_its_initial_size() -> None:
    most, limit = stream(reads=True)
    assert 1.5 * INITIAL_BUFFER < most <= limit <= SocketSettings().max_receive_buffer


def test_the_window_does_not_grow_for_a_program_that_does_not_read() -> None:
    assert stream(reads=False) == (0, INITIAL_BUFFER)
