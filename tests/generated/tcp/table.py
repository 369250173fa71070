"""Reads and writes the recordings of Linux."""

from __future__ import annotations

import tomllib
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from tests.generated.tcp.rows import Row
from tests.generated.tcp.workloads import Run

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

PATH: Final = Path(__file__).with_name("linux.toml")
_HEADER: Final = """\
# Written by "make tcp-judge-record".  Each list has one value for each run.
# rate is in kbit/s, delay and jitter in ms, size in bytes, and reorder, loss and load in percent.
"""


class Recording(NamedTuple):
    """The runs of one row.  A held-out row was drawn at random after TCP had been tuned."""

    kernel: str
    runs: Sequence[Run]
    is_held_out: bool = False


def load(path: Path = PATH) -> dict[Row, Recording]:
    """Return the rows in the file's order."""
    table = {}
    for name, entry in tomllib.loads(path.read_text()).items():
        columns = (entry[field] for field in Run._fields if field in entry)
        runs = [Run(*values) for values in zip(*columns, strict=True)]
        table[Row.parse(name)] = Recording(entry["kernel"], runs, entry.get("held_out", False))
    return table


def save(table: Mapping[Row, Recording], path: Path = PATH) -> None:
    """Replace the file."""
    lines = [_HEADER]
    for row, recording in table.items():
        lines += [f'["{row}"]', f'kernel = "{recording.kernel}"']
        lines += ["held_out = true"] * recording.is_held_out
        for field in Run._fields if row.load else Run._fields[:2]:
            values = (f"{round(getattr(run, field), 1):g}" for run in recording.runs)
            lines.append(f"{field} = [{', '.join(values)}]")
        lines.append("")
    path.write_text("\n".join(lines))
