"""xargs."""

from __future__ import annotations

import asyncio
import re
import sys
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.context import Command, ShellContext, whole_number
from podwire.emulator.userland.shell.input import read_input
from podwire.emulator.userland.shell.options import Syntax
from podwire.emulator.userland.shell.run import EXIT_NOT_FOUND, run_command

if TYPE_CHECKING:
    from collections.abc import Iterator

# The limit of the input, which is read before the first command; ARG_MAX of Linux is 2 MiB.
MAX_INPUT_BYTES: Final = 8 * 1024 * 1024
# The limit of the words of one command.
MAX_WORDS: Final = 5000
_WORD = re.compile(r"""(?:[^\s'"\\]|\\.|'[^'\n]*'|"[^"\n]*")+""", re.DOTALL)
_QUOTED = re.compile(r"""\\(.)|'([^'\n]*)'|"([^"\n]*)\"""", re.DOTALL)
_SYNTAX: Final = Syntax(
    "0|null r|no-run-if-empty t|verbose n|max-args= L|max-lines= I= P|max-procs= d|delimiter= "
    "s|max-chars=",
    missing="a E e i l o p x arg-file eof exit interactive open-tty process-slot-var replace "
    "show-limits",
    in_order=True,
)
# The limit of commands that run concurrently with -P.
MAX_PARALLEL: Final = 256


async def xargs(ctx: ShellContext, argv: list[str]) -> int:
    """Run a command with the words of the input as additional arguments."""
    args = _SYNTAX.parse(argv)
    words, flags = args.operands, args.flags
    values = {letter: args.value(letter, "") for letter in "nLId"}
    for letter in "nL":
        args.number(letter, 1, least=1)
    workers = min(args.number("P", 1) or MAX_PARALLEL, MAX_PARALLEL)
    data = bytearray()
    async for part in read_input(ctx, (), "xargs"):
        data += part
        if len(data) > MAX_INPUT_BYTES:
            raise UsageError(f"more than {MAX_INPUT_BYTES} bytes of input")
    text = data.decode("utf-8", "surrogateescape")
    delimiter = "\0" if "0" in flags else values["d"].replace("\\n", "\n")
    command = words or ["echo"]
    room = args.number("s", sys.maxsize, least=1) - _size(command)
    groups = _groups(text, delimiter, values, room)
    results: set[int] = set()

    async def work() -> None:
        while EXIT_NOT_FOUND not in results and (group := next(groups, None)) is not None:
            if values["I"]:
                line = [word.replace(values["I"], group[0]) for word in command]
            elif not group and "r" in flags:
                continue
            else:
                line = [*command, *group]
            if _size(line) > _size(command) + room:
                raise UsageError("argument line too long")
            if "t" in flags:
                ctx.err(" ".join(line) + "\n")
            results.add(await run_command(ctx.redirected(), line))

    await (work() if workers == 1 else asyncio.gather(*(work() for _ in range(workers))))
    return EXIT_NOT_FOUND if EXIT_NOT_FOUND in results else 123 if any(results) else 0


def _groups(text: str, delimiter: str, values: dict[str, str], room: int) -> Iterator[list[str]]:
    """The additional words of each command; without -I and -L, at most ``room`` bytes of them."""
    if values["I"]:
        items = text.split(delimiter or "\n")
        yield from ([item.strip() if not delimiter else item] for item in items if item.strip())
        return
    lines = whole_number(values["L"])
    if lines:
        found = [_words(line, delimiter) for line in text.split("\n") if line.strip()]
        for at in range(0, len(found), lines):
            yield [word for line in found[at : at + lines] for word in line]
        return
    words = _words(text, delimiter)
    size = whole_number(values["n"]) or MAX_WORDS
    group: list[str] = []
    used = 0
    for word in words:
        needed = len(word.encode("utf-8", "surrogateescape")) + 1
        if len(group) == size or (group and used + needed > room):
            yield group
            group, used = [], 0
        group.append(word)
        used += needed
    yield group


def _size(words: list[str]) -> int:
    """Return the bytes of a command line, with a terminator after each word."""
    return len("".join(words).encode("utf-8", "surrogateescape")) + len(words)


def _words(text: str, delimiter: str) -> list[str]:
    if delimiter:
        return text.removesuffix(delimiter).split(delimiter) if text else []
    return [
        _QUOTED.sub(lambda each: each[1] or each[2] or each[3] or "", word)
        for word in _WORD.findall(text)
    ]


COMMAND: Final = Command(
    xargs,
    usage="xargs [-0rt] [-n WORDS] [-L LINES] [-I REPLACED] [COMMAND [ARGUMENT]...]",
    interruptible=True,
)
