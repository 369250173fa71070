"""Reports wrap only on a terminal that has a width."""

from __future__ import annotations

import contextlib
import os
import termios

import pytest

from podwire.cli.reports import print_report

LINE = "Result: the server at 10.2.0.1:80 responds"


@pytest.mark.parametrize(("columns", "first_row"), [(25, "Result: the server at"), (0, LINE)])
def test_a_terminal_gets_rows_of_its_width(columns: int, first_row: str) -> None:
    master, slave = os.openpty()
    with os.fdopen(master) as screen, os.fdopen(slave, "w") as terminal:
        termios.tcsetwinsize(terminal, (24, columns))
        with contextlib.redirect_stdout(terminal):
            print_report(LINE)
        assert screen.readline() == f"{first_row}\n"


def test_a_pipe_gets_whole_lines(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "25")
    print_report(LINE)
    assert capsys.readouterr().out == f"{LINE}\n"
