"""What ``podwire up`` shows while it waits."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from podwire.cli.lifecycle.progress import Progress

if TYPE_CHECKING:
    import pytest


def play(nodes: int) -> None:
    """A node is ready each second."""
    now = 0
    progress = Progress(lambda: now)
    for now in range(1, 6):
        progress.step(now, nodes, f"node-{now} (kubelet)")
    progress.finish()
    now = 60
    progress.step(nodes, nodes, "")


def test_a_log_gets_periodic_progress_lines(capsys: pytest.CaptureFixture[str]) -> None:
    play(21)
    assert capsys.readouterr() == (
        "",
        "2/21 nodes ready, waiting for node-2 (kubelet)\n"
        "4/21 nodes ready, waiting for node-4 (kubelet)\n",
    )


def test_few_nodes_write_nothing_into_a_log(capsys: pytest.CaptureFixture[str]) -> None:
    play(20)
    assert capsys.readouterr() == ("", "")


def test_a_terminal_has_one_line_that_is_cleared_in_the_end(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    play(10)
    shown = capsys.readouterr().err
    assert f"{'█' * 10}{'░' * 10} 5/10 nodes ready, waiting for node-5 (kubelet)" in shown
    assert "\n" not in shown
    assert shown.endswith("\r\x1b[K")
