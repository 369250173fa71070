"""The kernel records drops; its log is bounded, and limits its rate as Linux does."""

import random

from podwire.emulator.net.stack.kernel import MAX_BACKLOG, Kernel
from podwire.emulator.net.stack.kernel_log import MAX_RECORDS, KernelLog
from podwire.emulator.net.stack.skb import Skb


def test_ten_messages_pass_in_five_seconds_and_the_rest_are_counted() -> None:
    now = 100.0
    log = KernelLog(lambda: now)
    for _ in range(25):
        log.write_limited("full")
    now += 5
    log.write_limited("again")
    assert [(record.uptime_s, record.text) for record in log.records()] == [
        *[(0, "full")] * 10,
        (5, "net_ratelimit: 15 callbacks suppressed"),
        (5, "again"),
    ]


def test_the_oldest_records_are_dropped() -> None:
    log = KernelLog(lambda: 0.0)
    for number in range(MAX_RECORDS + 2):
        log.write(str(number))
    assert log.records()[0].text == "2"
    log.clear()
    assert log.records() == []


def test_a_full_backlog_counts_as_a_receive_drop() -> None:
    kernel = Kernel("n", clock=lambda: 0.0, rng=random.Random(1))
    lo = kernel.root.lo
    kernel.enter()
    for _ in range(MAX_BACKLOG + 3):
        kernel.backlog(lo, Skb(lo.mac, lo.mac, 0, b""))
    assert kernel.root.link("lo").rx_dropped == 3
