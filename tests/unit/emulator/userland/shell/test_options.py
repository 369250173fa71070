"""The option parser that commands share."""

import pytest

from podwire.emulator.userland.shell.options import OptionError, Syntax

SYNTAX = Syntax("n|lines= q|quiet color=? v", missing="z|zero list", least=1, most=2, status=2)


@pytest.mark.parametrize(
    ("line", "options", "operands"),
    [
        ("-qn3 a", [("q", ""), ("n", "3")], ["a"]),
        ("a --lines -3 - -vv", [("n", "-3"), ("v", ""), ("v", "")], ["a", "-"]),
        ("--lin=3 --color a --color=never", [("n", "3"), ("color", ""), ("color", "never")], ["a"]),
        ("-q -- -v --", [("q", "")], ["-v", "--"]),
    ],
)
def test_parses_like_getopt_long(line, options, operands):
    args = SYNTAX.parse(["tool", *line.split()])
    assert (args.options, args.operands) == (options, operands)


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("-qx a", "invalid option -- 'x'"),
        ("a --other=1", "unrecognized option '--other=1'"),
        ("a --li", "option '--li' is ambiguous"),
        ("a -qz", "-z is not emulated"),
        ("a --zero", "--zero is not emulated"),
        ("a -n", "option requires an argument -- 'n'"),
        ("a --lines", "option '--lines' requires an argument"),
        ("a --quiet=1", "option '--quiet' doesn't allow an argument"),
        ("-q", "missing operand"),
        ("a b c", "extra operand 'c'"),
        ("a -n x -n 1", "invalid number 'x' for -n"),
    ],
)
def test_rejects(line, message):
    with pytest.raises(OptionError) as caught:
        SYNTAX.parse(["tool", *line.split()]).number("n", 10)
    assert (str(caught.value), caught.value.status) == (message, 2)


def test_options_can_end_at_the_first_operand():
    args = Syntax("t", in_order=True).parse(["tool", "-t", "ss", "-t", "--"])
    assert (args.flags, args.operands) == ({"t"}, ["ss", "-t", "--"])
