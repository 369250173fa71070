"""Selects the charts to draw from the results."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

from podwire.apps.compare.charts import Bar, bar_chart, line_chart
from podwire.apps.compare.scenario import METRICS

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.apps.compare.results import Figure, Setting, Table

TIMES: Final = ("join", "block", "withdrawn", "link", "crash", "poweroff")
# Figures that depend on the number of nodes.
GROWING: Final = {"block": "seconds", "poweroff": "seconds", "octets": "bytes/s"}


def charts(table: Table, networks: Sequence[str]) -> dict[str, str]:
    """SVG texts by file name: times, and what changes with the loss and the number of nodes."""
    found = {}
    plain = [setting for setting in table if not setting.loss_percent] or [*table]
    if plain:
        best = max(plain, key=lambda setting: _count_known(table[setting]))
        rows = table[best]
        # One chart does not mix results of different fabrics.
        table = {setting: each for setting, each in table.items() if setting.racks == best.racks}
        groups = {
            METRICS[name].title: {each: _bar(figure) for each, figure in rows[name].items()}
            for name in TIMES
            if name in rows
        }
        found["times.svg"] = bar_chart(
            f"{best}: median, whisker to p99", "seconds", groups, networks
        )
        lossy = _of_loss(table, best)
        if len(lossy) > 1:
            title = f"{METRICS['block'].title}, {best.size}: median, whisker to p99"
            found["loss.svg"] = bar_chart(title, "seconds", lossy, networks)
    for name, unit in GROWING.items():
        lines = _over_nodes(table, name, networks)
        if any(len(line) > 1 for line in lines.values()):
            title = f"{METRICS[name].title}, by cluster size: median"
            found[f"nodes-{name}.svg"] = line_chart(title, unit, "nodes", lines, networks)
    return found


def _count_known(rows: Mapping[str, Mapping[str, Figure]]) -> int:
    """Count the times that were measured, as opposed to timeouts."""
    results = [figure for name in TIMES for figure in rows.get(name, {}).values()]
    return sum(not math.isinf(figure.median) for figure in results)


def _bar(figure: Figure) -> Bar:
    return Bar(figure.median, figure.p99, figure.limit)


def _of_loss(table: Table, like: Setting) -> dict[str, dict[str, Bar]]:
    """A new block with each loss, otherwise as in one setting."""
    return {
        f"{setting.loss_percent} % loss": {
            each: _bar(figure) for each, figure in rows["block"].items()
        }
        for setting, rows in sorted(table.items())
        if (setting.clock, setting.nodes) == (like.clock, like.nodes) and "block" in rows
    }


def _over_nodes(
    table: Table, name: str, networks: Sequence[str]
) -> dict[str, list[tuple[float, float]]]:
    """Return a metric's medians without loss, measured with the clock that most settings have."""
    clocks = [setting.clock for setting in table if not setting.loss_percent]
    clock = max(clocks, key=clocks.count, default="")
    return {
        each: [
            (setting.nodes, rows[name][each].median)
            for setting, rows in sorted(table.items())
            if setting.clock == clock and not setting.loss_percent and each in rows.get(name, {})
        ]
        for each in networks
    }
