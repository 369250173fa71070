"""The garbage collector during large starts, in a new interpreter: this one has frozen objects."""

from __future__ import annotations

import json
import subprocess
import sys

import pytest

TWO_LARGE_STARTS = """
import gc, json, sys, weakref
from podwire.emulator.base.cpython.collector import COLLECTOR, LARGE_START_OBJECTS, RUNNING

class Cluster:
    def __init__(self):
        self.parts = [[self] for _ in range(2 * LARGE_START_OBJECTS)]

def collections():
    return sum(generation["collections"] for generation in gc.get_stats())

exec(sys.argv[1])
gc.collect()
COLLECTOR.request(RUNNING)
before = collections()
with COLLECTOR.starting_cluster():
    first = weakref.ref(Cluster())
more = [[] for _ in range(1000)]
scans = collections() - before
with COLLECTOR.starting_cluster():
    print(json.dumps([scans, first() is None, gc.isenabled(), gc.get_freeze_count() > 0]))
"""


@pytest.mark.parametrize(
    ("setting", "scans", "is_freed", "is_enabled", "is_frozen"),
    [
        ("pass", 0, True, True, False),
        ("gc.disable()", 0, False, False, False),
        ("gc.freeze()", 1, True, True, True),
    ],
)
def test_a_large_start_is_not_scanned_and_is_freed_before_the_next(
    *, setting: str, scans: int, is_freed: bool, is_enabled: bool, is_frozen: bool
) -> None:
    argv = [sys.executable, "-c", TWO_LARGE_STARTS, setting]
    output = subprocess.run(argv, check=True, capture_output=True).stdout
    assert json.loads(output) == [scans, is_freed, is_enabled, is_frozen]
