"""Reads the dashboard's styles, for pictures that are written to files."""

from __future__ import annotations

from importlib import resources


def stylesheet(*others: str) -> str:
    """Return the color variables, the map's styles, and ``others`` such as ``probe.css``."""
    directory = resources.files("podwire.agents") / "apiserver" / "dashboard" / "app" / "style"
    base, *rest = (
        (directory / name).read_text(encoding="utf-8") for name in ("base.css", "map.css", *others)
    )
    # The variables precede the first rule for the page's elements.
    return "\n".join((base.partition("\n* {")[0], *rest))
