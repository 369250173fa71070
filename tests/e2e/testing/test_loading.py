"""Features are loaded on first use or before a fork, and neither changes a run."""

from __future__ import annotations

import subprocess
import sys
from typing import TYPE_CHECKING

import pytest

from tests.support.inner_pytest import PODWIRE, environment, run_plain_pytest
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

SEARCH = """
import sys
import pytest

NEEDED = {"podwire.agents.controllers.cronjob.core", "podwire.diagnosis.matrix"}
for name in NEEDED:
    sys.modules.pop(name, None)

@pytest.mark.podwire(time="virtual", nodes=1, dns=False, explore=1)
async def test_in_a_fork(podwire_cluster):
    assert NEEDED <= sys.modules.keys()
"""


def test_a_plain_cluster_loads_no_feature_and_loading_them_changes_no_run(tmp_path: Path) -> None:
    scenario = (ROOT / "tests/support/loading_scenario.py").read_text()
    (tmp_path / "test_scenario.py").write_text(scenario)
    command, env = [sys.executable, "-m", "pytest", "-Werror", *PODWIRE], environment(tmp_path)
    done = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True)
    assert " 3 passed in " in done.stdout, done.stdout + done.stderr


def test_a_search_loads_the_features_before_it_forks(tmp_path: Path) -> None:
    code, output = run_plain_pytest(tmp_path, {"test_search.py": SEARCH})
    assert code == 0, output
