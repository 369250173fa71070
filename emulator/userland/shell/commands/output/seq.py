"""seq."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.shell.context import Command, ShellContext

if TYPE_CHECKING:
    from collections.abc import Iterator

# Lines written at a time.
_BLOCK: Final = 1000
_NUMBER = re.compile(r"-?(?:\d{1,18}(?:\.(\d{0,9}))?|\.(\d{1,9}))", re.ASCII)


async def seq(ctx: ShellContext, argv: list[str]) -> int:
    """Print a sequence of numbers, one on each line or with another separator."""
    words = list(argv[1:])
    separator, is_padded, form = "\n", False, ""
    while words and re.match(r"-[wsf]", words[0]):
        word = words.pop(0)
        if word == "-w":
            is_padded = True
            continue
        value = word[2:] or (words.pop(0) if words else "")
        if word[1] == "s":
            separator = value.replace("\\n", "\n").replace("\\t", "\t")
        else:
            form = value
    numbers = [_NUMBER.fullmatch(word) for word in words]
    if not 1 <= len(words) <= 3 or None in numbers:
        ctx.err(COMMAND.usage)
        return 1
    # The numbers are counted in the smallest decimal place, so that no sum is rounded.
    places = max(
        len(each[1] or each[2] or "") for each in numbers[: max(len(words) - 1, 1)] if each
    )
    first = step = 10**places
    scaled = [_scaled(word, places) for word in words]
    last = scaled[-1]
    if len(words) > 1:
        first = scaled[0]
    if len(words) > 2:
        step = scaled[1]
    if not step:
        ctx.err("seq: step must not be zero\n")
        return 1
    steps = range(first, last + (1 if step > 0 else -1), step)
    width = max(len(_shown(each, places)) for each in (first, last)) if is_padded else 0

    def lines(part: range) -> Iterator[str]:
        for number in part:
            text = _shown(number, places)
            if form:
                text = _formatted(form, float(text))
            yield text.zfill(width)

    for at in range(0, len(steps), _BLOCK):
        ctx.out((separator if at else "") + separator.join(lines(steps[at : at + _BLOCK])))
        await ctx.stdout.drain()
    if steps:
        ctx.out("\n")
    return 0


def _scaled(word: str, places: int) -> int:
    """A number in units of its decimal place ``places``; further digits are cut off."""
    whole, _, part = word.lstrip("-").partition(".")
    value: int = int(whole or 0) * 10**places + int(part.ljust(places, "0")[:places] or 0)
    return -value if word.startswith("-") else value


def _shown(number: int, places: int) -> str:
    if not places:
        return str(number)
    whole, part = divmod(abs(number), 10**places)
    return f"{'-' if number < 0 else ''}{whole}.{part:0{places}d}"


def _formatted(form: str, number: float) -> str:
    return re.sub(r"%[-+ #0]*\d{0,3}(?:\.\d{1,3})?[efgEFG]", lambda found: found[0] % number, form)


COMMAND: Final = Command(seq, usage="Usage: seq [-w] [-s SEP] [-f FORMAT] [FIRST [INC]] LAST\n")
