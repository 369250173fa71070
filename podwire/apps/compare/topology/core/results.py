"""The results of runs on topologies, and their spread over seeds."""

from __future__ import annotations

import statistics
from collections import defaultdict
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.apps.compare.methods import METHOD

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

# Precedes the name of a field of the cluster file among a condition's parameters.
FIELD_PREFIX: Final = "network."


class Metric(NamedTuple):
    """A measured quantity; ``heading`` is "" for one that tables and charts omit."""

    title: str
    unit: str
    heading: str


# By their names in CSV and JSON.
METRICS: Final = {
    "delivered_percent": Metric("Delivered echoes", "%", "delivered, %"),
    "recovery_s": Metric("Recovery time", "seconds", "recovery, s"),
    "stretch": Metric("Path stretch", "length / shortest length", "stretch"),
    "false_failures": Metric("False failures", "events", "false failures"),
    "control_bytes_per_s": Metric("Control traffic per node", "B/s", "control, B/s"),
    "control_packets_per_s": Metric("Control traffic per node", "packets/s", ""),
    "round_trip_ms": Metric("Mean round trip", "ms", "RTT, ms"),
    "latency_stretch": Metric("Latency stretch", "round trip / best round trip", "RTT / best"),
}


class Condition(NamedTuple):
    """Everything that determines a run, except for its seed.

    ``fields`` has the paths and values of the ``network`` fields, as the user wrote them.
    ``schedule`` is the name of the fault schedule, if there is one.
    """

    topology: str
    nodes: int
    loss_percent: int
    latency_ms: float
    measured_with: str
    settle_s: float
    duration_s: float
    network: str
    fields: tuple[tuple[str, str], ...] = ()
    schedule: str = ""

    @property
    def is_protocol_file(self) -> bool:
        """Whether the network is a Python file, which never starts on a full mesh.

        It would take all nodes for its neighbors, and learn routes that it cannot find itself.
        """
        return self.network.endswith(".py")

    def parameters(self) -> dict[str, str | float]:
        """Return the values by their names in CSV and JSON."""
        fixed = {name: value for name, value in self._asdict().items() if name != "fields"}
        if not self.schedule:
            del fixed["schedule"]
        return fixed | {FIELD_PREFIX + path: value for path, value in self.fields}


class Sample(NamedTuple):
    """The state of a run from ``time_s`` of its schedule until the next sample."""

    time_s: float
    delivering_percent: float
    looping_percent: float


class Result(NamedTuple):
    """One run; ``links`` counts those that work in both directions.

    ``values`` lacks the metrics that do not apply.  A recovery that was not observed is ``inf``.
    """

    condition: Condition
    seed: int
    links: int
    values: Mapping[str, float]
    # Only with a schedule.
    timeline: tuple[Sample, ...] = ()
    method: int = METHOD


class Spread(NamedTuple):
    """One metric over the seeds."""

    median: float
    minimum: float
    maximum: float


class Summary(NamedTuple):
    """All runs of one condition."""

    condition: Condition
    runs: int
    spreads: Mapping[str, Spread]


def summarize(results: Iterable[Result]) -> list[Summary]:
    """Return a summary for each condition, in the order of their first runs."""
    grouped: dict[Condition, list[Result]] = defaultdict(list)
    for result in results:
        grouped[result.condition].append(result)
    summaries = []
    for condition, runs in grouped.items():
        spreads = {}
        for name in METRICS:
            if values := [run.values[name] for run in runs if name in run.values]:
                spreads[name] = Spread(statistics.median(values), min(values), max(values))
        summaries.append(Summary(condition, len(runs), spreads))
    return summaries


def merge(old: Iterable[Result], new: Iterable[Result]) -> list[Result]:
    """Return all results; a new one replaces an old one of the same condition and seed."""
    results = [*map(_with_lowercase_booleans, (*old, *new))]
    # A spreadsheet saves 1.0 as 1, so each value gets its newest spelling.
    spellings = {_by_value(*field): field for each in results for field in each.condition.fields}
    merged = {}
    for each in results:
        fields = tuple(spellings[_by_value(*field)] for field in each.condition.fields)
        condition = each.condition._replace(fields=fields)
        merged[condition, each.seed] = each._replace(condition=condition)
    return list(merged.values())


def _by_value(path: str, value: str) -> tuple[str, str]:
    """Return the same key for all spellings of a field's number."""
    try:
        return path, repr(float(value.replace(",", ".")))
    except ValueError:
        return path, value


def _with_lowercase_booleans(result: Result) -> Result:
    """Undo the change of a spreadsheet, which saves ``true`` as ``TRUE``."""
    fields = tuple(
        (path, value.lower() if value.lower() in ("true", "false") else value)
        for path, value in result.condition.fields
    )
    return result._replace(condition=result.condition._replace(fields=fields))


def varying(conditions: Sequence[Condition]) -> list[str]:
    """Return the parameters in which conditions differ.

    A field that has one value for each network does not count: the network's name implies it.
    """
    values: dict[tuple[str, str], set[object]] = defaultdict(set)
    names = dict.fromkeys(name for each in conditions for name in each.parameters())
    for condition in conditions:
        parameters = condition.parameters()
        for name in names:
            scope = condition.network if name.startswith(FIELD_PREFIX) else ""
            values[name, scope].add(parameters.get(name))
    different = {name for (name, _), found in values.items() if len(found) > 1}
    return [name for name in names if name in different]
