"""Results on topologies: statistics, the table, JSON, CSV and charts."""

from __future__ import annotations

import csv
import json
import math
from typing import Any
from xml.etree import ElementTree as ET

import pytest

from podwire.apps.compare.topology.charts import charts, ticks
from podwire.apps.compare.topology.core.results import (
    Condition,
    Result,
    Spread,
    merge,
    summarize,
)
from podwire.apps.compare.topology.csv_file import from_csv, to_csv
from podwire.apps.compare.topology.text import format_value, table_lines, to_json
from podwire.emulator.base.errors import UsageError

RING = Condition("ring", 9, 0, 0.0, "virtual time", 90.0, 60.0, "gossip")
SVG = "{http://www.w3.org/2000/svg}"


def results(*recoveries: float, **changes: Any) -> list[Result]:
    condition = RING._replace(**changes)
    return [
        Result(condition, seed, 9, {"delivered_percent": 100.0, "recovery_s": recovery})
        for seed, recovery in enumerate(recoveries, 1)
    ]


def texts(document: str) -> list[str]:
    return [each.text or "" for each in ET.fromstring(document).iter(f"{SVG}text")]


def test_the_spread_is_the_median_with_the_extremes() -> None:
    even, missed = summarize([*results(4, 1, 2, 9), *results(1, math.inf, 3, nodes=5)])
    assert (even.runs, even.spreads["recovery_s"]) == (4, Spread(3, 1, 9))
    assert missed.spreads["recovery_s"] == Spread(3, 1, math.inf)
    assert "false_failures" not in even.spreads


def test_a_repeated_run_replaces_the_earlier_one() -> None:
    assert merge(results(1, 2), results(5)) == results(5, 2)


def test_the_table_has_columns_only_for_what_varies() -> None:
    runs = [
        *results(1, 2, math.inf, fields=(("a", "1s"), ("b", "true"))),
        *results(3, fields=(("a", "2s"), ("b", "true"))),
        *results(math.inf, network="weave"),
    ]
    title, *rows = (" ".join(line.split()) for line in table_lines(summarize(runs)))
    assert title == "ring, 9 nodes, virtual time, settle 90 s, duration 60 s; gossip with b=true"
    assert rows[0].startswith("network a runs delivered, % recovery, s")
    assert rows[1:] == [
        "gossip 1s 3 100 2.0 (1.0 to >90) n/a n/a n/a n/a n/a",
        "gossip 2s 1 100 3.0 n/a n/a n/a n/a n/a",
        "weave - 1 100 >90 n/a n/a n/a n/a n/a",
    ]


def test_a_lost_echo_is_not_rounded_away() -> None:
    assert format_value("delivered_percent", 99.99, 90) == "99.9"


def test_json_has_null_for_what_was_not_measured() -> None:
    document = json.loads(to_json(results(2, math.inf, 1), [("a run", "its reason")]))
    assert [run["recovery_s"] for run in document["runs"]] == [2, None, 1]
    (summary,) = document["summaries"]
    assert summary["recovery_s"] == {"median": 2, "minimum": 1, "maximum": None}
    assert summary["false_failures"] is None
    assert document["failed_runs"] == [{"run": "a run", "reason": "its reason"}]


def test_csv_has_a_row_for_each_run_and_no_formulas() -> None:
    runs = [
        *results(1.5, math.inf, latency_ms=0.25),
        *results(2, topology='file:a,"b"', fields=(("a.b", "=1+1"), ("c", "'x'"))),
    ]
    text = to_csv(runs)
    rows = list(csv.DictReader(text.splitlines()))
    assert [row["recovery_s"] for row in rows] == ["1.5", "", "2"]
    assert rows[2]["network.a.b"] == "'=1+1"
    assert from_csv(text) == runs


@pytest.mark.parametrize("value", ["x", "nan", "-1"])
def test_a_damaged_csv_file_is_rejected(value: str) -> None:
    with pytest.raises(UsageError, match="line 3 is not a valid result"):
        from_csv(to_csv(results(1, 7.5)).replace("7.5", value))


def test_a_csv_file_without_round_trips_is_still_read() -> None:
    text = (
        "topology,nodes,loss_percent,latency_ms,measured_with,settle_s,duration_s,network,seed,"
        "links,delivered_percent,recovery_s,stretch,false_failures,control_bytes_per_s,"
        "control_packets_per_s\nring,9,0,0,virtual time,90,60,gossip,1,9,100,2,,,,\n"
    )
    assert [each.values for each in from_csv(text)] == [results(2)[0].values]


def test_a_stored_file_with_fewer_columns_keeps_its_values() -> None:
    header = (
        "topology,nodes,loss_percent,latency_ms,measured_with,settle_s,duration_s,network,seed,"
        "links,delivered_percent,recovery_s,stretch,false_failures,control_bytes_per_s,"
        "control_packets_per_s,network.a,schedule,timeline"
    )
    row = "ring,9,0,0,virtual time,90,60,gossip,1,9,100,2,,,,,1s,cuts,3s/60/0"
    text = to_csv([*from_csv(f"{header}\n{row}\n"), *results(3)])
    stored = dict(zip(header.split(","), row.split(","), strict=True))
    added = dict.fromkeys(("round_trip_ms", "latency_stretch", "method"), "")
    assert next(csv.DictReader(text.splitlines())) == stored | added


def test_a_row_of_totals_is_not_a_run() -> None:
    with pytest.raises(UsageError, match="row of totals"):
        from_csv(to_csv(results(1, topology="Total", network="")))


def test_a_csv_column_cannot_become_a_chart_outside_the_directory() -> None:
    with pytest.raises(UsageError, match="not a CSV file"):
        from_csv(to_csv(results(1, fields=(("/../a", "1"),))))


def test_each_metric_and_each_sweep_has_a_chart() -> None:
    runs = [
        *results(1, 2, fields=(("probeInterval", "1s"),)),
        *results(math.inf, fields=(("probeInterval", "500ms"),)),
        *results(40, network="weave"),
    ]
    drawn = charts(summarize(runs))
    assert sorted(drawn) == [
        "delivered_percent-by-probeInterval.svg",
        "delivered_percent.svg",
        "recovery_s-by-probeInterval.svg",
        "recovery_s.svg",
    ]
    assert {"1.5 (1.0 to 2.0)", ">90", "40.0"} <= {*texts(drawn["recovery_s.svg"])}
    line = texts(drawn["recovery_s-by-probeInterval.svg"])
    assert line.index("500ms") < line.index("1s")


def test_names_stay_text_in_charts() -> None:
    runs = [*results(1, topology="file:<b>&\x1b"), *results(2)]
    assert r"file:<b>&\x1b" in texts(charts(summarize(runs))["recovery_s.svg"])


def test_an_axis_ends_at_a_round_value() -> None:
    assert ticks(100) == [0, 20, 40, 60, 80, 100]
    assert ticks(1.2) == pytest.approx([0, 0.2, 0.4, 0.6, 0.8, 1, 1.2])
    assert ticks(1989) == [0, 500, 1000, 1500, 2000]
    assert ticks(0)[-1] == 1


def test_a_run_replaces_the_row_in_which_a_spreadsheet_capitalized_true() -> None:
    old, new = (results(value, fields=(("a", "true"),)) for value in (1, 2))
    assert merge(from_csv(to_csv(old).replace("true", "TRUE")), new) == new
