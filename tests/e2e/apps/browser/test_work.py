"""The page's stored sessions, whose tests are in ``work.test.mjs``."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from tests.support.pyodide.node import needs_node


@needs_node
@pytest.mark.e2e
def test_no_work_is_lost_and_no_link_changes_the_visitors_progress() -> None:
    command = ("node", Path(__file__).with_name("work.test.mjs"))
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
