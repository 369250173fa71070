"""xargs."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.context import Command, ShellContext, whole_number
from podwire.emulator.userland.shell.input import read_input
from podwire.emulator.userland.shell.run import EXIT_NOT_FOUND, run_command

if TYPE_CHECKING:
    from collections.abc import Iterator

# The limit of the input, which is read before the first command; ARG_MAX of Linux is 2 MiB.
MAX_INPUT_BYTES: Final = 8 * 1024 * 1024
# The limit of the words of one command.
MAX_WORDS: Final = 5000
_WORD = re.compile(r"""(?:[^\s'"\\]|\\.|'[^'\n]*'|"[^"\n]*")+""", re.DOTALL)
_QUOTED = re.compile(r"""\\(.)|'([^'\n]*)'|"([^"\n]*)\"""", re.DOTALL)


async def xargs(ctx: ShellContext, argv: list[str]) -> int:
    """Run a command with the words of the input as additional arguments."""
    words = list(argv[1:])
    values = {"n": "", "L": "", "I": "", "P": "", "d": "", "s": ""}
    flags: set[str] = set()
    while words and len(words[0]) > 1 and words[0][0] == "-":
        word = words.pop(0)
        if word == "--":
            break
        letters = {"--no-run-if-empty": "r", "--null": "0"}.get(word, word[1:])
        while letters:
            letter, letters = letters[0], letters[1:]
            if letter in values:
                values[letter] = letters or (words.pop(0) if words else "")
                break
            if letter not in "0rtp":
                raise UsageError(f"invalid option -- '{letter}'")
            flags.add(letter)
    data = bytearray()
    async for part in read_input(ctx, (), "xargs"):
        data += part
        if len(data) > MAX_INPUT_BYTES:
            raise UsageError(f"more than {MAX_INPUT_BYTES} bytes of input")
    text = data.decode("utf-8", "surrogateescape")
    delimiter = "\0" if "0" in flags else values["d"].replace("\\n", "\n")
    command = words or ["echo"]
    status = 0
    for group in _groups(text, delimiter, values):
        if values["I"]:
            line = [word.replace(values["I"], group[0]) for word in command]
        elif not group and "r" in flags:
            continue
        else:
            line = [*command, *group]
        if "t" in flags:
            ctx.err(" ".join(line) + "\n")
        result = await run_command(ctx, line)
        if result == EXIT_NOT_FOUND:
            return result
        if result:
            status = 123
    return status


def _groups(text: str, delimiter: str, values: dict[str, str]) -> Iterator[list[str]]:
    """The additional words of each command."""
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
    for at in range(0, max(len(words), 1), size):
        yield words[at : at + size]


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
