"""sort."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.context import Command, ShellContext, os_error_text
from podwire.emulator.userland.shell.input import all_lines
from podwire.emulator.userland.shell.options import Syntax

if TYPE_CHECKING:
    from collections.abc import Sequence

_KEY = re.compile(r"(\d{1,9})(?:\.(\d{1,9}))?([bdfghiMnrV]*)")
_NUMBER = re.compile(r"\s*(-?(?:\d+(?:\.\d*)?|\.\d+))([kKMGTP]?)", re.ASCII)
_FIELD = re.compile(r"\s*[^\s]+")
_UNITS: Final = " KMGTP"
_MONTHS: Final = [
    "JAN",
    "FEB",
    "MAR",
    "APR",
    "MAY",
    "JUN",
    "JUL",
    "AUG",
    "SEP",
    "OCT",
    "NOV",
    "DEC",
]
# -S and -T only tune the real tool's use of memory and temporary files.
_SYNTAX: Final = Syntax(
    "b|ignore-leading-blanks c|check|check d|dictionary-order f|ignore-case i|ignore-nonprinting "
    "g|general-numeric-sort h|human-numeric-sort M|month-sort n|numeric-sort "
    "r|reverse s|stable u|unique V|version-sort k|key= t|field-separator= o|output= "
    "S|buffer-size= T|temporary-directory=",
    inert="batch-size= compress-program= parallel=",
    missing="C m R z debug files0-from merge random-sort random-source sort zero-terminated",
    status=2,
)


class _Key(NamedTuple):
    """A part of a line: from a field and character to another; 0 is the line's or field's end."""

    first: int
    first_char: int
    last: int
    last_char: int
    flags: str


def _key(text: str, flags: str) -> _Key:
    begin, comma, end = text.partition(",")
    first, last = _KEY.fullmatch(begin), _KEY.fullmatch(end) if comma else None
    if first is None or (comma and last is None) or int(first[1]) < 1:
        raise UsageError(f"invalid key: '{text}'")
    own = first[3] + (last[3] if last else "")
    ends = (int(last[1]), int(last[2] or 0)) if last else (0, 0)
    return _Key(int(first[1]), int(first[2] or 1), *ends, own or flags)


def _part(line: str, key: _Key, separator: str) -> str:
    """The part of a line that a key names."""
    if separator:
        fields = [each + separator for each in line.split(separator)]
    else:
        fields = _FIELD.findall(line)
    chosen = fields[key.first - 1 : key.last or None]
    if not chosen:
        return ""
    if key.last_char and len(fields) >= key.last:
        chosen[-1] = chosen[-1][: key.last_char]
    elif separator:
        chosen[-1] = chosen[-1].removesuffix(separator)
    if "b" in key.flags:
        chosen[0] = chosen[0].lstrip()
    return "".join(chosen)[key.first_char - 1 :]


def _order(text: str, flags: str) -> Any:
    """What a part is compared by."""
    if "n" in flags or "g" in flags or "h" in flags:
        found = _NUMBER.match(text)
        if found is None:
            return 0.0
        unit = _UNITS.find(found[2].upper()) if "h" in flags and found[2] else 0
        return float(found[1]) * 1024.0**unit
    if "V" in flags:
        return [
            (0, int(each), "") if each.isdigit() else (1, 0, each)
            for each in re.findall(r"[0-9]{1,4000}|[^0-9]+", text)
        ]
    if "M" in flags:
        month = text.strip()[:3].upper()
        return _MONTHS.index(month) if month in _MONTHS else -1
    if "d" in flags:
        text = "".join(char for char in text if char.isalnum() or char.isspace())
    if "i" in flags:
        text = "".join(filter(str.isprintable, text))
    return text.upper() if "f" in flags else text


async def sort(ctx: ShellContext, argv: list[str]) -> int:
    """Print the sorted lines."""
    args = _SYNTAX.parse(argv)
    names, given, target = args.operands, args.values("k"), args.value("o", "")
    flags = "".join(args.flags - set("ktoST"))
    separator = args.value("t", "").replace("\\t", "\t")
    keys = [_key(text, flags) for text in given]
    lines = await all_lines(ctx, names, "sort")

    def orders(line: str) -> list[Any]:
        return [_order(_part(line, key, separator), key.flags) for key in keys] or [
            _order(line, flags)
        ]

    if "c" in flags:
        return _check(ctx, lines, [orders(line) for line in lines], flags)
    if "u" in flags:
        unique: dict[str, str] = {}
        for line in lines:
            unique.setdefault(repr(orders(line)), line)
        lines = list(unique.values())
    elif "s" not in flags and (keys or set(flags) & set("bdfghiMnV")):
        # Lines that are equal by their keys are in the order of their text.
        lines.sort(reverse="r" in flags)
    # Python's sort is stable, so that the first key is sorted by last.
    for index in range(max(len(keys), 1) - 1, -1, -1):
        reverse = "r" in (keys[index].flags if keys else flags)
        lines.sort(key=lambda line, index=index: orders(line)[index], reverse=reverse)  # type: ignore[misc]
    text = "".join(f"{line}\n" for line in lines)
    if target:
        try:
            ctx.files.write(ctx.path(target), text.encode("utf-8", "surrogateescape"))
        except OSError as error:
            ctx.err(f"sort: {target}: {os_error_text(error)}\n")
            return 2
    else:
        ctx.out(text)
    return 2 if ctx.status else 0


def _check(ctx: ShellContext, lines: Sequence[str], orders: Sequence[list[Any]], flags: str) -> int:
    """``-c``: name the first line that is not in order."""
    for index in range(1, len(lines)):
        before, after = orders[index - 1], orders[index]
        if (before < after if "r" in flags else before > after) or (
            "u" in flags and before == after
        ):
            ctx.err(f"sort: -:{index + 1}: disorder: {lines[index]}\n")
            return 1
    return 0


COMMAND: Final = Command(
    sort,
    usage="sort [-bdfghMnrsuV] [-k FIRST[,LAST]] [-t SEPARATOR] [-o FILE] [FILE]...",
    interruptible=True,
)
