"""The summary of a search as plain data: merges those of several workers, and formats the result.

An entry is also an element of ``searches`` in the JSON file of ``--podwire-summary``, which
docs/search-reference.md describes.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final, TypedDict

from podwire.emulator.base.go.durations import format_duration
from podwire.emulator.base.text.phrases import counted
from podwire.testing.search.core import coverage, traffic

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

# Of the JSON file.  It changes only if a field is removed or gets another meaning.
VERSION: Final = 1
# The first of these that any worker has is the result of the search.
RESULTS: Final = ("failed", "error", "interrupted", "skipped", "passed")
_HARMLESS: Final = ("skipped", "passed")


class Entry(TypedDict):
    """One search, or one worker's part of it."""

    test: str
    result: str
    time: str
    seed: int
    workers: int
    seconds: float
    runs: dict[str, int]
    faults: dict[str, int]
    labels: dict[str, int]
    coverage: coverage.Coverage
    traffic: traffic.Traffic
    failures: list[str]
    replay_files: list[str]


def merged(parts: Iterable[Entry]) -> list[Entry]:
    """Return one entry for each test, in the order of their names."""
    by_test: dict[str, list[Entry]] = {}
    for part in parts:
        by_test.setdefault(part["test"], []).append(part)
    return [_sum_of(by_test[test]) for test in sorted(by_test)]


def _sum_of(parts: Sequence[Entry]) -> Entry:
    # A part that had no run with faults, or skipped them all, says little about the search.
    decisive = [part for part in parts if part["result"] not in _HARMLESS or part["runs"]["passed"]]
    return Entry(
        test=parts[0]["test"],
        result=min((part["result"] for part in decisive or parts), key=RESULTS.index),
        time=parts[0]["time"],
        seed=parts[0]["seed"],
        workers=sum(part["workers"] for part in parts),
        seconds=max(part["seconds"] for part in parts),
        runs=_added(part["runs"] for part in parts),
        faults=_added(part["faults"] for part in parts),
        labels=_added(part["labels"] for part in parts),
        coverage=coverage.merged(part["coverage"] for part in parts),
        traffic=traffic.merged(part["traffic"] for part in parts),
        failures=[text for part in parts for text in part["failures"]],
        replay_files=sorted({path for part in parts for path in part["replay_files"]}),
    )


def _added(tables: Iterable[Mapping[str, int]]) -> dict[str, int]:
    total: Counter[str] = Counter()
    for table in tables:
        total.update(table)
    return dict(sorted(total.items()))


def lines_of(entry: Entry) -> list[str]:
    """Return an entry as text for the terminal."""
    duration = format_duration(entry["seconds"], digits=1)
    heading = f"{entry['test']}: {entry['result']} after {duration} with seed {entry['seed']}"
    if entry["workers"] > 1:
        heading += f", on {entry['workers']} workers"
    runs = [f"{count} {result}" for result, count in entry["runs"].items() if count]
    faults = [f"{count} {kind}" for kind, count in Counter(entry["faults"]).most_common()]
    lines = [f"runs: {', '.join(runs) or 'none'}", f"faults: {', '.join(faults) or 'none'}"]
    if entry["result"] != "failed":
        lines += coverage.lines_of(entry["coverage"], entry["traffic"])
    for label, count in entry["labels"].items():
        reached = f"true in {counted(count, 'run')}" if count else "never true"
        lines.append(f"label {label!r}: {reached}")
    lines += [f"replay file: {path}" for path in entry["replay_files"]]
    return [heading, *(f"  {line}" for line in lines)]
