"""How the access of pods becomes the rows of a report, and how two reports differ."""

from __future__ import annotations

from itertools import product

import pytest

from podwire import Connection, UsageError
from podwire.apps.reach.core import table as table_module
from podwire.apps.reach.core.ranges import ALL_ADDRESSES, NONE, Ranges
from podwire.apps.reach.core.table import BLOCKED, Access, Row, Table, outside_name
from tests.support.reach.ends import block, tcp

WEB = tcp(80)
PAIR = "a", "b"
# From the least to the most open.
DEGREES = {
    "blocked": BLOCKED,
    "partial": Access(for_some=WEB),
    "by-address": Access(for_all=WEB, for_some=WEB),
    "open": Access(WEB, WEB, WEB),
}
OPEN, UNKNOWN = DEGREES["open"], Access(unknown=WEB)


def table_of(access: Access) -> Table:
    table = Table()
    table.put(PAIR, access)
    return table


@pytest.mark.parametrize(("one", "other"), list(product(DEGREES, repeat=2)))
def test_replicas_together_are_as_open_as_the_worst_but_partial_if_any_is_reached(
    one: str, other: str
) -> None:
    expected = min(one, other, key=list(DEGREES).index)
    if expected == "blocked" and one != other:
        expected = "partial"
    assert DEGREES[one].merged(DEGREES[other]) == DEGREES[expected]


def test_a_doubt_about_any_replica_applies_to_the_workload() -> None:
    one, other = Access(unknown=tcp(1), undefined=tcp(2)), Access(unknown=tcp(3), undefined=tcp(4))
    assert one.merged(other) == Access(unknown=tcp(1, 3), undefined=tcp(2, 4))


def test_the_access_of_several_ports_adds_up_in_each_field() -> None:
    one, other = Access(*map(tcp, range(1, 6))), Access(*map(tcp, range(11, 16)))
    assert one.plus(other) == Access(*(tcp(n, n + 10) for n in range(1, 6)))


def test_each_port_gets_its_best_verdict_unless_it_is_unknown() -> None:
    access = Access(tcp(1, 2, 9), tcp(1, 2, 3, 9), tcp(1, 2, 3, 4, 9), unknown=tcp(1))
    assert list(access.verdicts(tcp(1, 2, 3, 4, 5))) == [
        ("unknown", tcp(1)),
        ("open", tcp(2)),
        ("by-address", tcp(3)),
        ("partial", tcp(4)),
        ("blocked", tcp(5)),
    ]
    assert list(access.verdicts(tcp(3))) == [("by-address", tcp(3))]


def test_a_port_may_be_reached_if_any_pod_reaches_it_or_that_is_unknown() -> None:
    access = Access(for_some=tcp(1), unknown=tcp(2), undefined=tcp(3))
    assert [access.may_reach(number) for number in (1, 2, 3)] == [True, True, False]


def test_rows_omit_what_is_blocked_and_mark_known_ports_that_depend_on_the_plugin() -> None:
    access = Access(tcp(1), tcp(1), tcp(1, 2), unknown=tcp(3), undefined=tcp(2, 3, 4))
    assert list(table_of(access).rows()) == [
        Row(PAIR, "unknown", tcp(3), False),
        Row(PAIR, "open", tcp(1), False),
        Row(PAIR, "partial", tcp(2), True),
    ]
    assert table_of(Access(undefined=WEB)).pairs == {}
    assert table_of(UNKNOWN).pairs == {PAIR: UNKNOWN}


def test_a_full_table_rejects_another_open_pair(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(table_module, "MAX_PAIRS", 1)
    table = table_of(OPEN)
    table.put(("c", "d"), BLOCKED)
    with pytest.raises(UsageError, match="more than 1 open connections"):
        table.put(("c", "d"), OPEN)


def test_a_change_of_degree_opens_or_closes_with_the_new_verdict() -> None:
    for (old_rank, old), (new_rank, new) in product(enumerate(DEGREES), repeat=2):
        opened, closed = table_of(DEGREES[new]).changes_since(table_of(DEGREES[old]))
        row = (PAIR, new, WEB, False)
        assert opened == ([row] if new_rank > old_rank else [])
        assert closed == ([row] if new_rank < old_rank else [])


def test_a_port_that_is_unknown_in_either_state_is_no_change() -> None:
    assert table_of(UNKNOWN).changes_since(table_of(OPEN)) == ([], [])
    assert table_of(OPEN).changes_since(table_of(UNKNOWN)) == ([], [])


def test_a_change_depends_on_the_plugin_if_either_state_does() -> None:
    undefined = table_of(OPEN._replace(undefined=WEB))
    assert Table().changes_since(undefined) == ([], [Row(PAIR, "blocked", WEB, True)])
    assert undefined.changes_since(Table()) == ([Row(PAIR, "open", WEB, True)], [])


def test_a_region_of_the_base_is_compared_with_each_of_its_parts() -> None:
    kept, lost, other = Ranges.span(0, 9), Ranges.span(10, 19), Ranges.span(20, 29)
    whole = kept | lost
    base = Table(regions=[whole, other], pairs={("a", whole): OPEN, (whole, "b"): OPEN})
    table = Table(regions=[kept, lost, other], pairs={("a", kept): OPEN, (kept, "b"): OPEN})
    assert table.changes_since(base) == (
        [],
        [Row(("a", lost), "blocked", WEB, False), Row((lost, "b"), "blocked", WEB, False)],
    )


def test_connections_are_sorted_and_equal_rows_of_the_outside_become_one() -> None:
    low, high = block("8.0.0.0/8"), block("9.0.0.0/8")
    table = Table(regions=[low, high, ALL_ADDRESSES - low - high])
    rows = [
        Row((low, "a"), "open", WEB, False),
        Row((high, "a"), "partial", WEB, False),
        Row(("b", low), "open", WEB, True),
        Row(("b", high), "open", WEB, True),
        Row(("b", "a"), "open", tcp(81), False),
        Row(("b", "a"), "partial", WEB, True),
    ]
    assert table.connections(rows) == (
        Connection("b", "a", "partial", WEB, True),
        Connection("b", "a", "open", tcp(81)),
        Connection("b", "outside 8.0.0.0/7", "open", WEB, True, addresses=low | high),
        Connection("outside 8.0.0.0/8", "a", "open", WEB, addresses=low),
        Connection("outside 9.0.0.0/8", "a", "partial", WEB, addresses=high),
    )


LAST = 2**32 - 1


@pytest.mark.parametrize(
    ("reached", "shown"),
    [([0], (0, 19)), ([1], (21, 29)), ([0, 1], (0, 29)), ([2], (31, LAST)), ([0, 1, 2], (0, LAST))],
)
def test_addresses_of_no_region_are_shown_only_where_they_interrupt_a_range(
    reached: list[int], shown: tuple[int, int]
) -> None:
    regions = [Ranges.span(10, 19), Ranges.span(21, 29), Ranges.span(31, 39)]
    rows = [Row(("a", regions[index]), "open", WEB, False) for index in reached]
    [connection] = Table(regions=regions).connections(rows)
    assert connection.addresses == Ranges.span(*shown)


def test_the_outside_is_named_by_what_it_excludes_only_if_that_is_shorter() -> None:
    assert outside_name(block("0.0.0.0/1")) == "outside 0.0.0.0/1"
    two = block("8.0.0.0/8") | block("10.0.0.0/8")
    assert outside_name(two) == "outside 8.0.0.0/8,10.0.0.0/8"
    assert outside_name(ALL_ADDRESSES - two) == "outside except 8.0.0.0/8,10.0.0.0/8"
    assert Ranges.span(2, 1) == NONE
