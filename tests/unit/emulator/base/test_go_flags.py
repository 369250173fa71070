"""Command lines in the syntaxes of Go's ``flag`` and of ``pflag``."""

from __future__ import annotations

import pytest

from podwire.emulator.base.go.flags import (
    FlagError,
    flag_value,
    has_switch,
    parse_flags,
    split_flag,
)
from podwire.emulator.base.go.pflags import Operands, Option, Parser, SingleLetterParser

DEFAULTS = {"list": False, "wait": True, "key": "none", "tag": []}
OPTIONS = {
    "namespace": Option("n"),
    "stdin": Option("i", switch=True),
    "tty": Option("t", switch=True),
    "log-level": Option(),
    "old_name": Option(),
    "dry-run": Option("d", alone="client"),
}


def read_pflags(
    line: str, parser: type[Parser] = Parser, *, mixed: bool = True
) -> tuple[str, Operands]:
    """Return the values that a parser sets, in order, as ``name=value`` words, and the operands."""
    calls: list[str] = []
    reader = parser(OPTIONS, lambda name, value: calls.append(f"{name}={value}"))
    operands = reader.parse(line.split(), mixed=mixed)
    return " ".join(calls), operands


@pytest.mark.parametrize(
    ("word", "parts"),
    [
        ("-key", ("key", None)),
        ("--key=", ("key", "")),
        ("--key=a=b", ("key", "a=b")),
        ("key=a", ("", None)),
        ("-", ("", None)),
    ],
)
def test_a_flag_is_split_at_its_first_equals_sign(word: str, parts: tuple[str, str | None]) -> None:
    assert split_flag(word) == parts


@pytest.mark.parametrize(
    ("line", "changed", "arguments"),
    [
        ("", {}, ""),
        ("-key a --key b", {"key": "b"}, ""),
        ("-key= a", {"key": ""}, "a"),
        ("-key -list", {"key": "-list"}, ""),
        ("-tag=x=1 -tag y", {"tag": ["x=1", "y"]}, ""),
        ("-list false", {"list": True}, "false"),
        ("-list=T -wait=0 -key=a", {"list": True, "wait": False, "key": "a"}, ""),
        ("-list a -wait=0", {"list": True}, "a -wait=0"),
        ("- -list", {}, "- -list"),
        ("-- -list --", {}, "-list --"),
    ],
)
def test_go_flags_end_at_the_first_argument(
    line: str, changed: dict[str, object], arguments: str
) -> None:
    flags = parse_flags(line.split(), DEFAULTS)
    assert flags.values == DEFAULTS | changed
    assert flags.arguments == tuple(arguments.split())
    assert DEFAULTS["tag"] == []


def test_go_flags_have_the_types_of_their_defaults() -> None:
    flags = parse_flags(["-list", "-tag=a"], DEFAULTS)
    assert (flags.is_set("list"), flags.text("key"), flags.texts("tag")) == (True, "none", ["a"])


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("--no=1", "flag provided but not defined: -no"),
        ("--key", "flag needs an argument: -key"),
        ("-list=yes", 'invalid boolean value "yes" for -list: parse error'),
        ("-list=", 'invalid boolean value "" for -list: parse error'),
    ],
)
def test_go_flag_errors_name_the_flag_with_one_dash(line: str, message: str) -> None:
    with pytest.raises(FlagError) as error:
        parse_flags(line.split(), DEFAULTS)
    assert str(error.value) == message


@pytest.mark.parametrize(
    ("line", "value"),
    [
        ("run -other 1 --port 80", "80"),
        ("-port=1 --port 2 -port=3 4", "3"),
        ("-port 1 -port", "1"),
        ("-port= 1", ""),
        ("port 1 -ports 2", "default"),
    ],
)
def test_a_search_finds_the_last_value_among_unknown_words(line: str, value: str) -> None:
    assert flag_value(line.split(), "port", "default") == value


@pytest.mark.parametrize(
    ("line", "is_on"),
    [
        ("run --wan false", True),
        ("-wan=false -wan=1 -other=0", True),
        ("-wan -wan=false", False),
        ("-wan=maybe", False),
        ("wan -wans", False),
    ],
)
def test_the_last_use_of_a_switch_decides(line: str, is_on: bool) -> None:
    assert has_switch(line.split(), "wan") is is_on


@pytest.mark.parametrize(
    ("line", "values", "operands"),
    [
        ("a --namespace x b --namespace=y=z", "namespace=x namespace=y=z", "a b"),
        ("--namespace= a", "namespace=", "a"),
        ("--namespace -- a", "namespace=--", "a"),
        ("--tty false --tty=false", "tty=true tty=false", "false"),
        ("--dry-run a -d b -dserver", "dry-run=client dry-run=client dry-run=server", "a b"),
        ("-itn x a", "stdin=true tty=true namespace=x", "a"),
        ("-init -n=x", "stdin=true namespace=it namespace=x", ""),
        ("-it=false -", "stdin=true tty=false", "-"),
    ],
)
def test_pflags_are_set_in_order_and_may_follow_operands(
    line: str, values: str, operands: str
) -> None:
    assert read_pflags(line) == (values, Operands(operands.split(), rest=None))


def test_no_word_after_two_dashes_is_a_pflag() -> None:
    assert read_pflags("a -i -- -t --") == ("stdin=true", Operands(["a"], rest=["-t", "--"]))
    assert read_pflags("a --") == ("", Operands(["a"], rest=[]))


def test_unmixed_pflags_end_at_the_first_operand_unless_two_dashes_follow() -> None:
    assert read_pflags("-i a -t", mixed=False) == ("stdin=true", Operands(["a", "-t"], rest=None))
    assert read_pflags("a -t -- b", mixed=False) == ("tty=true", Operands(["a"], rest=["b"]))
    assert read_pflags("a -n -- b", mixed=False) == ("namespace=--", Operands(["a", "b"], None))


def test_the_variant_of_agnhost_has_one_letter_in_a_word_and_accepts_underscores() -> None:
    values, _ = read_pflags("-it -i -n=x -n y --log_level 2 --old_name 3", SingleLetterParser)
    assert values == "stdin=t stdin=true namespace=x namespace=y log-level=2 old_name=3"


@pytest.mark.parametrize(
    ("parser", "line", "message"),
    [
        (Parser, "--log_level=2", "unknown flag: --log_level"),
        (Parser, "-ixt", "unknown shorthand flag: 'x' in -ixt"),
        (Parser, "--namespace", "flag needs an argument: --namespace"),
        (Parser, "-in", "flag needs an argument: 'n' in -in"),
        (SingleLetterParser, "--no_such=2", "unknown flag: --no_such"),
        (SingleLetterParser, "-xt", "unknown shorthand flag: 'x' in -xt"),
        (SingleLetterParser, "-n", "flag needs an argument: -n"),
    ],
)
def test_pflag_errors_quote_the_users_word(parser: type[Parser], line: str, message: str) -> None:
    with pytest.raises(FlagError) as error:
        read_pflags(line, parser)
    assert str(error.value) == message
