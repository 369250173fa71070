"""TCP recovers from losses at the end of a message in a few round trips (RFC 8985)."""

from __future__ import annotations

from itertools import combinations

import pytest

from podwire.emulator.net.stack.sock.tcp import Endpoint, TcpConnection
from podwire.emulator.net.stack.sock.tcp_state import State

MSS, SEGMENTS, ONE_WAY_S = 1000, 6, 0.002


def transfer(lost: set[int]) -> tuple[float, int]:
    """Lose the first copy of some segments; return the duration and the retransmissions."""
    ends = Endpoint(1, 1), Endpoint(2, 2)
    sender = TcpConnection(*ends, iss=0, mss=MSS)
    receiver = TcpConnection(*ends[::-1], iss=0, mss=MSS)
    sender.connect()
    sender.send(bytes(SEGMENTS * MSS))
    now = 0.0
    while receiver.rcv.queued < SEGMENTS * MSS:
        assert now < 5
        for one, other in ((sender, receiver), (receiver, sender)):
            one.handle_timer(now=now)
            segments = one.segments_to_send(now=now)
            now += ONE_WAY_S
            for segment in segments:
                if other.state is State.CLOSED:
                    other.accept(segment)
                elif not segment.payload:
                    other.receive_segment(segment, now=now)
                for at in range(0, len(segment.payload), MSS):
                    piece = segment._replace(
                        seq=segment.seq + at, payload=segment.payload[at:][:MSS]
                    )
                    if piece.seq // MSS in lost:
                        lost.remove(piece.seq // MSS)
                    else:
                        other.receive_segment(piece, now=now)
    return now, sender.snd.retransmits


@pytest.mark.parametrize("count", range(SEGMENTS + 1))
def test_losses_need_no_timeout_and_only_lost_segments_are_sent_again(count: int) -> None:
    for lost in combinations(range(SEGMENTS), count):
        took_s, retransmits = transfer(set(lost))
        # As on Linux, a single outstanding segment waits: its ACK may only be delayed.
        if lost != (SEGMENTS - 1,):
            assert took_s < 0.15, lost
        assert retransmits == count, lost
