"""Files that users wrote for released versions, or saved with them, still have their effect."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

import pytest

from podwire.apps.learn import lesson, verification
from podwire.testing.search.replay_file import read_replay
from tests.released.checkout import THIS, Checkout
from tests.released.write import fail_pytest

HERE = Path(__file__).parent
LESSONS = sorted(HERE.glob("lessons/*.yaml"))
DOCUMENTED_LESSON = HERE / "lessons/forwarding.yaml"
REPLAYS = sorted(HERE.glob("scenario-replays/*.yaml"))
# The faults of each replay file, as a report prints them.
SCHEDULE = """\
# chaos() block 1
- {at: 0s, for: DURATION, cut: ENDS}
# chaos() block 2
- {at: 0s, for: DURATION, cut: ENDS}
"""

pytestmark = pytest.mark.e2e


def name_of(path: Path) -> str:
    return str(path.relative_to(HERE))


@pytest.mark.parametrize("file", LESSONS, ids=name_of)
def test_a_lesson_is_read(file: Path) -> None:
    assert lesson.parse(file.read_text(), file.name).checks


def test_the_documented_lesson_can_be_solved(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(verification, "LESSON_MINUTES", 0.25)
    documented = lesson.parse(DOCUMENTED_LESSON.read_text(), DOCUMENTED_LESSON.name)
    reported: list[str] = []
    verification.verify(documented, lambda line, *_: reported.append(line))
    assert "the checks pass after the solution" in reported


@pytest.mark.thorough(repeats="test_the_documented_lesson_can_be_solved")
def test_the_documented_lesson_passes_learn_verify(tmp_path: Path) -> None:
    """The command also waits for ten minutes, and tries the general tricks."""
    Checkout(THIS, tmp_path).podwire("learn", "verify", str(DOCUMENTED_LESSON))


@pytest.mark.parametrize("file", REPLAYS, ids=name_of)
def test_a_replay_file_repeats_its_faults_and_its_failure(file: Path, tmp_path: Path) -> None:
    replay = read_replay(str(file))
    # Version 1 has the seed in a comment.
    (seed,) = map(int, re.findall(r"(?m)^(?:# )?seed: (\d+)$", file.read_text()))
    assert (replay.seed, [step.block for step in replay.steps]) == (seed, [0, 1])
    (migrated := tmp_path / "migrated.yaml").write_text(replay.text())
    assert read_replay(str(migrated)) == replay
    shutil.copy(file.with_name("scenario.py"), tmp_path)
    out = fail_pytest(Checkout(THIS, tmp_path), "scenario.py", f"--podwire-replay={file}")
    assert "assert [True, True] != [True, True]" in out
    # The scenario looks for the cuts at the instant at which they end, and releases before 0.4.0
    # healed them late.  For their files, a nearby run fails, with the same faults at another start.
    assert "still fails: AssertionError at scenario.py:16" in out
    (duration,) = {*re.findall(r"for: (\w+)", file.read_text())}
    schedule = SCHEDULE.replace("DURATION", duration)
    for ends in re.findall(r"cut: (\[.*\])", file.read_text()):
        schedule = schedule.replace("ENDS", ends, 1)
    assert schedule in re.sub(r"at: [\d.]+ms,", "at: 0s,", out)
    assert "Replay this run:" in out
