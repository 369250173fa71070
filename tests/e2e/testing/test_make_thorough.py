"""``make thorough`` repeats no shard that has passed with the same commit and settings."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from typing import TYPE_CHECKING, Final

import pytest

from tests.support.paths import ROOT

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.skipif(shutil.which("git") is None, reason="git is not installed"),
]

# Stands for make.  In the shard $SPECIAL, it runs $ACTION.
SHARD: Final = (
    'echo "${1#SHARD=}" >>ran; [ "$1" != "SHARD=$SPECIAL" ] || eval "$ACTION"',
    "make",
)
ALL: Final = [f"{number}/8" for number in range(1, 9)]


def commit(project: Path) -> None:
    git = ["git", "-C", str(project), "-c", "user.name=a", "-c", "user.email=a@example.com"]
    subprocess.run([*git, "add", "."], check=True)
    subprocess.run([*git, "commit", "--quiet", "--message", "Change"], check=True)


@pytest.fixture
def project(tmp_path: Path) -> Path:
    subprocess.run(["git", "init", "--quiet", str(tmp_path)], check=True)
    (tmp_path / ".gitignore").write_text("ran\ndist\n")
    commit(tmp_path)
    return tmp_path


def thorough(project: Path, *options: str, **variables: str) -> tuple[int, list[str]]:
    """Return the exit code, and the shards that ran."""
    (project / "ran").write_text("")
    code = subprocess.call(
        [sys.executable, "-m", "tools.suite.thorough", *options, "--", "sh", "-c", *SHARD],
        cwd=project,
        env={"PATH": os.environ["PATH"], "PYTHONPATH": str(ROOT), **variables},
    )
    return code, (project / "ran").read_text().split()


def test_only_a_failed_shard_runs_again(project: Path) -> None:
    assert thorough(project, SPECIAL="3/8", ACTION="false") == (1, ALL)
    assert thorough(project) == (0, ["3/8"])
    assert thorough(project) == (0, [])


def test_an_interrupted_run_resumes(project: Path) -> None:
    assert thorough(project, SPECIAL="3/8", ACTION="kill -INT $PPID; false") == (1, ALL[:3])
    assert thorough(project) == (0, ALL[2:])


def test_a_single_shard_counts_for_the_whole_run(project: Path) -> None:
    assert thorough(project, "--shard", "1/8", MAKEFLAGS="k -- SHARD=1/8") == (0, ["1/8"])
    assert thorough(project) == (0, ALL[1:])


@pytest.mark.parametrize(
    "setting",
    [{"PYTEST_ARGS": "-k a"}, {"MAKEFLAGS": " -- VENV=a"}, {"PODWIRE_TEST_SKIPS": "fail"}],
)
def test_a_pass_does_not_count_with_other_settings(project: Path, setting: dict[str, str]) -> None:
    assert thorough(project, "--shard", "1/8", **setting) == (0, ["1/8"])
    assert thorough(project) == (0, ALL)


def test_a_pass_counts_only_for_its_unchanged_commit(project: Path) -> None:
    assert thorough(project) == (0, ALL)
    (project / "new.py").touch()
    assert thorough(project) == thorough(project) == (0, ALL)
    commit(project)
    assert thorough(project) == (0, ALL)


def test_a_shard_is_not_recorded_if_the_tree_changed_while_it_ran(project: Path) -> None:
    assert thorough(project, SPECIAL="8/8", ACTION="touch new.py") == (0, ALL)
    (project / "new.py").unlink()
    assert thorough(project) == (0, ["8/8"])
