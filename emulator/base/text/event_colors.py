"""The colors with which a terminal shows that a route, a lease or a session has come or gone."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Mapping

GREEN: Final = "\x1b[32m"
YELLOW: Final = "\x1b[33m"
RED: Final = "\x1b[31m"
RESET: Final = "\x1b[0m"

_ADDED: Final = (
    "route added",
    "lease taken",
    "Subnet added",
    "block claimed",
    "BGP session up",
    "member alive",
    "connected",
)
_CHANGED: Final = ("route changed", "Subnet changed", "path changed", "member suspect")
_REMOVED: Final = (
    "route removed",
    "lease removed",
    "lease expired",
    "Subnet removed",
    "block claim removed",
    "BGP session down",
    "member failed",
    "member left",
    "connection closed",
    "peer gone",
)
_COLORS: Final = {
    **dict.fromkeys(_ADDED, GREEN),
    **dict.fromkeys(_CHANGED, YELLOW),
    **dict.fromkeys(_REMOVED, RED),
}


def allows_color(environ: Mapping[str, str]) -> bool:
    """Return whether the user wants color on a terminal."""
    return not environ.get("NO_COLOR") and environ.get("TERM") != "dumb"


def colored(text: str, message: str) -> str:
    """Return ``text`` in the color of an event's message, which has the form ``kind: what``."""
    color = _COLORS.get(message.partition(": ")[0])
    return f"{color}{text}{RESET}" if color else text
