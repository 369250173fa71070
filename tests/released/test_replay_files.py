"""A stored replay file of each format opens whole, and still reports its failure.

``scenario-replays/COMMIT.yaml`` is what that commit's search wrote for ``scenario.py``.
"""

from __future__ import annotations

import re
from pathlib import Path

import pytest
import yaml

from podwire.testing.search.replay_file import VERSION, read_replay
from tests.support.inner_pytest import run_plain_pytest

FOLDER = Path(__file__).with_name("scenario-replays")
FILES = sorted(FOLDER.glob("*.yaml"))
# The faults of each file, as a report prints them.
SCHEDULE = """\
# chaos() block 1
- {at: 0s, for: DURATION, cut: ENDS}
# chaos() block 2
- {at: 0s, for: DURATION, cut: ENDS}
"""

pytestmark = pytest.mark.e2e


def format_of(file: Path) -> int:
    stored = yaml.safe_load(file.read_text())
    return stored["version"] if isinstance(stored, dict) else 1


def name_of(file: Path) -> str:
    return f"format-{format_of(file)}-{file.stem}"


def test_each_format_has_a_stored_file() -> None:
    assert {*map(format_of, FILES)} == {*range(1, VERSION + 1)}


@pytest.mark.parametrize("file", FILES, ids=name_of)
def test_a_file_opens_whole(file: Path, tmp_path: Path) -> None:
    replay = read_replay(str(file))
    text = file.read_text()
    if format_of(file) == 1:  # it has the fields in comments, and no field for the faults
        stored = yaml.safe_load("\n".join(re.findall(r"(?m)^# (\w+: .*)$", text)))
        first, second = yaml.safe_load(text)
        stored["faults"] = [first, {"block": 2, **second}]
    else:
        stored = yaml.safe_load(text)
    assert yaml.safe_load(replay.text()) == {**stored, "version": VERSION}
    (rewritten := tmp_path / "rewritten.yaml").write_text(replay.text())
    assert read_replay(str(rewritten)) == replay


@pytest.mark.parametrize("file", FILES, ids=name_of)
def test_a_file_repeats_its_faults_and_its_failure(file: Path, tmp_path: Path) -> None:
    text = file.read_text()
    files = {"scenario.py": (FOLDER / "scenario.py").read_text(), "replay.yaml": text}
    code, out = run_plain_pytest(tmp_path, files, "scenario.py", "--podwire-replay=replay.yaml")
    assert code == 1, out
    assert "assert [True, True] != [True, True]" in out
    assert "still fails: AssertionError at scenario.py:16" in out
    (duration,) = {*re.findall(r"for: (\w+)", text)}
    schedule = SCHEDULE.replace("DURATION", duration)
    for ends in re.findall(r"cut: (\[.*\])", text):
        schedule = schedule.replace("ENDS", ends, 1)
    # In formats 1 to 3, the cuts end at the instant at which the scenario looks for them.  A nearby
    # run fails, with the same faults at another start.
    assert schedule in re.sub(r"at: [\d.]+ms,", "at: 0s,", out)
    assert "Replay this run:" in out
