"""The command line of head and tail."""

from __future__ import annotations

from podwire.emulator.userland.shell.input import parse_size
from podwire.emulator.userland.shell.options import Arguments, OptionError


def parse_count(args: Arguments) -> tuple[int, bool, bool]:
    """Return the count, whether it is one of bytes (-c), and whether it begins with ``+``."""
    count, octets, has_plus = 10, False, False
    for name, text in args.options:
        if name in ("n", "c"):
            octets, has_plus = name == "c", text.startswith("+")
            number = parse_size(text[1:] if text.startswith(("+", "-")) else text)
            if number is None:
                raise OptionError(f"invalid number of {'bytes' if octets else 'lines'}: ‘{text}’")
            count = -number if text.startswith("-") else number
    return count, octets, has_plus


def has_titles(args: Arguments) -> bool:
    """Return whether each file's name is printed before its lines."""
    return "v" in args or (len(args.operands) > 1 and "q" not in args)
