"""Names of peers: 48 bits, written as a MAC address."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from podwire.agents.weave.core.channel import MeshError
from podwire.emulator.net.addr import format_mac

if TYPE_CHECKING:
    from collections.abc import Mapping

_FULL = re.compile(r"[0-9a-f]{1,2}(:[0-9a-f]{1,2}){5}", re.IGNORECASE)
_SHORT = re.compile(r"(?=.*::)[0-9a-f]{0,2}(::?[0-9a-f]{1,2}){0,4}(::)?", re.IGNORECASE)
# The groups next to "::" that upstream takes at most.
_MAX_SHORT_GROUPS = 4


def format_name(name: int) -> str:
    """Write a name, such as ``ce:31:e0:06:45:1a``."""
    return format_mac(name.to_bytes(6, "big"))


def parse_name(text: str) -> int:
    """Read a name; ``::`` denotes a run of zeros.  Raises MeshError."""
    if _FULL.fullmatch(text):
        groups = text.split(":")
    elif text.count("::") == 1 and _SHORT.fullmatch(text):
        before, after = (half.split(":") if half else [] for half in text.split("::"))
        if not 1 <= len(before) + len(after) <= _MAX_SHORT_GROUPS:
            raise MeshError(f'invalid peer name format: "{text[:80]}"')
        groups = [*before, *["0"] * (6 - len(before) - len(after)), *after]
    else:
        raise MeshError(f'invalid peer name format: "{text[:80]}"')
    return int.from_bytes(bytes(int(group, 16) for group in groups), "big")


def find_name(text: str, nicknames: Mapping[int, str]) -> int | None:
    """The peer with a nickname, or with this name; None if it is neither."""
    for name, nickname in nicknames.items():
        if nickname == text:
            return name
    try:
        return parse_name(text)
    except MeshError:
        return None


def describe(name: int, nickname: str) -> str:
    """Name and nickname, as upstream prints them."""
    return f"{format_name(name)}({nickname})"
