"""The sender detects losses by time, and undoes reductions that prove needless."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.net.stack.sock.ranges import RangeSet
from podwire.emulator.net.stack.sock.rtt import RttEstimator
from podwire.emulator.net.stack.sock.tcp_receive import Receiver
from podwire.emulator.net.stack.sock.tcp_recovery import Recovery
from podwire.emulator.net.stack.sock.tcp_send import Sender

MSS, WINDOW, RTT_S = 1000, 1 << 20, 0.1


class Flow:
    """A sender with a known round trip, whose positions are numbers of segments."""

    def __init__(self, segments: int) -> None:
        self.snd = snd = Sender(-1, MSS, WINDOW)
        snd.una = snd.nxt = 0
        snd.sack_ok = snd.nodelay = True
        snd.start_window(WINDOW, 0, 0)
        snd.time_syn(-RTT_S)
        snd.sample_syn(0.0)
        self.write(segments, 0.0)

    def write(self, segments: int, now: float) -> list[int]:
        self.snd.buffer.append(bytes(segments * MSS))
        return self.sent(now)

    def sent(self, now: float) -> list[int]:
        chunks = self.snd.poll(now)
        return [at // MSS for seq, data, _, _ in chunks for at in range(seq, seq + len(data), MSS)]

    def ack(self, now: float, upto: int, *blocks: tuple[int, int]) -> list[int]:
        sack = [(left * MSS, right * MSS) for left, right in blocks]
        self.snd.on_ack(0, upto * MSS, WINDOW, sack, pure=True, now=now)
        return self.sent(now)

    def loss_timer(self) -> list[int]:
        now = self.snd.loss_at
        self.snd.on_loss_timer(now)
        return self.sent(now)

    def timeout(self) -> list[int]:
        now = self.snd.rto_at
        self.snd.on_timeout(is_repeated=self.snd.rtt.backoff > 0)
        return self.sent(now)


def test_an_overtaken_segment_is_lost_after_a_quarter_of_the_round_trip() -> None:
    flow = Flow(4)
    assert flow.ack(RTT_S, 0, (1, 2)) == []
    assert flow.snd.loss_at == pytest.approx(1.25 * RTT_S)
    assert flow.loss_timer() == [0]


def test_three_later_segments_prove_a_loss_only_until_the_path_has_reordered() -> None:
    assert Flow(10).ack(RTT_S, 0, (1, 4)) == [0]
    flow = Flow(10)
    flow.ack(RTT_S, 0, (1, 2))
    flow.ack(RTT_S + 0.001, 2)
    assert flow.ack(RTT_S + 0.002, 2, (3, 9)) == []
    flow.ack(RTT_S + 0.01, 10)
    assert (flow.snd.retransmits, flow.snd.board.reorderings) == (0, 2)


def test_a_lost_retransmission_is_detected_without_a_timeout() -> None:
    flow = Flow(30)
    assert flow.ack(RTT_S, 0, (1, 10))[:2] == [0, 10]
    assert flow.ack(2 * RTT_S, 0, (1, 11))[0] == 0


def test_a_real_loss_halves_the_window() -> None:
    flow = Flow(10)
    flow.ack(RTT_S, 0, (1, 10))
    flow.ack(2 * RTT_S, 10)
    assert (flow.snd.recovery, flow.snd.cc.cwnd // MSS) == (Recovery.OPEN, 5)


def test_an_ack_that_is_too_early_for_the_retransmission_undoes_the_reduction() -> None:
    flow = Flow(10)
    flow.ack(RTT_S, 0, (1, 4))
    flow.ack(RTT_S + 0.01, 4)
    assert flow.snd.recovery is Recovery.OPEN
    assert flow.snd.cc.cwnd >= 10 * MSS < flow.snd.cc.ssthresh


def test_a_hole_that_its_original_fills_ends_the_retransmissions() -> None:
    flow = Flow(10)
    assert flow.ack(RTT_S / 2, 0, (7, 10)) != []
    assert flow.snd.board.lost.total > 0
    for upto in range(1, 7):
        assert flow.ack(RTT_S / 2 + upto / 1000, upto, (7, 10)) == []
    assert flow.snd.recovery is Recovery.OPEN
    assert flow.snd.cc.cwnd >= 10 * MSS


def test_a_retransmission_does_not_time_out_while_the_queue_before_it_drains() -> None:
    flow = Flow(10)
    assert flow.ack(RTT_S, 0, (1, 4))[0] == 0
    for end in range(5, 11):
        now = end * RTT_S / 2
        assert flow.snd.rto_at > now
        assert flow.ack(now, 0, (1, end)) == []


def test_the_report_of_a_duplicate_undoes_the_reduction_and_widens_the_window() -> None:
    flow = Flow(10)
    flow.ack(RTT_S, 0, (1, 10))
    flow.ack(2 * RTT_S, 10)
    flow.ack(2.1 * RTT_S, 10, (0, 1))
    assert flow.snd.cc.cwnd == 10 * MSS
    assert flow.snd.board.window_s(RTT_S, RTT_S, MSS, is_recovering=False) == RTT_S / 2


def test_the_blocks_of_an_overtaken_ack_report_no_duplicate() -> None:
    flow = Flow(4)
    flow.ack(RTT_S, 0, (1, 4))
    flow.ack(RTT_S + 0.001, 4)
    flow.snd.on_ack(0, 0, WINDOW // 2, [(MSS, 2 * MSS)], pure=True, now=RTT_S + 0.002)
    assert (flow.snd.retransmits, flow.snd.board.duplicates, flow.snd.window) == (1, 0, WINDOW)


def test_a_packet_that_the_network_duplicates_still_gives_a_round_trip() -> None:
    flow = Flow(1)
    flow.ack(RTT_S + 0.08, 1, (0, 1))
    assert flow.snd.rtt.srtt == pytest.approx(RTT_S + 0.01)


def test_a_timeout_that_was_too_early_costs_one_retransmission() -> None:
    flow = Flow(30)
    assert flow.timeout() == [0]
    assert flow.ack(1.0, 1) == [10, 11]
    assert min(flow.ack(1.1, 2), default=12) >= 12
    assert (flow.snd.recovery, flow.snd.retransmits) == (Recovery.OPEN, 1)


def test_a_timeout_is_not_taken_for_needless_because_the_path_has_become_faster() -> None:
    flow = Flow(4)
    flow.snd.rtt.minimum = RTT_S / 20
    flow.ack(RTT_S, 0, (1, 2))
    flow.ack(RTT_S + 0.0001, 4)
    flow.write(8, 2 * RTT_S)  # all of it is lost
    timeout_at = flow.snd.rto_at
    assert (flow.snd.board.reorderings, flow.timeout()) == (1, [4])
    assert flow.ack(timeout_at + RTT_S / 10, 5) == [5, 6]


def test_a_probe_follows_a_timeout_whose_segment_had_only_lost_its_ack() -> None:
    flow = Flow(8)  # all but the first are lost
    assert flow.loss_timer() == [7]
    timeout_at = flow.snd.rto_at
    assert flow.timeout() == [0]
    assert flow.ack(timeout_at + RTT_S, 1, (0, 1)) == []
    probe_at = flow.snd.loss_at
    assert probe_at < flow.snd.rto_at
    assert flow.loss_timer() == [7]
    assert flow.ack(probe_at + RTT_S, 1, (7, 8))[0] == 1


def test_after_a_real_timeout_the_old_data_follows_the_new() -> None:
    flow = Flow(30)
    flow.timeout()
    flow.ack(0.4, 1)
    assert flow.ack(0.5, 1, (10, 12))[0] == 1


def test_a_probe_is_new_data_if_there_is_some() -> None:
    assert Flow(11).loss_timer() == [10]
    assert Flow(10).loss_timer() == [9]


def test_the_backoff_stays_until_a_round_trip_is_known() -> None:
    late, usual, doubled = Flow(1), Flow(1), Flow(1)
    for flow in (late, usual, doubled):
        flow.timeout()
    late.ack(5.0, 1)
    usual.ack(0.3 + RTT_S, 1)
    doubled.ack(0.3 + RTT_S, 1)
    doubled.ack(0.7, 1, (0, 1))
    assert [each.snd.rtt.backoff for each in (late, usual, doubled)] == [1, 0, 1]
    late.write(1, 5.0)
    late.ack(5.5, 2)
    assert (late.snd.rtt.backoff, late.snd.rtt.srtt) == (0, pytest.approx(0.15))


def test_the_timeout_keeps_its_margin_on_a_long_and_steady_path() -> None:
    rtt = RttEstimator()
    for number in range(200):
        rtt.sample(0.3, number, number + 1, number + 1)
    assert rtt.rto() == pytest.approx(0.5)


def test_a_duplicate_is_reported_before_the_other_blocks() -> None:
    rcv = Receiver(0, MSS, WINDOW)
    rcv.window_field()
    for seq in (0, 20, 0):
        rcv.accept(seq, bytes(10), False)
    assert rcv.sack_blocks() == ((0, 10), (20, 30))


@given(st.lists(st.tuples(st.booleans(), st.integers(0, 30), st.integers(1, 10))))
def test_a_range_set_equals_a_set_of_numbers(steps: list[tuple[bool, int, int]]) -> None:
    ranges, numbers = RangeSet(), set[int]()
    for is_added, start, size in steps:
        span = {*range(start, start + size)}
        missing = {at for gap in ranges.gaps(start, start + size) for at in range(*gap)}
        assert missing == span - numbers
        (ranges.add if is_added else ranges.remove)(start, start + size)
        numbers = numbers | span if is_added else numbers - span
        assert {at for each in ranges.ranges for at in range(*each)} == numbers
        assert ranges.total == len(numbers)
