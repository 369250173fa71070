"""Names the measurements of links that a graph's file has, but that have no effect.

A reader passes on every attribute of a link that it did not use.  One counts as a measurement if
any of its values is a number, with or without a unit, unless its name is that of an identifier or
of a part of a drawing.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.phrases import listed, without_middle
from podwire.emulator.base.text.printable import printable

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

MAX_SHOWN_NAMES: Final = 12
MAX_NAME_LENGTH: Final = 40
# A longer text is no quantity.
_MAX_VALUE_LENGTH: Final = 60

_NUMBER: Final = r"[-+\N{MINUS SIGN}]?(\d+([.,' ]\d{3})*([.,]\d*)?|[.,]\d+)(e[-+]?\d+)?"
_UNIT: Final = r"([^\W\d_]|[%‰/$€£]){1,16}\.?"
# Such as "0,5", "10ms", "<2.5 Gbit/s", "10-20 ms" and "1m30s", but no date or address.
_QUANTITY: Final = re.compile(
    rf"[<>=≤≥~≈$€£ ]*{_NUMBER} ?({_UNIT})?( ?[-±\N{{EN DASH}}] ?|(?<=[^\W\d_]) ?)?"
    rf"((?<!\d){_NUMBER} ?({_UNIT})?)?",
    re.IGNORECASE,
)
# These patterns apply to the lowercase words of a name.
_IDENTIFIER: Final = re.compile(
    r"(.* )?(id|key|uid|uuid|suid)|(edge|link)? ?(id|index|idx|name|no|nr|number)|row|unnamed 0"
    r"|source|src|from|target|destination|dest|dst|to"
)
_DRAWING: Final = re.compile(
    r"(.* )?colou?r|[rgbxyz]|alpha|opacity|thickness|penwidth|font ?size"
    r"|(label )?graphics|edge anchor|viz|shape type"
)
_OWN_FORMAT: Final = "in a file that begins with 'nodes COUNT'"
# What has an effect instead, by the first pattern that matches a name's words or a value's unit.
_ADVICE: Final = {
    r"loss|drop": f"for loss, write 'link 0 1 loss=5%' {_OWN_FORMAT}",
    r"latenc|delay|\b(lat|rtt|ping|time|[mnuµμ]?s(ec)?)\b(?<!/s)": (
        f"for latency, write 'link 0 1 latency=20ms' {_OWN_FORMAT}"
    ),
    r"bandwidth|speed|capacity|throughput|bps|bit|b/s|\b(bw|rate)\b": (
        "for a rate limit, use 'podwire impair --rate' or impair(rate=)"
    ),
    r"dist|length|\b(km|miles)\b": (
        "for latency by distance, give the nodes of GML or GraphML a Latitude and a Longitude, and "
        "set the latency to 'distance'"
    ),
}
_COST_ADVICE: Final = "for a cost, use an edge list with one column named 'cost' or 'weight'"


def describe_unused(attributes: Iterable[tuple[str, object]]) -> str:
    """Return a warning about the measurements among these names and values, or ""."""
    advice: dict[str, str] = {}
    for name, value in _leaves(attributes):
        if name not in advice and _is_quantity(value):
            advice[name] = _advice(name, value)
    if not advice:
        return ""
    names = [f"'{without_middle(printable(name), MAX_NAME_LENGTH)}'" for name in advice]
    verb = "has" if len(names) == 1 else "have"
    problem = f"the links' {listed(names, MAX_SHOWN_NAMES)} {verb} no effect"
    return "; ".join([problem, *dict.fromkeys(advice.values())])


def _leaves(
    attributes: Iterable[tuple[str, object]], parent: str = ""
) -> Iterator[tuple[str, object]]:
    """Yield the single values that may be measurements; GML has repeated and nested attributes."""
    for name, value in attributes:
        words = _words(name)
        if _IDENTIFIER.fullmatch(words) or _DRAWING.fullmatch(words):
            continue
        for each in value if isinstance(value, list | tuple) else [value]:
            if isinstance(each, Mapping):
                yield from _leaves(each.items(), f"{parent}{name}.")
            else:
                yield f"{parent}{name}", each


def _words(name: str) -> str:
    """Return "link speed raw" for ``LinkSpeedRaw`` and for ``link_speed (raw)``."""
    separated = re.sub(r"(?<=[a-z])(?=[A-Z])", " ", name)
    return " ".join(re.findall(r"(?:[^\W_]|/)+", separated.lower()))


def _is_quantity(value: object) -> bool:
    if isinstance(value, str):
        text = unicodedata.normalize("NFKC", value).strip()
        return len(text) <= _MAX_VALUE_LENGTH and _QUANTITY.fullmatch(text) is not None
    return isinstance(value, int | float) and not isinstance(value, bool)


def _advice(name: str, value: object) -> str:
    unit = re.sub(r"\d", " ", value.lower()) if isinstance(value, str) else ""
    clues = f"{_words(name)} {unit}"
    return next((text for clue, text in _ADVICE.items() if re.search(clue, clues)), _COST_ADVICE)
