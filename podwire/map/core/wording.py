"""Formats rates and joins phrases, for the picture and the panels."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from podwire.emulator.host.control.node_state import Route


def join_present(separator: str, *parts: str) -> str:
    """Join the parts that are not empty."""
    return separator.join(filter(None, parts))


def two_digits(rate: float) -> str:
    """Format a number with at most two significant digits."""
    return f"{float(f'{rate:.2g}'):g}"


def byte_rate(bytes_per_s: float) -> str:
    """Format a measured rate, such as "1.2 kB/s"."""
    for unit in ("B", "kB", "MB"):
        # From 995, two digits would round to 1000.
        if bytes_per_s < 995:
            return f"{two_digits(bytes_per_s)} {unit}/s"
        bytes_per_s /= 1000
    return f"{two_digits(bytes_per_s)} GB/s"


def bit_rate(bits_per_s: float) -> str:
    """Format the configured rate of a link, such as "100 Mbit/s"."""
    for unit in ("bit", "kbit", "Mbit"):
        if bits_per_s < 1000:
            return f"{bits_per_s:g} {unit}/s"
        bits_per_s /= 1000
    return f"{bits_per_s:g} Gbit/s"


def route_destination(route: Route) -> str:
    """Return a route's prefix, with its table unless that is the main one."""
    return route["dst"] + ("" if route["table"] == "main" else f" in table {route['table']}")
