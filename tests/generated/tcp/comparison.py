"""How close Podwire's runs of a row must be to Linux's."""

from __future__ import annotations

import math
import statistics
from typing import TYPE_CHECKING, Final, NamedTuple

from tests.generated.tcp import in_pods
from tests.generated.tcp.workloads import Run, spread

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from tests.generated.tcp.rows import Row
    from tests.generated.tcp.table import Recording

# Goodput is within this factor on all rows, and within CLOSE on CLOSE_SHARE of them.
GOODPUT_FACTOR: Final = 2
CLOSE: Final = 0.15
CLOSE_SHARE: Final = 0.9
# Retransmissions are within a factor, give or take a few.
RETRANSMISSION_FACTOR: Final = 2
SPARE_RETRANSMISSIONS: Final = 5
# On these rows, Linux's receive window grows larger than Podwire's.  Its flight then overflows
# netem's queue, or is reordered more, so Podwire may retransmit any amount less.
LARGER_WINDOW_ROWS: Final = ("rate=20000 delay=5 size=3000000", "delay=25 jitter=5 size=5000000")
# Latencies are within a factor, give or take the time that Python takes on user-mode-linux.
MEDIAN_FACTOR: Final = 1.3
P95_FACTOR: Final = 2
SPARE_MS: Final = 5
# A row gets as many runs as Linux's spread needs for this standard error of the goodput.
STANDARD_ERROR: Final = 0.05
MAX_RUNS: Final = 20
# Of all runs of a transfer.  A megabyte takes a quarter of a second of CPU time.
MAX_BYTES: Final = 25_000_000
FIRST_RUNS: Final = 2


def typical(runs: Sequence[Run]) -> Run:
    """Summarize runs.  The geometric mean of a few goodputs varies less than their median."""
    goodputs, retransmissions, medians, p95s = zip(*runs, strict=True)
    return Run(
        statistics.geometric_mean(goodputs),
        statistics.fmean(retransmissions),
        statistics.median(medians),
        statistics.median(p95s),
    )


def runs_needed(row: Row, recording: Recording) -> int:
    """Return how often Podwire runs a row."""
    # The goodput of requests is steady, but their retransmissions and latencies are not.
    least = (10 if row.load else 3) if row.is_random else 1
    needed = math.ceil((spread(recording.runs) / STANDARD_ERROR) ** 2)
    return max(min(needed, MAX_RUNS, int(MAX_BYTES / row.size)), least)


def _is_within(one: float, other: float, factor: float, spare: float = 0) -> bool:
    return max(one, other) <= min(one, other) * factor + spare


class Comparison(NamedTuple):
    """The typical runs of a row on both sides."""

    row: Row
    tool: str
    linux: Run
    ours: Run
    runs: Sequence[Run] = ()

    @property
    def ratio(self) -> float:
        """Our goodput, divided by Linux's."""
        return self.ours.goodput_kbit / self.linux.goodput_kbit

    @property
    def is_close(self) -> bool:
        """True if the goodput is in the narrow band."""
        return abs(self.ratio - 1) <= CLOSE

    def outside_bands(self) -> list[str]:
        """Return the figures that are outside the band for every row."""
        bands = {
            "goodput": (GOODPUT_FACTOR, 0),
            "retransmissions": (RETRANSMISSION_FACTOR, SPARE_RETRANSMISSIONS),
            "median": (MEDIAN_FACTOR, SPARE_MS),
            "p95": (P95_FACTOR, SPARE_MS),
        }
        ours = self.ours
        if (
            str(self.row) in LARGER_WINDOW_ROWS
            and ours.retransmissions < self.linux.retransmissions
        ):
            ours = ours._replace(retransmissions=self.linux.retransmissions)
        figures = zip(bands.items(), ours, self.linux, strict=True)
        return [name for (name, band), *values in figures if not _is_within(*values, *band)]

    def __str__(self) -> str:
        ours, linux = self.ours, self.linux
        text = (
            f"{self.tool:6} {self.row!s:52} {self.ratio:4.2f}{' ' if self.is_close else '!'}"
            f" {ours.goodput_kbit:6.0f}/{linux.goodput_kbit:<6.0f} kbit/s"
            f" {ours.retransmissions:4.0f}/{linux.retransmissions:<4.0f} retransmitted"
        )
        if self.row.load:
            for name, one, other in zip(("median", "p95"), ours[2:], linux[2:], strict=True):
                text += f"  {name} {one:.0f}/{other:.0f} ms ({one / other:.2f})"
        return text


def compare(row: Row, recording: Recording, tool: str, seed: int, count: int = 0) -> Comparison:
    """Run a row on Podwire, by default as often as its spread needs."""
    runs = in_pods.run(row, tool, count or runs_needed(row, recording), seed)
    return Comparison(row, tool, typical(recording.runs), typical(runs), runs)


def compare_quickly(row: Row, recording: Recording, tool: str, seed: int) -> Comparison:
    """Run a row in full only if its first runs differ from Linux's.

    Chance then works in Podwire's favor, so this finds regressions but gives no figures to publish.
    """
    needed = runs_needed(row, recording)
    result = compare(row, recording, tool, seed, min(needed, FIRST_RUNS))
    if needed <= FIRST_RUNS or (result.is_close and not result.outside_bands()):
        return result
    return compare(row, recording, tool, seed)


def has_enough_close(comparisons: Sequence[Comparison]) -> bool:
    """Report whether the required share of the rows is in the narrow band."""
    return sum(each.is_close for each in comparisons) >= CLOSE_SHARE * len(comparisons)


def totals(comparisons: Sequence[Comparison]) -> Iterator[str]:
    """Yield a line for each tool."""
    for tool in in_pods.TOOLS:
        if own := [each for each in comparisons if each.tool == tool]:
            close = sum(each.is_close for each in own)
            factor, worst = max((max(each.ratio, 1 / each.ratio), each.row) for each in own)
            yield (
                f"{tool}: goodput within {CLOSE:.0%} on {close} of {len(own)} rows"
                f" ({close / len(own):.0%}); worst factor {factor:.2f} ({worst})"
            )
