"""Markers and fixtures of virtual-time tests, with each plugin for async tests."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.support.inner_pytest import run_plain_pytest

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

FIXTURES = """
import asyncio
import pytest
import pytest_asyncio

pytestmark = [pytest.mark.podwire(nodes=1, dns=False), {mark}]
steps = []

@pytest.fixture
async def first(podwire_cluster):
    await podwire_cluster.get("node/node-0")
    yield asyncio.get_running_loop()
    await podwire_cluster.get("node/node-0")
    steps.append("first")

@pytest_asyncio.fixture
async def second(first):
    await asyncio.sleep(5)
    return first

@pytest.fixture
def third(second, podwire_cluster):
    yield second, podwire_cluster.nodes
    steps.append("third")

@pytest.mark.podwire(time="real")
class TestMerged:
    @pytest.fixture(autouse=True)
    async def _remember(self, first):
        self.loop = first

    @pytest.mark.podwire(nodes=3)
    @pytest.mark.parametrize(
        "count", [pytest.param(2, marks=pytest.mark.podwire(time="virtual", nodes=2))]
    )
    async def test_fixtures(self, third, count, request):
        assert third == (asyncio.get_running_loop(), ("node-0", "node-1"))
        assert self.loop is request.getfixturevalue("second") is third[0]

def test_teardown():
    assert steps == ["third", "first"]
"""

MISTAKES = """
import asyncio
import pytest
from hypothesis import given, settings, strategies

@pytest.fixture(scope="module")
async def wide(): pass

@pytest.mark.podwire(time="Virtual")
async def test_spelling(): pass

@pytest.mark.podwire(time="virtual", seed="7")
async def test_seed(): pass

@pytest.mark.podwire(nodes=2)
def test_shared(podwire_shared): pass

@pytest.mark.podwire(nodes=2)
def test_no_cluster(): pass

@pytest.mark.podwire(time="virtual")
def test_sync(podwire_cluster): pass

@pytest.mark.podwire(time="virtual")
async def test_wide(wide): pass

@pytest.mark.skip
@pytest.mark.podwire(time="virtual")
def test_skipped(): pass

@pytest.mark.podwire(time="virtual")
@settings(max_examples=3, database=None, deadline=30_000)
@given(strategies.integers(100, 1000))
async def test_hypothesis(seconds):
    await asyncio.sleep(seconds)
"""


@pytest.mark.thorough("-", "*strict*")
@pytest.mark.parametrize(
    ("options", "mark"),
    [
        ("", ""),
        ("-p pytest_asyncio.plugin --asyncio-mode=auto", ""),
        ("-p pytest_asyncio.plugin --asyncio-mode=strict", "pytest.mark.asyncio"),
        ("-p anyio.pytest_plugin -k not(trio)", "pytest.mark.anyio"),
    ],
)
def test_markers_merge_and_fixtures_run_on_the_simulated_loop(
    options: str, mark: str, tmp_path: Path
) -> None:
    files = {"test_it.py": FIXTURES.format(mark=mark)}
    _, out = run_plain_pytest(tmp_path, files, *options.split())
    assert "= 2 passed" in out, out


def test_a_marker_has_its_effect_or_is_rejected(tmp_path: Path) -> None:
    _, out = run_plain_pytest(tmp_path, {"test_it.py": MISTAKES})
    assert "1 failed, 1 passed, 1 skipped, 5 errors" in out, out
    for message in (
        "expected 'real' or 'virtual', got 'Virtual'",
        "seed: expected an integer",
        "cannot set nodes for podwire_shared",
        "sets nodes, but the test has no cluster",
        "needs an 'async def' test",
        "'wide' has scope 'module'",
    ):
        assert message in out
