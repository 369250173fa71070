"""Command lines of kubectl."""

from __future__ import annotations

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.userland.shell.commands.kubectl.core.arguments import parse

OPTIONS = {
    "namespace": Option("n"),
    "stdin": Option("i", switch=True),
    "tty": Option("t", switch=True),
    "replicas": Option(),
    "dry-run": Option(alone="client"),
}


def test_options_may_appear_anywhere_before_the_double_dash() -> None:
    args = parse(["pods", "-n", "kube-system", "web", "--replicas=3", "--", "ls", "-n"], OPTIONS)
    assert args.words == ["pods", "web"]
    assert args.text("namespace") == "kube-system"
    assert args.number("replicas", 1) == 3
    assert args.rest == ["ls", "-n"]


@pytest.mark.parametrize(
    "words", [["-it", "-nx"], ["-ti", "-n=x"], ["-itnx"], ["--tty", "-in", "x"]]
)
def test_short_options_may_be_combined(words: list[str]) -> None:
    args = parse(words, OPTIONS)
    assert args.on("tty")
    assert args.text("namespace") == "x"


def test_an_optional_value_has_a_default() -> None:
    assert parse(["--dry-run", "web"], OPTIONS).text("dry-run") == "client"
    assert parse(["--dry-run=server"], OPTIONS).text("dry-run") == "server"


def test_the_command_of_exec_keeps_its_options() -> None:
    args = parse(["-i", "web", "ls", "-l"], OPTIONS, mixed=False)
    assert args.words == ["web", "ls", "-l"]
    args = parse(["web", "--", "ls", "-l"], OPTIONS, mixed=False)
    assert (args.words, args.rest) == (["web"], ["ls", "-l"])
    args = parse(["web", "-i", "-n", "shop", "--", "cat", "-t"], OPTIONS, mixed=False)
    assert (args.words, args.rest) == (["web"], ["cat", "-t"])
    assert args.options == {"stdin": ["true"], "namespace": ["shop"]}


@pytest.mark.parametrize(
    ("words", "error"),
    [
        (["--nothing"], "unknown flag: --nothing"),
        (["-x"], "unknown shorthand flag: 'x' in -x"),
        (["--replicas"], "flag needs an argument: --replicas"),
        (["--tty=maybe"], 'invalid argument "maybe" for "--tty" flag'),
    ],
)
def test_errors_have_the_kubectl_messages(words: list[str], error: str) -> None:
    with pytest.raises(UsageError, match=error):
        parse(words, OPTIONS)


def test_numbers_are_checked() -> None:
    with pytest.raises(UsageError, match='invalid argument "ten" for "--replicas" flag'):
        parse(["--replicas=ten"], OPTIONS).number("replicas", 1)
