"""Finds the fields of an object that are not emulated.

Few fields draw a warning, so the table of each kind is first reduced to the paths that lead to
them.  An object is then searched only along these paths.
"""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.kube.fields.entries import Harmless, Implemented, NotEmulated, Structure
from podwire.emulator.kube.fields.table import TABLE

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.kube.fields.entries import Entry, Fields

# More warnings about one object would only repeat themselves, and lengthen the response's headers.
MAX_GAPS: Final = 32
# The values that equal an absent field; 0 equals False.  An empty structure is set, as in
# ``nodes: {}``.
_UNSET: Final[tuple[object, ...]] = (None, False, "", [])


class Gap(NamedTuple):
    """A field of an object that is not emulated."""

    path: str
    value: object
    entry: NotEmulated

    @property
    def text(self) -> str:
        """The warning."""
        subject = self.path
        if self.entry.values and self.value is not True:
            subject += f"={value_text(self.value)}"
        return f"{subject} is not emulated: {self.entry.effect}"


class _Branch(NamedTuple):
    """A field that draws a warning itself, or has such fields ``below`` it."""

    gap: NotEmulated | None
    below: dict[str, _Branch]


def value_text(value: object) -> str:
    """Return a plain value as a manifest has it."""
    return str(value).lower() if isinstance(value, bool) else str(value)


def gap_of(entry: Entry) -> NotEmulated | None:
    """Return the warning that a field itself may draw."""
    if isinstance(entry, NotEmulated):
        return entry
    return entry.gap if isinstance(entry, Implemented | Harmless) else None


def fields_of(entry: Entry) -> Fields:
    """Return the entries below a field; there are none if its own entry covers them."""
    return (entry.fields or {}) if isinstance(entry, Implemented | Structure) else {}


def find_gaps(group: str, kind: str, obj: Mapping[str, Any]) -> list[Gap]:
    """Return the fields of an object that are not emulated; the object may be invalid."""
    if (group, kind) not in TABLE:
        return []
    found: list[Gap] = []
    _search(obj, _branches_of(group, kind), "", found)
    return found[:MAX_GAPS]


@functools.cache
def _branches_of(group: str, kind: str) -> dict[str, _Branch]:
    return _reduce(TABLE[group, kind])


def _reduce(fields: Fields) -> dict[str, _Branch]:
    branches = {}
    for name, entry in fields.items():
        gap, below = gap_of(entry), _reduce(fields_of(entry))
        if gap or below:
            branches[name] = _Branch(gap, below)
    return branches


def _search(holder: object, branches: dict[str, _Branch], prefix: str, found: list[Gap]) -> None:
    """Append the gaps of one structure to ``found``; ``prefix`` is its path."""
    if not isinstance(holder, dict):
        return
    for name, value in holder.items():
        if name not in branches:
            continue
        gap, below = branches[name]
        if gap is not None and _applies(gap, value, holder):
            found.append(Gap(prefix + name, value, gap))
        elif isinstance(value, list):
            for index, item in enumerate(value):
                _search(item, below, f"{prefix}{name}[{index}].", found)
        elif below:
            _search(value, below, f"{prefix}{name}.", found)


def _applies(gap: NotEmulated, value: object, holder: Mapping[str, Any]) -> bool:
    if gap.only_with and not holder.get(gap.only_with):
        return False
    return value in gap.values if gap.values else value not in _UNSET
