"""diff, cmp and comm: how two files differ."""

from __future__ import annotations

import difflib
import re
from typing import TYPE_CHECKING, Final, Self

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.input import all_lines
from podwire.emulator.userland.shell.options import Syntax

if TYPE_CHECKING:
    from collections.abc import Iterator

# The time to compare grows with the square of what differs.
MAX_LINES: Final = 20_000
_SYNTAXES: Final = {
    "diff": Syntax(
        "u|unified U= q|brief s|report-identical-files N|new-file i|ignore-case w|ignore-all-space "
        "b|ignore-space-change Z|ignore-trailing-space",
        inert="a|text d|minimal r|recursive normal no-dereference speed-large-files",
        missing="B C c D E e F I l n p S T t v W X x y color context ed exclude exclude-from "
        "expand-tabs from-file horizon-lines ifdef ignore-blank-lines ignore-file-name-case "
        "ignore-matching-lines ignore-tab-expansion initial-tab label left-column line-format "
        "no-ignore-file-name-case paginate palette rcs show-c-function show-function-line "
        "side-by-side starting-file strip-trailing-cr suppress-blank-empty suppress-common-lines "
        "tabsize to-file unidirectional-new-file width",
        least=2,
        most=2,
        status=2,
    ),
    "cmp": Syntax(
        "s|quiet|silent",
        missing="b i l n v bytes ignore-initial print-bytes verbose",
        least=2,
        most=2,
        status=2,
    ),
    "comm": Syntax(
        "1 2 3",
        inert="nocheck-order",
        missing="z check-order output-delimiter total zero-terminated",
        least=2,
        most=2,
    ),
}


class _Line(str):
    """A line that equals those which differ only in what -b, -i, -w and -Z ignore."""

    __slots__ = ("_key",)
    _key: str

    def __new__(cls, text: str, flags: set[str]) -> Self:
        line = super().__new__(cls, text)
        key = (text.lower() if "i" in flags else text).rstrip(None if flags & {*"bZ"} else "")
        line._key = re.sub(r"\s+", " " * ("w" not in flags), key) if flags & {*"bw"} else key
        return line

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _Line) and self._key == other._key

    def __hash__(self) -> int:
        return hash(self._key)


async def diff(ctx: ShellContext, argv: list[str]) -> int:
    """Compare two files; 0 if they are the same, 1 if not, 2 if one cannot be read."""
    args = _SYNTAXES[argv[0]].parse(argv)
    flags, names = args.flags, args.operands
    context = args.number("U", 3)
    files = []
    for name in names:
        is_absent = "N" in flags and name != "-" and not ctx.files.exists(ctx.path(name))
        files.append([] if is_absent else await all_lines(ctx, [name], argv[0]))
        if ctx.status:
            return 2
    one, other = files
    if argv[0] == "comm":
        _print_common(ctx, one, other, flags)
        return 0
    if flags & {*"biwZ"}:
        one = [_Line(line, flags) for line in one]
        other = [_Line(line, flags) for line in other]
    if one == other:
        if argv[0] == "diff" and "s" in flags:
            ctx.out(f"Files {names[0]} and {names[1]} are identical\n")
        return 0
    if argv[0] == "cmp":
        if "s" not in flags:
            ctx.out(_first_difference(names, one, other))
        return 1
    if "q" in flags:
        ctx.out(f"Files {names[0]} and {names[1]} differ\n")
        return 1
    if max(map(len, files)) > MAX_LINES:
        raise UsageError(f"{argv[0]}: files of more than {MAX_LINES} lines are not compared")
    # busybox has only the unified format.
    if ctx.style == "busybox" or flags & {"u", "U"}:
        lines: Iterator[str] = difflib.unified_diff(
            one, other, names[0], names[1], n=context, lineterm=""
        )
    else:
        lines = _normal(one, other)
    ctx.out("".join(f"{line}\n" for line in lines))
    return 1


def _first_difference(names: list[str], one: list[str], other: list[str]) -> str:
    left, right = ("\n".join([*lines, ""]) for lines in (one, other))
    size = min(len(left), len(right))
    at = next((at for at in range(size) if left[at] != right[at]), None)
    if at is None:
        shorter = names[len(right) < len(left)]
        return f"cmp: EOF on {shorter}\n"
    line = left.count("\n", 0, at) + 1
    return f"{names[0]} {names[1]} differ: char {at + 1}, line {line}\n"


def _normal(one: list[str], other: list[str]) -> Iterator[str]:
    """The format without options: ``1c1``, ``< old``, ``---``, ``> new``."""
    for tag, first, last, begin, end in difflib.SequenceMatcher(
        None, one, other, autojunk=False
    ).get_opcodes():
        if tag == "equal":
            continue
        left = _span(first, last) if last > first else str(first)
        right = _span(begin, end) if end > begin else str(begin)
        yield f"{left}{ {'replace': 'c', 'delete': 'd', 'insert': 'a'}[tag] }{right}"
        yield from (f"< {line}" for line in one[first:last])
        if tag == "replace":
            yield "---"
        yield from (f"> {line}" for line in other[begin:end])


def _span(first: int, last: int) -> str:
    return str(first + 1) if last == first + 1 else f"{first + 1},{last}"


def _print_common(ctx: ShellContext, one: list[str], other: list[str], flags: set[str]) -> None:
    """``comm``: lines only in the first, only in the second, in both, in three columns."""
    left, right = list(one), list(other)
    while left or right:
        if not right or (left and left[0] < right[0]):
            column, line = 1, left.pop(0)
        elif not left or right[0] < left[0]:
            column, line = 2, right.pop(0)
        else:
            column, line = 3, left.pop(0)
            right.pop(0)
        if str(column) not in flags:
            before = [each for each in range(1, column) if str(each) not in flags]
            ctx.out("\t" * len(before) + line + "\n")


COMMAND: Final = Command(diff, usage="diff [-uq] FILE FILE", interruptible=True)
