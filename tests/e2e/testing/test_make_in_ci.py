"""``.ci/run`` stops at the first stage that fails, and the workflow has a job for each stage."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from typing import TYPE_CHECKING, Final

import pytest
import yaml

from tests.support.paths import ROOT

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

# Records its name and first argument, and fails if that argument is $FAILING.
RECORDER: Final = """#!/bin/sh
echo "${0##*/}" $1 >>ran
[ "${1:-none}" != "$FAILING" ]
"""
RECORDED: Final = (".ci/install-peers", "bin/make", ".venv/bin/podwire")
FIRST_STAGES: Final = ["make demo", "make static-checks", "make test"]
PREPARATION: Final = ["install-peers", "make setup"]


def run_ci(directory: Path, *stages: str, failing: str = "") -> tuple[int, str, list[str]]:
    """Return the exit code, the output, and the commands that the script called."""
    for name in RECORDED:
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(RECORDER)
        (directory / name).chmod(0o755)
    shutil.copy(ROOT / ".ci/run", directory / ".ci")
    (directory / "ran").write_text("")
    env = {"PATH": f"{directory}/bin:{os.environ['PATH']}", "HOME": f"{directory}"}
    done = subprocess.run(
        ["bash", ".ci/run", *stages],
        cwd=directory,
        env=env | {"FAILING": failing},
        capture_output=True,
        text=True,
        check=False,
    )
    return done.returncode, done.stdout + done.stderr, (directory / "ran").read_text().splitlines()


def test_all_stages_run_in_order_and_each_is_a_job_of_the_workflow(tmp_path: Path) -> None:
    code, out, ran = run_ci(tmp_path)
    assert code == 0, out
    tiers = re.search(r"^test-rest:.*\n.* --jobs 1 (.*)", (ROOT / "Makefile").read_text(), re.M)[1]
    ran.remove("podwire demo")
    assert ran == [*FIRST_STAGES, *PREPARATION, *(f"make {tier}" for tier in tiers.split())]

    jobs = yaml.safe_load((ROOT / ".github/workflows/ci.yml").read_text())["jobs"]
    quick, slow = (jobs[name]["strategy"]["matrix"]["stage"] for name in ("quick", "slow"))
    for_pushes = re.findall(r'"(\w+)"', slow.partition("||")[2])
    assert re.findall(r"== (\w+) passed in \d+ s", out) == [*quick, *for_pushes]


@pytest.mark.parametrize(
    ("failing", "expected", "continuation"),
    [
        ("test", FIRST_STAGES, "test serial simulations peers processes"),
        ("setup", [*FIRST_STAGES, *PREPARATION], "serial simulations peers processes"),
    ],
)
def test_the_first_failure_ends_the_run(
    tmp_path: Path, failing: str, expected: list[str], continuation: str
) -> None:
    code, out, ran = run_ci(tmp_path, failing=failing)
    assert (code, ran) == (1, expected)
    assert out.endswith(f" failed; continue with: .ci/run {continuation}\n")


def test_only_the_named_stages_run(tmp_path: Path) -> None:
    code, _, ran = run_ci(tmp_path, "static", "peers")
    assert (code, ran) == (0, ["make static-checks", *PREPARATION, "make test-peers"])


def test_an_unknown_stage_runs_nothing(tmp_path: Path) -> None:
    code, out, ran = run_ci(tmp_path, "demo", "lint")
    assert (code, ran) == (2, [])
    assert "there is no stage 'lint'" in out
