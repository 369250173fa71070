"""Writes and reads the results on topologies as CSV, with one row for each run."""

from __future__ import annotations

import csv
import io
import math
from typing import TYPE_CHECKING, Any, Final

from podwire.apps.compare.methods import METHOD_COLUMN, UNRECORDED
from podwire.apps.compare.results_file import Format
from podwire.apps.compare.spreadsheet import Sheet
from podwire.apps.compare.sweeps import PATH
from podwire.apps.compare.topology.core.results import (
    FIELD_PREFIX,
    METRICS,
    Condition,
    Result,
    Sample,
    merge,
)
from podwire.apps.compare.topology.text import format_parameter
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

_PARAMETERS: Final = Condition._fields[: Condition._fields.index("fields")]
# A column for each field of ``network`` follows these.
COLUMNS: Final = (*_PARAMETERS, "seed", "links", *METRICS)
# Files stored before 0.6.0 lack these.
_OPTIONAL_COLUMNS: Final = ("round_trip_ms", "latency_stretch")
_REQUIRED_COLUMNS: Final = tuple(name for name in COLUMNS if name not in _OPTIONAL_COLUMNS)
# Further columns, only in a file that has runs with a schedule.
SCHEDULE_COLUMNS: Final = ("schedule", "timeline")
_TEXT_COLUMNS: Final = {"topology", "measured_with", "network"}
# A spreadsheet evaluates a cell that begins with one of these, unless an apostrophe precedes it.
_ESCAPED_STARTS: Final = ("=", "+", "-", "@", "'")


def is_topology_csv(text: str) -> bool:
    """Return whether a file has results on topologies, and not those of the scenario."""
    return "topology" in Sheet(text).columns


def to_csv(results: Sequence[Result]) -> str:
    """Return the file; a cell is empty for a default, a missed recovery, or no such metric."""
    paths = sorted({path for each in results for path, _ in each.condition.fields})
    out = io.StringIO()
    columns = [*COLUMNS, *(FIELD_PREFIX + path for path in paths)]
    if any(each.condition.schedule for each in results):
        columns += SCHEDULE_COLUMNS
    if any(each.method for each in results):
        columns.append(METHOD_COLUMN)
    writer = csv.DictWriter(out, columns, lineterminator="\n")
    writer.writeheader()
    for result in results:
        row = {name: _cell(value) for name, value in result.condition.parameters().items()}
        row |= {"seed": str(result.seed), "links": str(result.links)}
        row |= {name: f"{value:.6g}" for name, value in result.values.items() if value < math.inf}
        if result.timeline:
            row["timeline"] = " ".join("{:g}s/{:g}/{:g}".format(*each) for each in result.timeline)
        if result.method:
            row[METHOD_COLUMN] = str(result.method)
        writer.writerow(row)
    return out.getvalue()


def _cell(value: str | float) -> str:
    text = format_parameter(value)
    return f"'{text}" if text.startswith(_ESCAPED_STARTS) else text


def from_csv(text: str) -> list[Result]:
    """Read what ``to_csv`` wrote; raises UsageError."""
    sheet = Sheet(text)
    fields = [*filter(_is_field, sheet.columns)]
    optional = [*fields, *SCHEDULE_COLUMNS, *_OPTIONAL_COLUMNS, METHOD_COLUMN]
    if problem := sheet.mismatch(_REQUIRED_COLUMNS, optional):
        raise UsageError(
            f"not a CSV file of podwire compare --topology: {problem}; use another file for these "
            "results"
        )
    results = []
    for number, row in sheet.rows(numeric={*COLUMNS, METHOD_COLUMN} - _TEXT_COLUMNS):
        try:
            results.append(_result(row, fields))
        except ValueError as error:
            raise UsageError(f"line {number} is not a valid result: {error}") from None
    return results


def _is_field(column: str) -> bool:
    return column.startswith(FIELD_PREFIX) and PATH.fullmatch(column) is not None


def _result(row: Mapping[str, str], field_columns: Sequence[str]) -> Result:
    def text(column: str) -> str:
        return row.get(column, "").removeprefix("'")

    def number(column: str) -> float:
        value = float(row[column])
        if not 0 <= value < math.inf:
            raise ValueError(f"{column} is {row[column]!r}")
        return value

    if not (row["network"] and row["measured_with"]):
        raise ValueError("network or measured_with is empty; is it a row of totals?")
    fields = [(name.removeprefix(FIELD_PREFIX), text(name)) for name in field_columns if row[name]]
    condition = Condition(
        topology=text("topology"),
        nodes=int(row["nodes"]),
        loss_percent=int(row["loss_percent"]),
        latency_ms=number("latency_ms"),
        measured_with=text("measured_with"),
        settle_s=number("settle_s"),
        duration_s=number("duration_s"),
        network=text("network"),
        fields=tuple(sorted(fields)),
        schedule=text("schedule"),
    )
    values = {"recovery_s": math.inf} | {name: number(name) for name in METRICS if row.get(name)}
    timeline = tuple(sorted(map(_sample, text("timeline").split())))
    method = int(row.get(METHOD_COLUMN) or UNRECORDED)
    return Result(condition, int(row["seed"]), int(row["links"]), values, timeline, method)


def _sample(word: str) -> Sample:
    """Parse "5.2s/80/0"; the unit keeps a spreadsheet from reading a date."""
    numbers = [float(each) for each in word.replace("s/", "/").split("/")]
    if len(numbers) != len(Sample._fields) or not all(0 <= each < math.inf for each in numbers):
        raise ValueError(f"timeline contains {word!r}")
    return Sample(*numbers)


def _from_journal(saved: list[Any]) -> Result:
    """Restore a result whose tuples have become JSON arrays."""
    condition = Condition(*saved[0])
    fields = tuple((path, value) for path, value in condition.fields)
    result = Result(condition._replace(fields=fields), *saved[1:])
    return result._replace(timeline=tuple(map(Sample._make, result.timeline)))


FORMAT: Final[Format[Result, list[Result]]] = Format(
    of_runs=list,
    merge=merge,
    from_csv=from_csv,
    to_csv=to_csv,
    methods=lambda results: [each.method for each in results],
    to_journal=list,
    from_journal=_from_journal,
)
