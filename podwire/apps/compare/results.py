"""Aggregates single runs into the results for the table, the CSV file and the charts; pure."""

from __future__ import annotations

import math
import statistics
from collections import defaultdict
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from podwire.apps.compare.methods import METHOD
from podwire.apps.compare.scenario import METRICS
from podwire.emulator.base.text.phrases import counted

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from podwire.apps.compare.scenario import Values


class Setting(NamedTuple):
    """What a run was made with; ``clock`` is "virtual time" or "processes"."""

    clock: str
    nodes: int
    loss_percent: int
    racks: int = 0

    def __str__(self) -> str:
        loss = f"{self.loss_percent} % loss" if self.loss_percent else "no loss"
        return f"{self.size}, {loss}, {self.clock}"

    @property
    def size(self) -> str:
        """A text such as "5 nodes in 2 racks"."""
        racks = f" in {counted(self.racks, 'rack')}" if self.racks else ""
        return f"{self.nodes} nodes{racks}"


@dataclass(frozen=True)
class Run:
    """The values of one run.  ``limits`` has the seconds after which a wait timed out."""

    network: str
    setting: Setting
    values: Values
    limits: Mapping[str, float]


class Figure(NamedTuple):
    """The statistics of one metric of one network.

    ``missed`` of the ``samples`` timed out after ``limit`` seconds, and count as ``inf``.
    """

    median: float
    p99: float
    highest: float
    samples: int
    missed: int
    limit: float
    method: int = METHOD


# By setting, then by the name of the figure, then by network.
Table = dict[Setting, dict[str, dict[str, Figure]]]


def percentile(values: Sequence[float], percent: float) -> float:
    """The smallest value that at least ``percent`` of the values do not exceed."""
    ordered = sorted(values)
    return ordered[max(0, math.ceil(len(ordered) * percent / 100) - 1)]


def summarize(values: Sequence[float], limit: float = math.inf) -> Figure:
    """The figure of at least one value; ``inf`` is a value that was missed."""
    return Figure(
        statistics.median_low(values),
        percentile(values, 99),
        max(values),
        len(values),
        sum(map(math.isinf, values)),
        limit,
    )


def by_setting(runs: Iterable[Run]) -> Table:
    """Aggregate all runs into a table, in the order of METRICS."""
    values: dict[tuple[Setting, str, str], list[float]] = defaultdict(list)
    limits: dict[tuple[Setting, str, str], float] = {}
    for run in runs:
        for name, some in _with_share(run.values).items():
            key = run.setting, name, run.network
            values[key] += some
            limits[key] = run.limits.get(name, math.inf)
    table: Table = {}
    for name in METRICS:
        for key, some in values.items():
            setting, figure, network = key
            if figure == name and some:
                row = table.setdefault(setting, {}).setdefault(name, {})
                row[network] = summarize(some, limits[key])
    return table


def _with_share(values: Values) -> dict[str, Sequence[float]]:
    """Add the metric "share": the busiest machine's traffic divided by the mean."""
    octets = values.get("octets")
    if not octets or not any(octets):
        return dict(values)
    return {**values, "share": [max(octets) / statistics.mean(octets)]}
