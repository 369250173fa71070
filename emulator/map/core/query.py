"""Parses the query of the map's stream."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.map.core.snapshot import LAYERS, View

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

MAX_VALUE_LENGTH: Final = 1024
# The server of the stream reads the last two.
_PARAMETERS: Final = ("layers", "namespace", "selected", "opened", "probe", "step")


def parse_view(query: Mapping[str, Sequence[str]]) -> View:
    """Return the view that a parsed query asks for; raises ValueError if it is invalid."""
    for name, values in query.items():
        if name not in _PARAMETERS:
            raise ValueError(f"unknown parameter {name!r}; use {', '.join(_PARAMETERS)}")
        if len(values) != 1:
            raise ValueError(f"the parameter {name} must be given once")
        if len(values[0]) > MAX_VALUE_LENGTH:
            raise ValueError(f"the parameter {name} has more than {MAX_VALUE_LENGTH} characters")
    given = {name: values[0] for name, values in query.items()}
    layers = View.layers
    if "layers" in given:
        layers = frozenset(filter(None, given["layers"].split(",")))
    if unknown := layers.difference(LAYERS):
        raise ValueError(f"unknown layer {min(unknown)!r}; use {', '.join(LAYERS)}")
    return View(
        layers=layers,
        namespace=given.get("namespace", ""),
        selected=given.get("selected", ""),
        opened=given.get("opened", ""),
    )
