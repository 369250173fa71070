"""The plugin is loaded by every pytest next to Podwire, also by old ones that never use it.

``tests/lowest/run`` runs these tests with old versions of pytest and pluggy.
"""

from __future__ import annotations

import os
import subprocess
import sys
from typing import TYPE_CHECKING

import pytest

from tests.support.inner_pytest import PODWIRE, environment, run_plain_pytest

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e
OPTIONS = ("--strict-markers",)

UNRELATED = '''
import unittest

import pytest


def double(number):
    """
    >>> double(2)
    4
    """
    return 2 * number


class TestClassic(unittest.TestCase):
    def test_passes(self):
        self.assertEqual(double(1), 2)


def test_fails():
    assert double(1) == 3


async def test_with_a_single_mark():
    pass


test_with_a_single_mark.pytestmark = pytest.mark.skip
'''

USER = """
import pytest

import podwire


@pytest.mark.podwire(nodes=1, dns=False)
def test_real(podwire_cluster):
    with podwire.SyncCluster(cluster=podwire_cluster) as cluster, cluster.mtu("node-0", 1400):
        pytest.fail("on purpose")


@pytest.fixture
async def node(podwire_cluster):
    yield await podwire_cluster.get("node/node-0")


@pytest.mark.podwire(nodes=1, dns=False, time="virtual")
async def test_virtual(node):
    assert node["kind"] == "Node"
"""

# Without a cluster, which would only make the runs slow.
SEARCH = """
import pytest


@pytest.fixture(scope="session")
def once(tmp_path_factory):
    (folder := tmp_path_factory.getbasetemp() / "once").mkdir()
    yield folder
    folder.rmdir()


@pytest.fixture
def podwire_cluster(once, tmp_path):
    (tmp_path / "fresh").mkdir()


@pytest.mark.podwire(explore=1, concurrency=4)
def test_search(podwire_cluster, once):
    print("output of", "a run")
    assert not once.exists(), "on purpose"
"""


def run_failing(directory: Path, source: str) -> str:
    """Return the output of pytest, which must report failed tests."""
    code, out = run_plain_pytest(directory, {"test_it.py": source}, *OPTIONS)
    assert code == pytest.ExitCode.TESTS_FAILED, out
    assert f"pytest-{pytest.__version__}," in out
    return out


def test_a_run_that_does_not_use_it_is_unchanged(tmp_path: Path) -> None:
    (tmp_path / "test_unrelated.py").write_text(UNRELATED)
    command = [sys.executable, "-m", "pytest", *PODWIRE, *OPTIONS, "-Werror", "--doctest-modules"]
    env = environment(tmp_path)
    done = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True)
    assert done.returncode == pytest.ExitCode.TESTS_FAILED, done.stdout + done.stderr
    assert f"pytest-{pytest.__version__}," in done.stdout
    assert "1 failed, 2 passed, 1 skipped in" in done.stdout


def test_the_fixtures_work_without_other_plugins(tmp_path: Path) -> None:
    out = run_failing(tmp_path, USER)
    assert "1 failed, 1 passed in" in out
    assert "on purpose" in out
    assert "- podwire: " in out


def test_a_search_in_real_time_reports_a_failed_run(tmp_path: Path) -> None:
    out = run_failing(tmp_path, SEARCH)
    assert "1 failed in" in out
    assert "E       AssertionError: on purpose" in out
    assert "recurred in 4 of 4 replays" in out
    assert out.count("output of a run") == 1


def test_importing_podwire_before_pytest_causes_no_warning(tmp_path: Path) -> None:
    """pytest wants to rewrite the assertions of each package that has a plugin."""
    (tmp_path / "test_nothing.py").write_text("def test_nothing(): pass")
    program = "import podwire, pytest; raise SystemExit(pytest.main(['-Werror', '-p', 'podwire']))"
    env = {**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-c", program]
    done = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
