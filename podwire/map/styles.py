"""Reads the page's styles, for pictures that are written to files."""

from __future__ import annotations

from importlib import resources


def stylesheet(*others: str) -> str:
    """Return the color variables, the map's styles, and ``others`` such as ``probe.css``."""
    dashboard = resources.files("podwire.agents") / "apiserver" / "dashboard" / "app" / "style"
    base = (dashboard / "base.css").read_text(encoding="utf-8")
    # The variables precede the first rule for the page's elements.
    variables = base.partition("\n* {")[0]
    directory = resources.files("podwire.map") / "app" / "style"
    sheets = [(directory / name).read_text(encoding="utf-8") for name in ("map.css", *others)]
    return "\n".join((variables, *sheets))
