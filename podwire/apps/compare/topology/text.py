"""Formats the results on topologies as a table and as JSON."""

from __future__ import annotations

import json
import math
from typing import TYPE_CHECKING, Final

from podwire.apps.compare.text import format_number
from podwire.apps.compare.topology.core.results import FIELD_PREFIX, METRICS, summarize, varying
from podwire.emulator.base.text.printable import printable
from podwire.emulator.base.text.tables import aligned

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.apps.compare.topology.core.results import Result, Summary

LEGEND: Final = """\
median (min to max) over the seeds; a single number if all runs agree
>N: not within N seconds    never: not before the duration of the schedule ended
n/a: the network declares no node failed, or no delivered echo's route or best time is known
"""
# The heading of a parameter's column, and the phrase for a value.
_PARAMETERS: Final = {
    "topology": ("topology", "{}"),
    "nodes": ("nodes", "{} nodes"),
    "loss_percent": ("loss, %", "{} % loss"),
    "latency_ms": ("latency, ms", "{} ms latency"),
    "measured_with": ("measured with", "{}"),
    "settle_s": ("settle, s", "settle {} s"),
    "duration_s": ("duration, s", "duration {} s"),
    "network": ("network", "{}"),
    "schedule": ("schedule", "{}"),
}


def heading(parameter: str) -> str:
    """Return the name of a parameter for a column or an axis."""
    if parameter in _PARAMETERS:
        return _PARAMETERS[parameter][0]
    return parameter.removeprefix(FIELD_PREFIX)


def format_parameter(value: str | float) -> str:
    """Return a parameter's value without control characters or a fraction of zero."""
    return printable(value) if isinstance(value, str) else f"{value:.10g}"


def describe(parameters: Mapping[str, str | float]) -> str:
    """Return a phrase such as "ring, 9 nodes, gossip, probeInterval=1s"."""
    phrases = []
    for name, value in parameters.items():
        text = format_parameter(value)
        is_field = name not in _PARAMETERS
        phrases.append(f"{heading(name)}={text}" if is_field else _PARAMETERS[name][1].format(text))
    return ", ".join(phrases)


def describe_constants(summaries: Sequence[Summary]) -> str:
    """Describe the parameters that all conditions share, except for a loss or latency of 0."""
    conditions = [each.condition for each in summaries]
    different = varying(conditions)
    shared = {
        name: value
        for name, value in conditions[0].parameters().items()
        if value and all(each.parameters().get(name) == value for each in conditions)
    }
    parts = [describe(shared)]
    for network, condition in {each.network: each for each in conditions}.items():
        parameters = condition.parameters().items()
        own = {
            name: value
            for name, value in parameters
            if name.startswith(FIELD_PREFIX) and name not in shared and name not in different
        }
        if own:
            parts.append(f"{printable(network)} with {describe(own)}")
    if any(each.is_protocol_file and not each.schedule for each in conditions):
        parts.append("the recovery of a .py file counts from the cluster's start")
    return "; ".join(filter(None, parts))


def format_value(metric: str, value: float, settle_s: float) -> str:
    """Format a measured value; a share is rounded down, so that 100 means every echo."""
    if math.isinf(value):
        return "never" if math.isinf(settle_s) else f">{settle_s:g}"
    if metric == "delivered_percent":
        return f"{math.floor(round(value * 10, 6)) / 10:g}"
    if metric in ("stretch", "latency_stretch"):
        return f"{value:.2f}"
    if metric in ("recovery_s", "round_trip_ms"):
        return f"{value:.1f}"
    if metric == "false_failures":
        return f"{value:.1f}".removesuffix(".0")
    return format_number(value)


def format_spread(summary: Summary, metric: str) -> str:
    """Return "median (min to max)", or only the median if all three read the same."""
    if metric not in summary.spreads:
        return "n/a"
    # With a schedule, the time that is left differs from fault to fault.
    settle_s = math.inf if summary.condition.schedule else summary.condition.settle_s
    median, low, high = (format_value(metric, each, settle_s) for each in summary.spreads[metric])
    return median if low == high else f"{median} ({low} to {high})"


def table_lines(summaries: Sequence[Summary]) -> list[str]:
    """Return a title, and a table with a row for each condition."""
    parameters = varying([each.condition for each in summaries])
    metrics = [name for name, metric in METRICS.items() if metric.heading]
    rows = [[*map(heading, parameters), "runs", *(METRICS[name].heading for name in metrics)]]
    for summary in summaries:
        values = summary.condition.parameters()
        cells = [format_parameter(values.get(name, "-")) for name in parameters]
        rows.append([*cells, str(summary.runs), *(format_spread(summary, m) for m in metrics)])
    numeric = range(len(parameters), len(rows[0]))
    return [describe_constants(summaries), *aligned(rows, gap=2, right=numeric)]


def to_json(results: Sequence[Result], failures: Sequence[tuple[str, str]]) -> str:
    """Return the runs, their summaries, and the runs that failed with their reasons."""

    def number(value: float | None) -> float | None:
        return None if value is None or math.isinf(value) else float(f"{value:.6g}")

    def values(result: Result) -> dict[str, object]:
        found: dict[str, object] = {name: number(result.values.get(name)) for name in METRICS}
        if result.timeline:
            found["timeline"] = [sample._asdict() for sample in result.timeline]
        return found

    runs = [
        {**each.condition.parameters(), "seed": each.seed, "links": each.links, **values(each)}
        for each in results
    ]
    summaries = []
    for summary in summarize(results):
        spreads: dict[str, object] = dict.fromkeys(METRICS)
        for name, spread in summary.spreads.items():
            spreads[name] = {key: number(value) for key, value in spread._asdict().items()}
        summaries.append({**summary.condition.parameters(), "runs": summary.runs, **spreads})
    failed = [{"run": run, "reason": reason} for run, reason in failures]
    return json.dumps({"runs": runs, "summaries": summaries, "failed_runs": failed}, indent=2)
