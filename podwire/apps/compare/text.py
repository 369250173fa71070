"""Formats the results as a table and as CSV."""

from __future__ import annotations

import csv
import io
import math
from typing import TYPE_CHECKING, Final

from podwire.apps.compare.methods import METHOD_COLUMN, UNRECORDED
from podwire.apps.compare.results import Figure, Run, Setting, by_setting
from podwire.apps.compare.results_file import Format
from podwire.apps.compare.scenario import METRICS
from podwire.apps.compare.spreadsheet import Sheet
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.text.tables import aligned

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.apps.compare.results import Table

CSV_COLUMNS: Final = (
    "network",
    "nodes",
    "loss_percent",
    "measured_with",
    "figure",
    "unit",
    "median",
    "p99",
    "highest",
    "samples",
    "missed",
    "limit",
)
# A further column of a file that has results on racks.
RACKS: Final = "racks"
_TEXT_COLUMNS: Final = {"network", "measured_with", "figure", "unit"}


# The legend of the tables, with familiar values for comparison.
LEGEND: Final = """\
median (p99): the median of all samples, with the 99th percentile in parentheses
>N: not within N seconds    -: not applicable to this network    machine: a node, or etcd
link failure: two nodes and their pods cannot reach each other directly; in racks, no uplink fails
for scale: one ping per second is 84 B/s
"""


def format_number(value: float) -> str:
    """Keep at least two significant digits, up to three decimals: 0.061, 6.7, 240, 27000."""
    if value == 0:
        return "0"
    if abs(value) < 0.001:
        return "<0.001"
    digits = max(0, 1 - math.floor(math.log10(abs(value))))
    return f"{value:.{min(digits, 3)}f}"


def format_figure(figure: Figure) -> str:
    """Return ``median (p99)``; a value that timed out is ``>N``, with the limit in seconds."""
    middle, high = (
        f">{figure.limit:.0f}" if math.isinf(value) else format_number(value)
        for value in (figure.median, figure.p99)
    )
    return middle if middle == high else f"{middle} ({high})"


def table_lines(
    setting: Setting, rows: Mapping[str, Mapping[str, Figure]], networks: Sequence[str]
) -> list[str]:
    """A table of one setting, a column for each network."""
    lines = [["", *networks]]
    for name, row in rows.items():
        about = METRICS[name]
        cells = [format_figure(row[each]) if each in row else "-" for each in networks]
        lines.append([f"{about.title}, {about.unit}".rstrip(", "), *cells])
    return [f"{setting}: median (p99)", *aligned(lines, gap=2, right=range(1, len(networks) + 1))]


def from_csv(text: str) -> Table:
    """Read what ``to_csv`` wrote; raises UsageError."""
    table: Table = {}
    sheet = Sheet(text)
    if problem := sheet.mismatch(CSV_COLUMNS, [RACKS, METHOD_COLUMN]):
        raise UsageError(f"not a CSV file of podwire compare without a topology: {problem}")
    for number, line in sheet.rows(numeric={*sheet.columns} - _TEXT_COLUMNS):
        try:
            numbers = (line["nodes"], line["loss_percent"], line.get(RACKS, "0"))
            setting = Setting(line["measured_with"], *map(int, numbers))
            row = table.setdefault(setting, {}).setdefault(line["figure"], {})
            row[line["network"]] = Figure(
                float(line["median"] or "inf"),
                float(line["p99"] or "inf"),
                float(line["highest"] or "inf"),
                int(line["samples"]),
                int(line["missed"]),
                float(line["limit"] or "inf"),
                int(line.get(METHOD_COLUMN) or UNRECORDED),
            )
        except (ValueError, TypeError) as error:
            raise UsageError(f"line {number} is not a valid result: {error}") from None
    return table


def merge(old: Table, new: Table) -> Table:
    """Both tables; where both have a figure, the new one."""
    merged: Table = {}
    for setting in sorted({**old, **new}):
        for name in METRICS:
            row = {
                network: figure
                for table in (old, new)
                for network, figure in table.get(setting, {}).get(name, {}).items()
            }
            if row:
                merged.setdefault(setting, {})[name] = row
    return merged


def _methods(table: Table) -> list[int]:
    rows = [row for by_name in table.values() for row in by_name.values()]
    return [figure.method for row in rows for figure in row.values()]


def to_csv(table: Table) -> str:
    """A line for each figure; an empty cell is a value that was missed, or no limit."""
    out = io.StringIO()
    writer = csv.writer(out, lineterminator="\n")
    extra = [RACKS] if any(setting.racks for setting in table) else []
    if any(_methods(table)):
        extra.append(METHOD_COLUMN)
    writer.writerow((*CSV_COLUMNS, *extra))
    for setting, rows in table.items():
        for name, row in rows.items():
            for network, figure in row.items():
                numbers = (figure.median, figure.p99, figure.highest)
                optional = {RACKS: setting.racks, METHOD_COLUMN: figure.method or ""}
                writer.writerow(
                    (
                        network,
                        setting.nodes,
                        setting.loss_percent,
                        setting.clock,
                        name,
                        METRICS[name].unit,
                        *("" if math.isinf(value) else f"{value:.6g}" for value in numbers),
                        figure.samples,
                        figure.missed,
                        "" if math.isinf(figure.limit) else f"{figure.limit:g}",
                        *(optional[column] for column in extra),
                    )
                )
    return out.getvalue()


FORMAT: Final[Format[Run, Table]] = Format(
    of_runs=by_setting,
    merge=merge,
    from_csv=from_csv,
    to_csv=to_csv,
    methods=_methods,
    to_journal=vars,
    from_journal=lambda saved: Run(**{**saved, "setting": Setting(*saved["setting"])}),
)
