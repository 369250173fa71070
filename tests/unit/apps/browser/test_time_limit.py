"""The time limit of ``podwire learn replay``."""

import os
import sys
import time

import pytest

from podwire.apps.browser.time_limit import cpu_time_limit, default_limit_s
from podwire.cli.main import main


def test_the_default_grows_with_the_session_up_to_half_an_hour() -> None:
    assert [default_limit_s(minutes * 60_000) for minutes in (0, 10, 600)] == [120, 720, 1800]


@pytest.mark.parametrize(
    ("action", "limit"), [("replay", "soon"), ("replay", "-1s"), ("verify", "1s")]
)
def test_an_invalid_or_misplaced_limit_is_rejected(
    action: str, limit: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["learn", action, "file", f"--time-limit={limit}"]) == 2
    assert "podwire: --time-limit" in capsys.readouterr().err


def test_code_that_never_yields_is_interrupted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "_exit", sys.exit)
    give_up_at = time.process_time() + 10

    def spin() -> None:
        while time.process_time() < give_up_at:
            pass

    with pytest.raises(SystemExit, match="2"), cpu_time_limit(0.01):
        spin()
    assert time.process_time() < give_up_at
