"""One fault of a generated schedule, and its entry for ``Cluster.schedule``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.fault_kinds import KINDS
from podwire.emulator.kube.manifests.writer.inline import Unquoted, inline_yaml

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.emulator.base.fault_kinds import FaultKind

# All times of a schedule are whole microseconds.
MS: Final = 1_000
SECOND: Final = 1_000_000


def normalized(code: str) -> str:
    """Return a line of code without what a formatter may change: the spaces and the quotes."""
    return "".join(code.split()).replace("'", '"')


class Line(NamedTuple):
    """A line of the code under test, without its number and directory, which edits change."""

    # The pod that runs it, or "" for the test.
    pod: str
    file: str
    function: str
    code: str

    @property
    def identity(self) -> tuple[str, ...]:
        """A value that is equal for the same line."""
        return self.pod, self.file, self.function, normalized(self.code)


class Anchor(NamedTuple):
    """The line that ran last before a fault began; see ``anchors``."""

    line: Line
    # How often it had run since the previous fault began, or else since the block did.
    hit: int
    # The time from that hit to the fault.
    offset_us: int


class Step(NamedTuple):
    """One fault of a schedule, such as ``{at: 100ms, for: 2s, cut: ["a,b", c], one_way: true}``."""

    # The time from the start of the block.
    at_us: int
    # 0 for a fault that happens once, such as a reset, or that lasts until the block ends.
    for_us: int
    # The name of its kind.
    fault: str
    # Its target, or its one or two sides.  A side can have several names, joined by commas.
    places: tuple[str, ...]
    # The other keys of its entry, with their values.
    options: tuple[tuple[str, Any], ...] = ()
    # The index of its ``chaos()`` block in the test.
    block: int = 0
    # Only in the faults of a failure that is saved or replayed.
    anchor: Anchor | None = None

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
        names: set[str] = set()
        for place in self.places:
            names.update(place.split(","))
        return names

    @property
    def option_names(self) -> list[str]:
        """The names of the options, without their values."""
        return [name for name, _ in self.options]

    def entry(self) -> dict[str, Any]:
        """Return the step as an entry for ``Cluster.schedule``."""
        fields: dict[str, Any] = {"at": duration_text(self.at_us)}
        if self.for_us:
            fields["for"] = duration_text(self.for_us)
        fields[self.fault] = [*self.places] if self.kind.has_sides else self.places[0]
        return fields | dict(self.options)


def duration_text(microseconds: int) -> str:
    """Return an exact Go duration, such as ``250ms`` or ``1.5s``."""
    if 0 < microseconds < SECOND:
        value, unit = microseconds / MS, "ms"
    else:
        value, unit = microseconds / SECOND, "s"
    return f"{value:.6f}".rstrip("0").rstrip(".") + unit


def entry_line(entry: Mapping[str, Any]) -> str:
    """Return an entry as one line of a YAML list."""
    return f"- {inline_yaml(dict(entry), Unquoted.NAMES_AND_DURATIONS)}"


def in_order(steps: Iterable[Step]) -> tuple[Step, ...]:
    """Return steps in the order in which they begin."""
    return tuple(sorted(steps, key=lambda step: (step.block, step.at_us, step.ends_us)))
