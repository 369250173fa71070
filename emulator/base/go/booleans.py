"""Go's ``strconv.ParseBool``."""

from __future__ import annotations

from typing import Final

TRUE: Final = ("1", "t", "T", "true", "True", "TRUE")
FALSE: Final = ("0", "f", "F", "false", "False", "FALSE")


def parse_bool(text: str) -> bool | None:
    """Return the value of a Go boolean, or None if it is invalid."""
    if text in TRUE:
        return True
    return False if text in FALSE else None
