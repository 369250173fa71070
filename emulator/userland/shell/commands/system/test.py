"""test and [, for files, strings and numbers; ``!`` negates a test."""

from __future__ import annotations

import posixpath
import re
import stat
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.permissions import EXECUTE, READ, WRITE
from podwire.emulator.userland.shell.context import Command, ShellContext

if TYPE_CHECKING:
    from collections.abc import Sequence


_NO_NUMBER: Final = ": bad number"
_ACCESS: Final = {"-r": READ, "-w": WRITE, "-x": EXECUTE}
_BITS: Final = {"-u": stat.S_ISUID, "-g": stat.S_ISGID, "-k": stat.S_ISVTX}


async def test(ctx: ShellContext, argv: list[str]) -> int:
    """Return 0 if the expression is true, 1 if it is false, 2 if it is invalid."""
    words = list(argv[1:])
    if argv[0] == "[":
        if words[-1:] != ["]"]:
            ctx.complain("missing ]", "[")
            return 2
        words.pop()
    try:
        return int(not evaluate(ctx, words))
    except ValueError as error:
        text = str(error)
        if ctx.style == "busybox":
            ctx.err(f"sh: {text}\n")
        elif text.endswith(_NO_NUMBER):
            ctx.complain(f"Illegal number: {text.removesuffix(_NO_NUMBER)}", argv[0])
        else:
            ctx.complain(text.replace("unknown operand", "unexpected operator"), argv[0])
        return 2


def evaluate(ctx: ShellContext, words: Sequence[str]) -> bool:
    """The value of an expression; an invalid one is a ValueError.

    As in POSIX, the number of words decides what up to four of them mean.
    """
    match list(words):
        case []:
            return False
        case [text]:
            return bool(text)
        case ["!", text]:
            return not text
        case [left, operator, right] if operator in _BINARY:
            return _compare(ctx, left, operator, right)
        case ["!", *rest] if len(words) <= 4:
            return not evaluate(ctx, rest)
        case ["(", text, ")"]:
            return bool(text)
    rest = list(words)
    value = _alternatives(ctx, rest)
    if rest:
        raise ValueError(f"{rest[0]}: unknown operand")
    return value


def _alternatives(ctx: ShellContext, words: list[str]) -> bool:
    """Take an expression with ``-o`` and ``-a`` from the beginning of the words."""
    value = _conjunction(ctx, words)
    while words[:1] == ["-o"]:
        del words[0]
        value = _conjunction(ctx, words) or value
    return value


def _conjunction(ctx: ShellContext, words: list[str]) -> bool:
    value = _primary(ctx, words)
    while words[:1] == ["-a"]:
        del words[0]
        value = _primary(ctx, words) and value
    return value


def _primary(ctx: ShellContext, words: list[str]) -> bool:
    if not words:
        raise ValueError("argument expected")
    first = words.pop(0)
    negated = False
    while first == "!" and words:
        negated = not negated
        first = words.pop(0)
    if first == "(" and not (words and words[0] in _BINARY):
        value = _alternatives(ctx, words)
        if words[:1] != [")"]:
            raise ValueError("closing paren expected")
        del words[0]
    elif len(words) > 1 and words[0] in _BINARY:
        operator, right = words.pop(0), words.pop(0)
        value = _compare(ctx, first, operator, right)
    elif len(first) == 2 and first[0] == "-" and words:
        value = _unary(ctx, first, words.pop(0))
    else:
        value = bool(first)
    return value != negated


def _unary(ctx: ShellContext, operator: str, text: str) -> bool:
    files = ctx.files
    match operator:
        case "-n":
            return bool(text)
        case "-z":
            return not text
        case "-t":
            return ctx.tty and text in ("0", "1", "2")
        case "-d":
            return files.is_dir(ctx.path(text))
        case "-f":
            return files.exists(ctx.path(text)) and not files.is_dir(ctx.path(text))
        case "-s":
            path = ctx.path(text)
            return files.is_dir(path) or (files.exists(path) and files.size(path) > 0)
        case "-e" | "-a":
            return files.exists(ctx.path(text))
        case "-r" | "-w" | "-x":
            try:
                files.check_access(ctx.path(text), _ACCESS[operator])
            except OSError:
                return False
            return True
        case "-u" | "-g" | "-k":
            path = ctx.path(text)
            return files.exists(path) and bool(files.mode_of(path) & _BITS[operator])
        case "-O":
            return files.exists(ctx.path(text)) and files.owner_of(ctx.path(text))[0] == ctx.uid
        case "-G":
            path = ctx.path(text)
            return files.exists(path) and files.owner_of(path)[1] == ctx.groups[0]
        case "-L" | "-h" | "-S" | "-p" | "-b" | "-c":
            return False
        case "-v":
            return text in ctx.env
    raise ValueError(f"{operator}: unknown operand")


_BINARY: Final = frozenset(
    ("=", "==", "!=", "<", ">", "-eq", "-ne", "-lt", "-gt", "-le", "-ge", "-nt", "-ot", "-ef")
)


def _compare(ctx: ShellContext, left: str, operator: str, right: str) -> bool:
    match operator:
        case "=" | "==":
            return left == right
        case "!=":
            return left != right
        case "<":
            return left < right
        case ">":
            return left > right
        case "-nt" | "-ot" | "-ef":
            return _compare_files(ctx, left, operator, right)
    one, two = _number(left), _number(right)
    return {
        "-eq": one == two,
        "-ne": one != two,
        "-lt": one < two,
        "-gt": one > two,
        "-le": one <= two,
        "-ge": one >= two,
    }[operator]


def _compare_files(ctx: ShellContext, left: str, operator: str, right: str) -> bool:
    one, two = ctx.path(left), ctx.path(right)
    if operator == "-ef":
        return ctx.files.exists(one) and posixpath.normpath(one) == posixpath.normpath(two)
    if operator == "-ot":
        one, two = two, one
    if not ctx.files.exists(one):
        return False
    return not ctx.files.exists(two) or ctx.files.mtime(one) > ctx.files.mtime(two)


def _number(text: str) -> int:
    if not re.fullmatch(r"\s*[-+]?[0-9]{1,18}\s*", text):
        raise ValueError(f"{text}: bad number")
    return int(text)


COMMAND: Final = Command(test, usage="test EXPRESSION")
