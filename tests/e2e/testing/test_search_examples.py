"""The search finds the planted bugs of examples/testing/search, and passes their corrections."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

import pytest

from tests.support.inner_pytest import run_pytest
from tests.support.paths import PEERS, ROOT

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e


@pytest.mark.thorough("checkout", "payments", "storefront")
@pytest.mark.timeout(900)
@pytest.mark.parametrize("name", ["checkout", "leases", "payments", "storefront"])
def test_a_planted_bug_is_found_and_shrunk(tmp_path: Path, name: str) -> None:
    folder = ROOT / "examples/testing/search"
    files = {each: (folder / each).read_text() for each in (f"{name}.py", f"test_{name}.py")}
    code, out = run_pytest(tmp_path, files, "--runxfail", "-k", "planted")
    assert code == 1, out
    assert re.search(r"Shrunk to [12] fault", out), out
    code, out = run_pytest(tmp_path, files, "--podwire-explore=3", "-k", "fixed")
    assert code == 0, out
    assert re.search(r"\[fixed\]: 3 runs with [1-9]\d* faults passed", out), out


@pytest.mark.timeout(900)
def test_only_the_planted_operator_acts_after_a_pause(tmp_path: Path) -> None:
    """A schedule replaces the search, in which the operator's TLS makes each run expensive."""
    folder = ROOT / "examples/testing/search"
    files = {each: (folder / each).read_text() for each in ("election.py", "test_election.py")}
    schedule = tmp_path / "pauses.yaml"
    schedule.write_text(
        "[{at: 1s, for: 6s, hang: operator-0}, {at: 8s, for: 6s, hang: operator-1}]"
    )
    _, out = run_pytest(tmp_path, files, "--runxfail", f"--podwire-replay={schedule}")
    assert "1 failed, 1 passed" in out, out
    assert re.search(r"FAILED .*\[planted\]", out), out
    assert re.search(r"> +assert terms == sorted\(terms\)", out), out


@pytest.mark.thorough(repeats="test_a_planted_bug_is_found_and_shrunk")
@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("version", "pattern"),
    [
        ("4.5.1", r"(?s)assert '(bob|alice)' == '(alice|bob)'.*Shrunk to 1 fault"),
        ("4.5.5", r"6 runs with [1-9]\d* faults passed"),
    ],
)
def test_the_mixed_up_replies_of_redis_py(tmp_path: Path, version: str, pattern: str) -> None:
    if not (library := PEERS / f"redis-py-{version}").is_dir():
        pytest.skip(f"needs redis-py {version}: run .ci/install-peers")
    files = {"test_it.py": (ROOT / "examples/testing/search/test_redis_client.py").read_text()}
    _, out = run_pytest(tmp_path, files, "-o", f"pythonpath={library}", "--podwire-explore=6")
    assert re.search(pattern, out), out
