"""The memory and disk use of a cluster after months of changes.

``python -m tests.bench.cluster.bench_months [DAYS]`` (default 1; a month takes half an hour)
"""

from __future__ import annotations

import asyncio
import shutil
import sys
import tempfile
import time
from pathlib import Path

from tests.support.cluster.cluster_months import (
    PODS_A_DAY,
    REVISIONS_A_DAY,
    Months,
    Size,
    measure,
    start_apart,
)
from tests.support.harness import Podwire

DEFAULT_DAYS = 1.0
# What comes later is compared with the size after the first hour.
FIRST_DAYS = 1 / 24
LEAST_STEP_DAYS = 0.5
# Before each measurement the cluster rests for 12 seconds.
STEPS = 6


def line(days: float, took_s: float, size: Size) -> str:
    """One measurement as a line of a table."""
    parts = [f"{role} {kib / 1024:.1f}" for role, kib in size.memory.items()]
    disk = f"disk {size.disk / 1024:.2f}, of it logs {size.logs / 1024:.2f}"
    return f"{days:5.2f} days, {took_s:6.0f} s: MiB {', '.join(parts)}; {disk}"


async def run(podwire: Podwire, days: float) -> None:
    """Run, printing a line periodically, and finally how much each process has grown."""
    months = Months(podwire)
    began_at = time.monotonic()
    lived, step = 0.0, max(LEAST_STEP_DAYS, days / STEPS)
    size = measure(months.status)
    first: Size | None = None
    print(line(0, 0, size), flush=True)
    while lived < days:
        share = min(step, days - lived) if first is not None else FIRST_DAYS
        await months.live(round(PODS_A_DAY * share), round(REVISIONS_A_DAY * share))
        lived += share
        size = measure(months.status)
        first = first or size
        print(line(lived, time.monotonic() - began_at, size), flush=True)
    assert first is not None
    grown = [f"{role} {kib / first.memory[role]:.2f}" for role, kib in size.memory.items()]
    whole = sum(size.memory.values()) / sum(first.memory.values())
    print(f"memory, of that after the first hour: {whole:.3f} ({', '.join(grown)})")
    print(f"disk: {size.disk / first.disk:.2f}")


def main() -> None:
    """Print the results."""
    days = float(sys.argv[1]) if len(sys.argv) > 1 else DEFAULT_DAYS
    home = Path(tempfile.mkdtemp(prefix="pw-months-"))
    podwire = Podwire(home, "months")
    try:
        start_apart(podwire)
        asyncio.run(run(podwire, days))
    finally:
        podwire.podwire("down", check=False)
        shutil.rmtree(home, ignore_errors=True)


if __name__ == "__main__":
    main()
