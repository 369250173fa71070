"""What podwire demo finally reports about its cluster."""

from __future__ import annotations

import pytest

from podwire.cli.lifecycle.demo import Demo
from podwire.cli.main import main


@pytest.fixture
def commands(monkeypatch: pytest.MonkeyPatch) -> list[tuple[str, ...]]:
    """The podwire commands that it runs; no cluster is started."""
    found: list[tuple[str, ...]] = []
    monkeypatch.setattr(Demo, "podwire", lambda _, *argv, **__: found.append(argv))
    return found


def play(monkeypatch: pytest.MonkeyPatch, *, keep: bool, fails: bool) -> int:
    def steps(self: Demo) -> None:
        self.is_up = True
        self.require(not fails, "no answer")

    monkeypatch.setattr(Demo, "run", steps)
    return main(["demo", "--name", "mine", *(["--keep"] if keep else [])])


KEPT = "cluster 'mine' keeps running until 'podwire down --name mine'."


@pytest.mark.parametrize("fails", [False, True])
def test_a_kept_cluster_stays_up_and_this_is_reported(
    fails: bool,
    commands: list[tuple[str, ...]],
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert play(monkeypatch, keep=True, fails=fails) == fails
    said = capsys.readouterr()
    assert (said.err if fails else said.out).endswith(f"{KEPT}\n")
    assert commands == []


def test_a_cluster_that_is_not_kept_is_taken_down(
    commands: list[tuple[str, ...]],
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert play(monkeypatch, keep=False, fails=False) == 0
    assert capsys.readouterr().out.endswith(", cluster removed.\n")
    assert commands == [("down", "--name", "mine")]
