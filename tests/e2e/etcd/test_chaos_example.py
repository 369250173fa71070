"""The example that runs a real etcd under random faults, in real time."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

import pytest

from tests.support.inner_pytest import run_pytest
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e


def test_a_real_etcd_keeps_its_writes_under_chaos(tmp_path: Path) -> None:
    source = (ROOT / "examples/testing/search/test_etcd.py").read_text()
    code, out = run_pytest(tmp_path, {"test_etcd.py": source}, "-rsP")
    if "etcd is not installed" in out:
        pytest.skip("etcd is not installed")
    assert code == 0, out
    assert re.search(r"^- \{at: ", out, re.MULTILINE), out
