"""Measures jobs on one stage: ``python -m tests.bench.features.worker FILE NAME ...``.

A name is a row's, or with ``PEER`` appended, its peer's.  Each job adds a line of JSON with its
costs to the file.  A failure ends the process, because it can leave the stage in any state.
"""

from __future__ import annotations

import json
import signal
import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Final

import podwire
from podwire.emulator.host.linux import calls
from tests.bench.features.growth import FACTOR
from tests.bench.features.model import Bench
from tests.bench.features.rows import FEATURES

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tests.bench.features.model import Stage

PEER: Final = "/peer"
# A job that hangs must not cost the other rows their results.
MAX_JOB_S: Final = 120


def stage_of(name: str) -> Stage:
    """Return the stage on which a row or its peer runs."""
    feature = FEATURES[name.removesuffix(PEER)]
    return (name.endswith(PEER) and feature.peer.stage) or feature.stage


async def _costs(bench: Bench, name: str) -> list[float]:
    feature = FEATURES[name.removesuffix(PEER)]
    job, sizes, only_commands = feature.job, [1, feature.size, FACTOR * feature.size], False
    if name.endswith(PEER):
        job, sizes, only_commands = feature.peer.job or job, sizes[-1:], feature.peer.only_commands
    await job(bench, 1)  # pays for imports and caches
    costs = []
    for size in sizes:
        await job(bench, size)
        costs.append(bench.commands_cpu_s if only_commands else bench.cpu_s)
    return costs


async def _measure(bench: Bench, results: Path, names: Sequence[str]) -> None:
    signal.alarm(MAX_JOB_S)
    async with stage_of(names[0]).enter(bench):
        for name in names:
            signal.alarm(MAX_JOB_S)
            costs = await _costs(bench, name)
            print(name, *(f"{each:.3f}" for each in costs), file=sys.stderr, flush=True)
            with results.open("a") as file:
                print(json.dumps(costs), file=file)


def main(results: str, *names: str) -> None:
    """Measure the jobs in their order."""
    # Processes that detach themselves become children of this one, so that their time counts.
    calls.prctl(calls.PR_SET_CHILD_SUBREAPER, 1)
    with tempfile.TemporaryDirectory(prefix="pw-bench-") as folder:
        bench = Bench(Path(folder))
        podwire.run(lambda: _measure(bench, Path(results), names), time=stage_of(names[0]).time)


if __name__ == "__main__":
    main(*sys.argv[1:])
