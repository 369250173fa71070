"""od, hexdump and xxd: bytes as numbers or characters."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.context import Command, ShellContext, whole_number
from podwire.emulator.userland.shell.input import read_input
from podwire.emulator.userland.shell.options import Syntax

if TYPE_CHECKING:
    from collections.abc import Callable

_NAMED: Final = {
    0: "\\0", 7: "\\a", 8: "\\b", 9: "\\t", 10: "\\n", 11: "\\v", 12: "\\f", 13: "\\r",
}  # fmt: skip
# The type that each single letter denotes.
_SHORT: Final = {"b": "o1", "c": "c", "d": "u2", "o": "o2", "s": "d2", "x": "x2", "i": "d4"}
_LINE: Final = 16
_SYNTAXES: Final = {
    "od": Syntax(
        "A|address-radix= t|format= N|read-bytes= j|skip-bytes= v|output-duplicates b c d o s x i",
        missing="a f l S w endian strings traditional width",
    ),
    "hexdump": Syntax("C|canonical v", missing="b c d e f n o s x"),
    "xxd": Syntax("p", missing="a b c E e g i l o r s u", most=1),
}


def _character(data: bytes) -> str:
    byte = data[0]
    if byte in _NAMED:
        return f"{_NAMED[byte]:>4}"
    return f"{chr(byte):>4}" if 32 <= byte < 127 else f" {byte:03o}"


def _column(kind: str) -> tuple[int, Callable[[bytes], str]]:
    """The size and the format of a type such as ``x1`` and ``c``."""
    match = re.fullmatch(r"([acdoux])([1248]?)z?", kind)
    if match is None:
        raise UsageError(f"invalid type string '{kind}'")
    if match[1] in "ac":
        return 1, _character
    size = int(match[2] or 4)
    base = match[1]
    signed = base == "d"
    largest = (1 << 8 * size) - 1
    width = {"x": 2 * size, "o": len(f"{largest:o}")}.get(base, len(str(largest)) + signed)
    form = f"0{width}{base}" if base in "xo" else f"{width}d"

    def show(data: bytes) -> str:
        number = int.from_bytes(data.ljust(size, b"\0"), "little", signed=signed)
        return f" {number:{form}}"

    return size, show


async def od(ctx: ShellContext, argv: list[str]) -> int:
    """Print the bytes in lines of 16."""
    kinds: list[str] = []
    base, limit, skip, shows_all = "o", None, 0, False
    args = _SYNTAXES["od"].parse(argv)
    for letter, value in args.options:
        match letter:
            case "A":
                base = value
            case "t":
                kinds += re.findall(r"[a-z]\d?z?", value) or [value]
            case "N" | "j":
                number = whole_number(value)
                if number is None:
                    raise UsageError(f"invalid number '{value}'")
                limit, skip = (number, skip) if letter == "N" else (limit, number)
            case "v":
                shows_all = True
            case _:
                kinds.append(_SHORT[letter])
    columns = [_column(kind) for kind in kinds or ["o2"]]
    rest, offset, last, is_repeated = b"", 0, b"", False

    def show(line: bytes) -> None:
        nonlocal last, is_repeated
        if line == last and not shows_all:
            if not is_repeated:
                ctx.out("*\n")
            is_repeated = True
            return
        last, is_repeated = line, False
        for index, (size, form) in enumerate(columns):
            head = _address(offset, base) if index == 0 else " " * len(_address(offset, base))
            items = [form(line[at : at + size]) for at in range(0, len(line), size)]
            ctx.out(head + "".join(items) + "\n")

    async for data in read_input(ctx, args.operands, "od"):
        skipped = min(skip, len(data))
        skip -= skipped
        offset += skipped
        rest += data[skipped:] if limit is None else data[skipped:][:limit]
        if limit is not None:
            limit -= min(limit, len(data) - skipped)
        while len(rest) >= _LINE:
            show(rest[:_LINE])
            rest, offset = rest[_LINE:], offset + _LINE
        await ctx.stdout.drain()
        if limit == 0:
            break
    if rest:
        show(rest)
    if base != "n":
        ctx.out(_address(offset + len(rest), base) + "\n")
    return ctx.status


def _address(offset: int, base: str) -> str:
    if base == "n":
        return ""
    return {"d": f"{offset:07d}", "x": f"{offset:06x}"}.get(base, f"{offset:07o}")


async def _hexdump(ctx: ShellContext, argv: list[str]) -> int:
    """``hexdump -C`` and ``xxd``: numbers and text side by side."""
    args = _SYNTAXES[argv[0]].parse(argv)
    names, is_plain = args.operands, "p" in args
    if argv[0] == "hexdump" and "C" not in args:
        return await od(ctx, ["od", "-vAx" if "v" in args else "-Ax", "-tx2", "--", *names])
    data = b"".join([part async for part in read_input(ctx, names, argv[0])])
    for at in range(0, len(data), _LINE):
        line = data[at : at + _LINE]
        text = "".join(chr(byte) if 32 <= byte < 127 else "." for byte in line)
        if is_plain:
            ctx.out(line.hex())
        elif argv[0] == "xxd":
            pairs = " ".join(line[index : index + 2].hex() for index in range(0, len(line), 2))
            ctx.out(f"{at:08x}: {pairs:39}  {text}\n")
        else:
            halves = line[:8].hex(" "), line[8:].hex(" ")
            ctx.out(f"{at:08x}  {halves[0]:23}  {halves[1]:23}  |{text}|\n")
        await ctx.stdout.drain()
    if is_plain:
        ctx.out("\n")
    elif argv[0] == "hexdump" and data:
        ctx.out(f"{len(data):08x}\n")
    return ctx.status


async def _dump(ctx: ShellContext, argv: list[str]) -> int:
    return await (od if argv[0] == "od" else _hexdump)(ctx, argv)


COMMAND: Final = Command(
    _dump, usage="od [-A d|o|x|n] [-t TYPE] [-N COUNT] [-j SKIP] [FILE]...", interruptible=True
)
