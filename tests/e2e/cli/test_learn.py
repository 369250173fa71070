"""``podwire learn``: one lesson from start to end, on real processes."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.support.harness import Podwire
from tests.support.lessons import example_with

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e


def test_a_lesson_is_failed_then_solved_with_the_printed_commands(home: Path) -> None:
    podwire = Podwire(home, "lesson")
    try:
        assert "podwire exec --name lesson node-0" in podwire.podwire("learn", "overlay").out
        unsolved = podwire.podwire("learn", "check", check=False)
        assert unsolved.code == 1
        assert "FAIL  client gets the page" in unsolved.out
        assert "8472" not in unsolved.out
        podwire.run(["sh", "-ec", podwire.podwire("learn", "solution").out])
        assert "On a real cluster" in podwire.podwire("learn", "check").out
        podwire.podwire("learn", "stop")
        assert not (home / "lesson").exists()
    finally:
        podwire.podwire("down")


def test_a_lesson_whose_setup_fails_leaves_no_cluster(home: Path, tmp_path: Path) -> None:
    path = tmp_path / "mine.yaml"
    path.write_text(example_with(setup=[{"node": "node-0", "run": "exit 3"}]))
    done = Podwire(home, "faulty").podwire("learn", str(path), check=False)
    assert done.code == 1
    assert f"{path}: setup[0]: exit code 3" in done.err
    assert not (home / "faulty").exists()
