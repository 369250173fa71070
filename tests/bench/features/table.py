"""Runs a worker for each stage, and formats their results."""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
from typing import TYPE_CHECKING

from tests.bench.features import worker
from tests.bench.features.growth import growth
from tests.bench.features.rows import FEATURES
from tests.bench.rows import amount, header, left_out, line, rounded
from tests.support.client_versions import CACHE

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from tests.bench.features.model import Stage
    from tests.bench.trees import Tree


def _measure(version: Tree, names: Sequence[str]) -> Iterator[tuple[str, list[float]]]:
    """Yield the costs of one stage's jobs; after a failure, a new worker takes the remaining."""
    # The tree has a separate cache, which lacks the peers.
    env = version.tools().env | {"XDG_CACHE_HOME": str(CACHE)}
    while names:
        with tempfile.NamedTemporaryFile("r", prefix="pw-bench-") as results:
            argv = [sys.executable, "-m", worker.__name__, results.name, *names]
            done = subprocess.run(argv, env=env, stdout=sys.stderr, check=False)
            costs = [json.loads(each) for each in results]
        yield from zip(names, costs, strict=False)
        if len(costs) < len(names):
            left_out(names[len(costs)], f"its worker exited with {done.returncode}")
        names = names[len(costs) + 1 :]


def _peer_work(name: str) -> object:
    feature = FEATURES[name]
    peer = feature.peer
    return peer.job or feature.job, peer.stage or feature.stage, peer.only_commands, feature.size


def _line(name: str, costs: Sequence[float], peer_costs: Sequence[float]) -> str:
    feature = FEATURES[name]
    cells = f"`{name}`", feature.what, f"{feature.size:,}"
    if not costs:
        return line(*cells, "failed", "", "", "")
    least, small, large = costs
    ratio = f"{rounded(large / peer_costs[0])} ×" if peer_costs else "no result of"
    times = (amount(1000 * each, "ms") for each in (small, large))
    exponent = growth(feature.size, (least, small, large))
    return line(*cells, *times, exponent, f"{ratio} {feature.peer.label}")


def lines(version: Tree, names: Sequence[str] = tuple(FEATURES)) -> Iterator[str]:
    """Measure rows, and yield the lines of their table."""
    # Rows whose peers do the same work share one measurement.
    first_with: dict[object, str] = {}
    peer_jobs = {
        name: first_with.setdefault(_peer_work(name), name + worker.PEER) for name in names
    }
    jobs: dict[Stage, list[str]] = {}
    for job in dict.fromkeys(job for pair in peer_jobs.items() for job in pair):
        jobs.setdefault(worker.stage_of(job), []).append(job)
    costs = dict(found for of_stage in jobs.values() for found in _measure(version, of_stage))
    yield header("Row", "Work", "Size", "CPU time", "At 10 × the size", "Growth", "Ratio")
    for name, peer_job in peer_jobs.items():
        yield _line(name, costs.get(name, ()), costs.get(peer_job, ()))
