"""Results as a Markdown table, printed row by row."""

from __future__ import annotations

import os
import platform
import sys
from pathlib import Path
from types import MappingProxyType
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping


class Row(NamedTuple):
    """One result of ours, and those of others in the same run, by their names."""

    what: str
    value: float
    unit: str
    peers: Mapping[str, float] = MappingProxyType({})

    def __str__(self) -> str:
        ratios = ratios_to(self.value, self.peers, self.unit)
        return line(self.what, amount(self.value, self.unit), ratios)


def line(*cells: str) -> str:
    """Format one line of a table."""
    return f"| {' | '.join(cells)} |"


def header(*titles: str) -> str:
    """Format the first two lines of a table."""
    return f"{line(*titles)}\n{'|---' * len(titles)}|"


def ratios_to(value: float, peers: Mapping[str, float], unit: str) -> str:
    """Format a result as a multiple of each peer's."""
    return "; ".join(
        f"{rounded(value / theirs)} × {name} ({amount(theirs, unit)})"
        for name, theirs in peers.items()
    )


def amount(value: float, unit: str) -> str:
    """Format a result with its unit."""
    return f"{rounded(value)}{'' if unit.startswith('/') else ' '}{unit}".rstrip()


def rounded(value: float) -> str:
    """Format a result with two or three digits."""
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}" if value >= 1 else f"{value:.2g}"


def left_out(what: str, why: str) -> None:
    """Explain a missing result, outside the table."""
    print(f"left out: {what}: {why}", file=sys.stderr, flush=True)


def machine() -> str:
    """Describe the host that produced the results."""
    lines = Path("/proc/cpuinfo").read_text().splitlines()
    names = [line.partition(":")[2].strip() for line in lines if line.startswith("model name")]
    processor = names[0] if names else platform.machine()
    return f"{os.cpu_count()} × {processor}, Python {platform.python_version()}"


def table(rows: Iterable[Row]) -> Iterator[str]:
    """Yield the lines of a table."""
    yield header("Benchmark", "Result", "Ratio to peers in the same run")
    yield from map(str, rows)


def table_without(peer: str, rows: Iterable[Row]) -> Iterator[str]:
    """Yield a table that omits one peer, and the column of ratios if there is no other."""
    kept = [
        row._replace(peers={name: value for name, value in row.peers.items() if name != peer})
        for row in rows
    ]
    if any(row.peers for row in kept):
        yield from table(kept)
        return
    yield header("Benchmark", "Result")
    for row in kept:
        yield line(row.what, amount(row.value, row.unit))


def show(rows: Iterable[Row]) -> None:
    """Print a table."""
    print(f"Measured on {machine()}.\n", flush=True)
    for each in table(rows):
        print(each, flush=True)
