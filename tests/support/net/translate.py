"""Translates the IPv4 addresses in a test's text, so that one scenario serves both IP versions."""

from __future__ import annotations

import re
from typing import Final

from podwire.emulator.net.addr import address_or_none, format_ip, parse_address

# An IPv4 address becomes the last 32 bits.
_BASE: Final = parse_address("fd00::")
_ADDRESS: Final = re.compile(r"(?<![\w.:])(\d+\.\d+\.\d+\.\d+)(?:/(\d+)(?![\d.])|(:\d+))?")


def _translated(found: re.Match[str]) -> str:
    ip, length, port = address_or_none(found[1]), found[2], found[3]
    if ip is None:
        return found[0]
    text = format_ip(_BASE | ip)
    if length:
        return "::/0" if length == "0" else f"{text}/{int(length) + 96}"
    return f"[{text}]{port}" if port else text


def translate(text: str, version: int) -> str:
    """Return a text with its addresses, prefixes and ``address:port`` in an IP version."""
    return text if version == 4 else _ADDRESS.sub(_translated, text)


def address(text: str, version: int) -> int:
    """Parse an IPv4 address as its counterpart in an IP version."""
    return parse_address(translate(text, version))
