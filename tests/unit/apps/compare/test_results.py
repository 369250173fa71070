"""Results of ``podwire compare``: statistics, table, CSV, and the counters they come from."""

from __future__ import annotations

import csv
import math

import pytest

from podwire.apps.compare import counters
from podwire.apps.compare.counters import Traffic
from podwire.apps.compare.results import Run, Setting, by_setting, percentile, summarize
from podwire.apps.compare.text import format_number, from_csv, merge, table_lines, to_csv
from podwire.emulator.base.errors import UsageError

SETTING = Setting("virtual time", 5, 0)
LIMITS = {"poweroff": 300.0}
RUNS = [
    Run("gossip", SETTING, {"poweroff": [6.0, 7.0], "octets": [300.0, 300.0]}, LIMITS),
    Run("gossip", SETTING, {"poweroff": [8.0, 6.5], "octets": [300.0, 330.0]}, LIMITS),
    Run("flannel", SETTING, {"poweroff": [math.inf], "octets": [5.0, 5.0, 20.0]}, LIMITS),
]
COUNTED = """\
-P PREROUTING ACCEPT -c 23 7483
-P OUTPUT ACCEPT -c 22 3005
-A PREROUTING -m comment --comment "cali:6gwbT8clXdHdC1b1" -c 23 7483 -j cali-PREROUTING
-A PREROUTING -i eth0 -p tcp -m tcp --sport 2379 -c 3 171
-A OUTPUT -o eth0 -p tcp -m tcp --dport 6443 -c 5 999 -j ACCEPT
-A OUTPUT -o eth0 -c 7 331
"""


def test_percentiles_are_values_that_were_measured() -> None:
    values = [float(number) for number in range(1, 201)]
    assert percentile(values, 50) == 100
    assert percentile(values, 99) == 198
    assert percentile([3.0], 99) == 3


def test_values_that_were_missed_are_counted_and_are_the_highest() -> None:
    figure = summarize([1.0, math.inf, 2.0], limit=60)
    assert (figure.median, figure.p99, figure.missed, figure.samples) == (2.0, math.inf, 1, 3)


def test_runs_of_one_setting_are_put_together() -> None:
    rows = by_setting(RUNS)[SETTING]
    assert [*rows] == ["poweroff", "octets", "share"]
    assert rows["poweroff"]["gossip"].median == 6.5
    assert rows["poweroff"]["gossip"].highest == 8.0
    assert rows["share"]["flannel"].median == 2.0


def test_the_table_shows_measurements_that_timed_out() -> None:
    lines = table_lines(SETTING, by_setting(RUNS)[SETTING], ["flannel", "gossip"])
    assert lines == [
        "5 nodes, no loss, virtual time: median (p99)",
        "                                       flannel     gossip",
        "node power loss: detected, s              >300  6.5 (8.0)",
        "idle traffic per machine, B/s         5.0 (20)  300 (330)",
        "idle traffic: busiest machine / mean       2.0        1.0",
    ]


def test_numbers_have_two_significant_digits() -> None:
    numbers = [0, 0.0004, 0.0612, 0.61, 6.66, 61.2, 27000.4]
    assert [*map(format_number, numbers)] == [
        "0",
        "<0.001",
        "0.061",
        "0.61",
        "6.7",
        "61",
        "27000",
    ]


def test_csv_has_a_line_for_each_result() -> None:
    rows = [*csv.DictReader(to_csv(by_setting(RUNS)).splitlines())]
    assert len(rows) == 6
    (lost,) = [row for row in rows if row["network"] == "flannel" and row["figure"] == "poweroff"]
    assert (lost["median"], lost["missed"], lost["limit"]) == ("", "1", "300")


def test_results_are_added_to_those_in_a_file() -> None:
    old = by_setting(RUNS)
    assert to_csv(from_csv(to_csv(old))) == to_csv(old)
    again = Run("gossip", SETTING, {"poweroff": [9.0]}, LIMITS)
    larger = Run("gossip", Setting("virtual time", 50, 0), {"poweroff": [9.5]}, LIMITS)
    merged = merge(old, by_setting([again, larger]))
    assert [setting.nodes for setting in merged] == [5, 50]
    assert merged[SETTING]["poweroff"]["gossip"].median == 9.0
    assert merged[SETTING]["poweroff"]["flannel"] == old[SETTING]["poweroff"]["flannel"]


@pytest.mark.parametrize("text", ["", "a,b\n1,2\n", "HEAD\ngossip,x,0,virtual time,block\n"])
def test_other_files_are_rejected(text: str) -> None:
    with pytest.raises(UsageError):
        from_csv(text.replace("HEAD", to_csv({}).strip()))


def test_rules_of_a_firewall_are_the_counters() -> None:
    assert counters.parse(COUNTED) == (Traffic(331, 7), Traffic(171, 3))
    machines = counters.by_machine({"node-0": COUNTED, "node-1": COUNTED}, uses_etcd=True)
    assert machines["etcd"] == Traffic(342, 6)
    assert [*machines] == ["node-0", "node-1", "etcd"]


def test_results_on_racks_add_a_column_and_replace_no_others() -> None:
    old = by_setting(RUNS)
    on_racks = Run("gossip", SETTING._replace(racks=2), {"poweroff": [9.5]}, LIMITS)
    merged = from_csv(to_csv(merge(old, by_setting([on_racks]))))
    assert [setting.size for setting in merged] == ["5 nodes", "5 nodes in 2 racks"]
    assert to_csv({SETTING: merged[SETTING]}) == to_csv(old)
    assert "racks" not in to_csv(old)
