"""One fault of a generated schedule, and its entry for ``Cluster.schedule``."""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.fault_kinds import KINDS

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.emulator.base.fault_kinds import FaultKind

MS: Final = 1_000
SECOND: Final = 1_000_000
_PLAIN: Final = re.compile(r"[a-z][\w./-]*|\d+(\.\d+)?(us|ms|s)")
_YAML_WORDS: Final = ("y", "n", "yes", "no", "on", "off", "true", "false", "null")


class Step(NamedTuple):
    """A fault in the ``block``-th ``chaos()`` block, from 0; an action has no duration."""

    at_us: int
    for_us: int
    fault: str
    places: tuple[str, ...]
    options: tuple[tuple[str, Any], ...] = ()
    block: int = 0

    @property
    def kind(self) -> FaultKind:
        """The fault's row in the table of kinds."""
        return KINDS[self.fault]

    @property
    def ends_us(self) -> int:
        """The planned end."""
        return self.at_us + self.for_us

    @property
    def names(self) -> set[str]:
        """The names on all sides."""
        return {name for place in self.places for name in place.split(",")}

    def entry(self) -> dict[str, Any]:
        """Return the entry of a schedule."""
        fields: dict[str, Any] = {"at": duration_text(self.at_us)}
        if self.for_us:
            fields["for"] = duration_text(self.for_us)
        fields[self.fault] = [*self.places] if self.kind.has_sides else self.places[0]
        return fields | dict(self.options)


def duration_text(microseconds: int) -> str:
    """Return an exact Go duration, such as ``250ms`` or ``1.5s``."""
    unit, size = ("ms", MS) if 0 < microseconds < SECOND else ("s", SECOND)
    return f"{microseconds / size:.6f}".rstrip("0").rstrip(".") + unit


def entry_line(entry: Mapping[str, Any]) -> str:
    """Return an entry as one line of a YAML list."""
    return "- {" + ", ".join(f"{key}: {_yaml(value)}" for key, value in entry.items()) + "}"


def _yaml(value: object) -> str:
    if isinstance(value, list):
        return f"[{', '.join(map(_yaml, value))}]"
    if isinstance(value, str) and _PLAIN.fullmatch(value) and value not in _YAML_WORDS:
        return value
    return json.dumps(value)


def in_order(steps: Iterable[Step]) -> tuple[Step, ...]:
    """Return steps in the order in which they begin."""
    return tuple(sorted(steps, key=lambda step: (step.block, step.at_us, step.ends_us)))
