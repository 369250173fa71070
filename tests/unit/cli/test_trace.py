"""``podwire trace --svg`` and ``--html`` check their files before they look for a cluster."""

from __future__ import annotations

import pytest

from podwire.cli.main import main


@pytest.fixture(autouse=True)
def _in_an_empty_home(tmp_path, monkeypatch):
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path / "home"))
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("a b --svg missing/x.svg", "--svg: cannot write 'missing/x.svg': No such file"),
        ("a b --svg x.svg --html .", "--html: cannot write '.': Is a directory"),
        ("a b --svg x --html ./x", "--svg and --html need different files"),
        ("a b --svg -", "--svg needs the name of a file"),
        ("a b --html=", "--html needs the name of a file"),
        ("--matrix --svg x.svg", "--matrix cannot be combined with --svg or --html"),
        ("--matrix --html x.html", "--matrix cannot be combined with --svg or --html"),
    ],
)
def test_unusable_files_are_rejected(arguments, message, tmp_path, capsys):
    assert main(["trace", *arguments.split()]) == 2
    assert message in capsys.readouterr().err
    assert list(tmp_path.glob("x*")) == []


def test_a_trace_that_cannot_run_changes_no_file(tmp_path, capsys):
    (tmp_path / "old.svg").write_text("earlier")
    assert main(["trace", "a", "b", "--svg", "old.svg", "--html", "new.html"]) != 0
    assert "no cluster" in capsys.readouterr().err
    assert (tmp_path / "old.svg").read_text() == "earlier"
    assert not (tmp_path / "new.html").exists()
