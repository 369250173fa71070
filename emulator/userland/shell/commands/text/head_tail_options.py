"""The command line of head and tail."""

from __future__ import annotations

import re

from podwire.emulator.userland.shell.input import parse_size


def parse_count(argv: list[str]) -> tuple[int, list[str], bool]:
    """The count, the files, and whether the count is one of bytes (-c) instead of lines."""
    count, names, octets = 10, [], False
    words = list(argv[1:])
    while words:
        word = words.pop(0)
        if word in ("-n", "-c") and words:
            octets = word == "-c"
            word = words.pop(0)
            number = parse_size(word.lstrip("+-"))
            count = count if number is None else -number if word.startswith("-") else number
        elif re.fullmatch(r"-[nc]?[0-9]{1,18}", word):
            octets = word[1] == "c"
            count = int(word.lstrip("-nc"))
        else:
            names.append(word)
    return count, names, octets
