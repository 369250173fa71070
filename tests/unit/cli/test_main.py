"""What people type before they have read the help."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire.cli.main import main

if TYPE_CHECKING:
    import argparse


def test_the_version_has_a_flag_too(capsys: pytest.CaptureFixture[str]) -> None:
    said = set()
    for word in ("version", "--version", "-V"):
        assert main([word]) == 0
        said.add(capsys.readouterr().out)
    assert len(said) == 1
    assert said.pop().startswith("podwire ")


@pytest.mark.parametrize(
    ("argv", "start"),
    [(["help"], "usage: podwire [-h]"), (["help", "status"], "usage: podwire status ")],
)
def test_help_is_also_a_subcommand(
    argv: list[str], start: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit) as ended:
        main(argv)
    assert ended.value.code == 0
    assert capsys.readouterr().out.startswith(start)


@pytest.mark.parametrize(
    ("argv", "said"),
    [
        (["staus"], "unknown subcommand 'staus'; did you mean 'status'?"),
        (["frobnicate"], "unknown subcommand 'frobnicate'"),
        (
            ["--name", "x", "status"],
            "'--name' must follow the subcommand, as in 'podwire status --name …'",
        ),
    ],
)
def test_an_unknown_subcommand_gets_a_short_message(
    argv: list[str], said: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit) as ended:
        main(argv)
    assert ended.value.code == 2
    assert capsys.readouterr().err == f"podwire: {said} (see 'podwire --help')\n"


@pytest.mark.parametrize("verb", ["join", "exec"])
@pytest.mark.parametrize("words", [("web", "--name", "a"), ("--name", "a", "web")])
def test_options_may_come_before_or_after_the_target(
    verb: str, words: tuple[str, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    found: list[list[str]] = []

    def run(args: argparse.Namespace) -> int:
        found.append(args.argv)
        return 0

    monkeypatch.setattr(f"podwire.cli.{verb}.run", run)
    assert main([verb, *words, "--", "curl", "-s"]) == 0
    assert found == [["curl", "-s"]]


@pytest.mark.parametrize("verb", ["join", "exec"])
def test_a_command_with_options_needs_dashes(verb: str, capsys: pytest.CaptureFixture[str]) -> None:
    for words, has_hint in ((["sh", "-c", "true"], True), (["--bogus", "--", "true"], False)):
        with pytest.raises(SystemExit) as ended:
            main([verb, "web", *words])
        assert ended.value.code == 2
        assert ("put '--' before the command" in capsys.readouterr().err) == has_hint
