"""One seed gives one simulation, regardless of a process's set ordering."""

from __future__ import annotations

import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

import pytest

from tests.support.paths import ROOT

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e


def digest_of_a_process(script: Path, hash_seed: str, seed: int, folder: Path) -> str:
    """Return the digest of all events of a simulation, run in a new process."""
    done = subprocess.run(
        [sys.executable, str(script), str(seed), str(folder / f"{hash_seed}-{seed}")],
        env={**os.environ, "PYTHONHASHSEED": hash_seed, "PYTHONPATH": str(ROOT)},
        capture_output=True, text=True, check=False, timeout=60,
    )  # fmt: skip
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


@pytest.mark.thorough("test_flannel_leases*")
@pytest.mark.parametrize(
    ("world", "others"),
    # One other seed shows that the digest depends on the events.
    [("test_flannel_leases.py", []), ("test_flannel_network.py", [("1", 8)])],
)
def test_one_seed_gives_one_digest_under_any_hash_seed(
    world: str, others: list[tuple[str, int]], tmp_path: Path
) -> None:
    script = ROOT / "tests/sim/networks" / world
    with ThreadPoolExecutor() as pool:
        one, same, *different = pool.map(
            lambda run: digest_of_a_process(script, *run, tmp_path), (("1", 7), ("2", 7), *others)
        )
    assert one == same != ""
    assert one not in different
