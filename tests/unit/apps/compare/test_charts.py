"""Charts of ``podwire compare``."""

from __future__ import annotations

import math
import re
from xml.etree import ElementTree

from podwire.apps.compare.chart_selection import charts
from podwire.apps.compare.charts import Bar, bar_chart, line_chart
from podwire.apps.compare.results import Run, Setting, by_setting

SVG = "{http://www.w3.org/2000/svg}"


def texts(svg: str) -> list[str]:
    return [element.text or "" for element in ElementTree.fromstring(svg).iter(f"{SVG}text")]


def test_a_longer_time_has_a_longer_bar() -> None:
    group = {"a": Bar(0.1, 0.2, 60), "b": Bar(10, 10, 60), "c": Bar(math.inf, math.inf, 60)}
    svg = bar_chart("times <1 & more>", "s", {"death": group}, ["a", "b", "c"])
    assert texts(svg)[0] == "times <1 & more>, s"
    widths = re.findall(r'<rect x="250" y="[\d.]+" width="([\d.]+)"', svg)
    assert [*map(float, widths)] == sorted(map(float, widths))
    assert {"0.10", "10", "> 60"} <= {*texts(svg)}


def test_lines_leave_out_what_was_never_reached() -> None:
    lines = {"a": [(10, 1.0), (100, 10.0)], "b": [(10, math.inf)]}
    svg = line_chart("time", "s", "nodes", lines, ["a", "b"])
    assert svg.count("<circle") == 2
    assert "inf" not in svg
    assert "nan" not in svg


def test_each_chart_needs_results_to_compare() -> None:
    runs = [
        Run("gossip", Setting("virtual time", nodes, loss), {"block": [0.2], "octets": [300.0]}, {})
        for nodes, loss in ((5, 0), (5, 10), (50, 0))
    ]
    assert [*charts(by_setting(runs[:1]), ["gossip"])] == ["times.svg"]
    found = charts(by_setting(runs), ["gossip"])
    assert [*found] == ["times.svg", "loss.svg", "nodes-block.svg", "nodes-octets.svg"]
    assert "10 % loss" in texts(found["loss.svg"])
    assert charts({}, ["gossip"]) == {}
