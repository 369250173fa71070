"""The correction of conntrack's counters by those of the tunnel device."""

from __future__ import annotations

from podwire.agents.gossip.core.links.counters import CorrectedCounters, Reading

NODES = (1, 2)


def test_counters_that_agree_with_the_device_are_unchanged() -> None:
    counters = CorrectedCounters()
    counters.update(Reading((3, 2), {1: (3, 2)}), NODES, now=0)
    assert counters.update(Reading((9, 7), {1: (5, 4), 2: (4, 3)}), NODES, now=1) == {
        1: (5, 4),
        2: (4, 3),
    }


def test_packets_that_never_reach_the_device_do_not_count_as_received() -> None:
    counters = CorrectedCounters()
    counters.update(Reading((3, 3), {1: (3, 3)}), NODES, now=0)
    assert counters.update(Reading((5, 3), {1: (5, 5)}), NODES, now=1) == {1: (5, 3)}


def test_packets_that_no_neighbor_accounts_for_count_for_each_but_not_often() -> None:
    counters = CorrectedCounters()
    assert counters.update(Reading((3, 0), {}), NODES, now=0) == {1: (1, 0), 2: (1, 0)}
    assert counters.update(Reading((6, 0), {}), NODES, now=1) == {1: (1, 0), 2: (1, 0)}
    assert counters.update(Reading((9, 0), {}), NODES, now=2) == {1: (2, 0), 2: (2, 0)}


def test_a_recreated_entry_continues_the_count() -> None:
    counters = CorrectedCounters()
    counters.update(Reading((8, 8), {1: (8, 8)}), NODES, now=0)
    assert counters.update(Reading((10, 9), {1: (2, 1)}), NODES, now=1) == {1: (10, 9)}


def test_either_counter_that_falls_means_that_both_have_restarted() -> None:
    for restarted in ((2, 7), (7, 2)):
        counters = CorrectedCounters()
        counters.update(Reading((5, 5), {1: (5, 5)}), [1], 0.0)
        totals = (5 + restarted[0], 5 + restarted[1])
        assert counters.update(Reading(totals, {1: restarted}), [1], 1.0) == {1: totals}
