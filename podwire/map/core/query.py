"""Parses the query of the map's stream."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.map.core.snapshot import FULL_SIZE, LAYERS, Size, View

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

MAX_VALUE_LENGTH: Final = 1024
# "probe" and "step" are not part of a view; the server of the stream reads them.
_PARAMETERS: Final = (
    "layers",
    "namespace",
    "selected",
    "opened",
    "size",
    "causes",
    "probe",
    "step",
)


def parse_view(query: Mapping[str, Sequence[str]]) -> View:
    """Return the view that a parsed query asks for; raises ValueError if it is invalid."""
    given = single_values(query, _PARAMETERS)
    return View(
        layers=_parse_layers(given.get("layers")),
        namespace=given.get("namespace", ""),
        selected=given.get("selected", ""),
        opened=given.get("opened", ""),
        size=_parse_size(given.get("size")),
        hides_causes=_hides_causes(given.get("causes", "shown")),
    )


def single_values(query: Mapping[str, Sequence[str]], known: Sequence[str]) -> dict[str, str]:
    """Validate the parameters of a query, and return the one value of each."""
    given = {}
    for name, values in query.items():
        if name not in known:
            raise ValueError(f"unknown parameter {name!r}; use {', '.join(known)}")
        if len(values) != 1:
            raise ValueError(f"the parameter {name} must be given once")
        if len(values[0]) > MAX_VALUE_LENGTH:
            raise ValueError(f"the parameter {name} has more than {MAX_VALUE_LENGTH} characters")
        given[name] = values[0]
    return given


def _hides_causes(text: str) -> bool:
    if text not in ("shown", "hidden"):
        raise ValueError(f"causes: expected shown or hidden, got {text!r}")
    return text == "hidden"


def _parse_size(text: str | None) -> Size:
    """Return the size in a text such as "672x520", but no more than the full one."""
    if text is None:
        return FULL_SIZE
    match = re.fullmatch(r"([0-9]{1,5})x([0-9]{1,5})", text)
    if match is None:
        raise ValueError(f"size: expected WIDTHxHEIGHT in pixels, such as 672x520, got {text!r}")
    return Size(min(int(match[1]), FULL_SIZE.width), min(int(match[2]), FULL_SIZE.height))


def _parse_layers(names: str | None) -> frozenset[str]:
    """Return the layers in a list with commas, or the default ones for None."""
    if names is None:
        return View.layers
    layers = frozenset(names.split(",")) - {""}
    if unknown := layers.difference(LAYERS):
        raise ValueError(f"unknown layer {min(unknown)!r}; use {', '.join(LAYERS)}")
    return layers
