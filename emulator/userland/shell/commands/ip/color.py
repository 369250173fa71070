"""``ip -color`` for links, addresses, routes and neighbours."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from podwire.emulator.userland.program_io import ByteSink

_IP: Final = r"\d+\.\d+\.\d+\.\d+"
# At least "::" or seven colons, which distinguishes it from a MAC address.
_IP6: Final = r"(?:[0-9a-f:]*::[0-9a-f:.]*|(?:[0-9a-f]+:){7}[0-9a-f]+)"
_MAC: Final = r"(?:[0-9a-f]{2}:){5}[0-9a-f]{2}"
_RED, _GREEN, _YELLOW, _BLUE, _MAGENTA, _CYAN = range(31, 37)
# The first group of each pattern gets the color.  As in iproute2, some include the next spaces.
_PARTS: Final = (
    (_CYAN, r"^\d+: (\S+: )"),
    (_CYAN, r"\bdev (\S+ )"),
    (_CYAN, r"^(\S+ +)(?=(?:UP|DOWN|UNKNOWN|LOWERLAYERDOWN) )"),
    (_GREEN, r"(?<= )(UP +)"),
    (_RED, r"(?<= )(DOWN +)"),
    (_YELLOW, rf"(?<=link/ether )({_MAC})"),
    (_YELLOW, rf"(?<=link/loopback )({_MAC})"),
    (_YELLOW, rf"(?<=brd )({_MAC})"),
    (_YELLOW, rf"(?<= )({_MAC} )(?!brd)"),
    *(
        (color, pattern)
        for color, ip in ((_MAGENTA, _IP), (_BLUE, _IP6))
        for pattern in (
            rf"^(?:[a-z]+ )?({ip}(?:/\d+)? )",
            rf"\b(?:via|src|brd) ({ip} )",
            rf"(?<= )({ip})/",
        )
    ),
)


def colored(line: str) -> str:
    """Add the escape sequences to one line of output."""
    found: dict[int, tuple[int, int]] = {}
    for color, pattern in _PARTS:
        for match in re.finditer(pattern, line):
            found.setdefault(match.start(1), (match.end(1), color))
    for start, (end, color) in sorted(found.items(), reverse=True):
        line = f"{line[:start]}\x1b[{color}m{line[start:end]}\x1b[0m{line[end:]}"
    return line


class ColoredOutput:
    """Colors what is written, which must be whole lines."""

    def __init__(self, sink: ByteSink) -> None:
        self._sink = sink

    def write(self, data: bytes) -> None:
        self._sink.write("\n".join(map(colored, data.decode().split("\n"))).encode())

    async def drain(self) -> None:
        await self._sink.drain()
