"""Decides whether a ``chaos()`` block could have injected a given fault."""

from __future__ import annotations

from itertools import product
from typing import TYPE_CHECKING, NamedTuple

from podwire.testing.search.core.generator import PROGRAM_STOPS
from podwire.testing.search.core.steps import SECOND

if TYPE_CHECKING:
    from podwire.testing.search.core.generator import Targets
    from podwire.testing.search.core.steps import Step


class Arguments(NamedTuple):
    """The arguments of a ``chaos()`` block that limit its faults, with their defaults."""

    targets: tuple[str, ...] | None = None
    faults: tuple[str, ...] | None = None
    # In seconds.
    max_duration: float | None = None
    control_plane: bool = False

    @property
    def wants_outages(self) -> bool:
        """Whether the block chooses the length of its faults, or adds the control plane."""
        return self.max_duration is not None or self.control_plane


class Scope(NamedTuple):
    """The faults that one ``chaos()`` block permits in one run."""

    targets: Targets
    # The names that ``faults=`` takes.
    kinds: tuple[str, ...]
    arguments: Arguments = Arguments()
    # True if ``schedule()`` has replaced the block, and no file has recorded its arguments.
    is_guessed: bool = False

    def shortened(self, step: Step) -> Step:
        """Return a drawn fault with a duration of at most ``max_duration``."""
        limit_s = self.arguments.max_duration
        if limit_s is None:
            return step
        return step._replace(for_us=min(step.for_us, round(limit_s * SECOND)))

    def permits(self, step: Step) -> bool:
        """Return whether the block permits the kind of a fault, and its targets."""
        if self._permits_as_named(step):
            return True
        return self._replace(targets=self.targets.by_replica())._permits_as_named(step)

    def _permits_as_named(self, step: Step) -> bool:
        targets, place = self.targets, step.places[0]
        if self.is_guessed:
            # The user has chosen the fault, but the test's clients must keep running.
            stops_node = step.kind.stops and place in targets.peers
            return not stops_node or place in targets.machines
        if step.fault in PROGRAM_STOPS and place == "dns" and "dns" in self.kinds:
            return True
        if form_of(step) not in self.kinds:
            return False
        match step.kind.shape:
            case "process":
                is_program = place in targets.programs and not step.kind.machines_only
                return is_program or place in targets.machines
            case "disruption":
                return (step.fault, place) in targets.disruptions
            case "link":
                return self._permits_link(step)
            case _:
                return step.names.issubset(targets.pods)

    def _permits_link(self, step: Step) -> bool:
        targets = self.targets
        if step.names.issubset(targets.pods):
            return True
        if step.places in targets.uplinks or step.places[::-1] in targets.uplinks:
            return True
        if targets.unlinked.issuperset(product(*(side.split(",") for side in step.places))):
            return False
        # One side is a target, which is separated from other nodes or from everything.
        for side in step.places:
            if side in targets.nodes and (step.names - {side}).issubset(targets.peers):
                return True
        return False


def form_of(step: Step) -> str | None:
    """Return the name that ``faults=`` has for a fault, or None if no block injects it."""
    for draw in step.kind.draws:
        if step.option_names == ([draw.option] if draw.option else []):
            return draw.name
    return None
