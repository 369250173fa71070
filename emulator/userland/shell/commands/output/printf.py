"""printf, as in bash: the format is repeated until all arguments are used."""

from __future__ import annotations

import re
import shlex
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.escapes import unescape_echo, unescape_printf

if TYPE_CHECKING:
    from collections.abc import Callable

# At most 4 digits, since a larger width could need gigabytes.  C's length modifiers are ignored.
_CONVERSION: Final = re.compile(
    r"%([-+ #0]*)(\*|[0-9]{0,4})(?:\.(\*|[0-9]{0,4}))?[hjlLtz]*([%a-zA-Z])", re.ASCII
)
_INTEGERS: Final = "diouxX"
_FLOATS: Final = "eEfFgG"
_MAX_WIDTH: Final = 9999


class _Printer:
    """One call of printf."""

    def __init__(self, ctx: ShellContext, words: list[str]) -> None:
        self._ctx, self.words = ctx, words
        self.status = 0
        # True after \c, which ends the whole output.
        self.ended = False

    def print(self, template: str) -> str:
        """The text of the format, used once."""
        out, at = "", 0
        for match in _CONVERSION.finditer(template):
            out += unescape_printf(template[at : match.start()])
            at = match.end()
            out += self._convert(match)
            if self.ended:
                return out
        return out + unescape_printf(template[at:])

    def _convert(self, match: re.Match[str]) -> str:
        flags, width, precision, kind = match.groups()
        if kind == "%":
            return "%"
        if width == "*":
            width = str(max(-_MAX_WIDTH, min(_MAX_WIDTH, int(self._integer()))))
        if precision == "*":
            precision = str(max(0, min(_MAX_WIDTH, int(self._integer()))))
        size = width if precision is None else f"{width}.{precision}"
        if kind in _INTEGERS:
            value = int(self._integer())
            if kind in "ouxX":
                value &= (1 << 64) - 1
            if kind == "o" and "#" in flags:  # Python writes 0o17
                return f"%{flags.replace('#', '')}{size}s" % f"0{value:o}"
            return f"%{flags}{size}{kind}" % value
        if kind in _FLOATS:
            return f"%{flags}{size}{kind}" % self._float()
        word = self.words.pop(0) if self.words else ""
        if kind == "b":
            word, self.ended = unescape_echo(word)
        elif kind == "c":
            word = word[:1]
        elif kind == "q":
            word = shlex.quote(word)
        elif kind != "s":
            self._ctx.err(f"printf: `{kind}': invalid format character\n")
            self.status, self.ended = 1, True
            return ""
        return f"%{'-' if '-' in flags else ''}{size}s" % word

    def _integer(self) -> int:
        """The next argument in decimal, octal (017) or hexadecimal (0xf)."""

        def parse(text: str) -> int:
            digits = text.lstrip("+-")
            octal = digits.startswith("0") and digits.isdecimal()
            return int(digits, 8 if octal else 0) * (-1 if text.startswith("-") else 1)

        return self._number(parse)

    def _float(self) -> float:
        return self._number(float)

    def _number[T: (int, float)](self, parse: Callable[[str], T]) -> T:
        word = self.words.pop(0) if self.words else "0"
        if word[:1] in ("'", '"'):  # the number of a character
            return parse(str(ord((word + "\0")[1])))
        try:
            return parse(word)
        except ValueError:
            self._ctx.err(f"printf: {word}: invalid number\n")
            self.status = 1
            return parse("0")


async def printf(ctx: ShellContext, argv: list[str]) -> int:
    """Print the arguments; the format is repeated until all are used."""
    words = argv[2:] if argv[1:2] == ["--"] else argv[1:]
    if not words:
        ctx.err(COMMAND.usage)
        return 2
    printer = _Printer(ctx, words[1:])
    while True:
        used = len(printer.words)
        ctx.out(printer.print(words[0]))
        if printer.ended or not printer.words or len(printer.words) == used:
            return printer.status


COMMAND: Final = Command(printf, usage="printf: usage: printf format [arguments]\n")
