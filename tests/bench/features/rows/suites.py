"""Whole runs of pytest with Podwire's plugin."""

from __future__ import annotations

import sys
from functools import partial
from typing import TYPE_CHECKING, Final

from tests.bench.features.model import Feature, Peer
from tests.bench.features.stages import HOST

if TYPE_CHECKING:
    from tests.bench.features.model import Bench

PLAIN: Final = """
@pytest.mark.parametrize("number", range(COUNT))
def test_nothing(number):
    pass
"""
WITH_CLUSTER: Final = """
@pytest.fixture(scope="session")
def podwire_settings():
    return {"nodes": 1, "dns": False}

MARKER
@pytest.mark.parametrize("number", range(COUNT))
async def test_a_node(FIXTURE, number):
    assert await FIXTURE.get("node/node-0")
"""
SEARCH: Final = """
import asyncio

@pytest.mark.podwire(time="virtual", nodes=2, dns=False, explore=COUNT)
async def test_a_worker(podwire_cluster):
    async def worker():
        while True:
            await asyncio.sleep(1)

    async with podwire_cluster.serve(worker, name="worker"), podwire_cluster.chaos():
        await asyncio.sleep(10)
"""


def _with_cluster(fixture: str, marker: str = "") -> str:
    return WITH_CLUSTER.replace("FIXTURE", fixture).replace("MARKER", marker)


async def _pytest(source: str, bench: Bench, count: int, *, plugin: bool = True) -> None:
    path = bench.folder / "test_row.py"
    path.write_text(f"import pytest\n{source.replace('COUNT', str(count))}")
    options = ["--disable-plugin-autoload", "-pno:cacheprovider"]
    options += ["-ppodwire.pytest_plugin"] if plugin else []
    with bench.timed():
        await bench.command(sys.executable, "-m", "pytest", *options, path)


NO_PLUGIN: Final = Peer("pytest alone", partial(_pytest, PLAIN, plugin=False))
VIRTUAL_TEST: Final = _with_cluster(
    "podwire_cluster", '@pytest.mark.podwire(time="virtual", nodes=1, dns=False)'
)
SUITES: Final = {
    "unused": ("Tests without a cluster", 100, PLAIN),
    "real": (
        "Tests with a cluster each",
        2,
        _with_cluster("podwire_cluster", "@pytest.mark.podwire(nodes=1, dns=False)"),
    ),
    "virtual": ("Tests with a cluster each, in virtual time", 2, VIRTUAL_TEST),
    "shared": ("Tests with `podwire_shared`", 5, _with_cluster("podwire_shared")),
    "search": ("Runs of a fault search", 2, SEARCH),
}

FEATURES: Final = [
    Feature(f"pytest.{name}", what, size, partial(_pytest, source), HOST, NO_PLUGIN)
    for name, (what, size, source) in SUITES.items()
]
