"""Lessons that users wrote for released versions still have their effect."""

from __future__ import annotations

from pathlib import Path

import pytest

from podwire.apps.learn import lesson, verification
from tests.released.checkout import THIS, Checkout

HERE = Path(__file__).parent
LESSONS = sorted(HERE.glob("lessons/*.yaml"))
DOCUMENTED_LESSON = HERE / "lessons/forwarding.yaml"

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
