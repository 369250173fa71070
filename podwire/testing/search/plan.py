"""What decides the faults of a cluster's ``chaos()`` blocks, and what they recorded."""

from __future__ import annotations

import dataclasses
from typing import TYPE_CHECKING, Any

from podwire.testing.search.skipped_teardown import SkippedTeardown

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from contextlib import AbstractAsyncContextManager

    from podwire.testing.search.core.guide import Hits
    from podwire.testing.search.core.reactor import CodeLocation, Guidance
    from podwire.testing.search.core.scope import Scope
    from podwire.testing.search.core.steps import Step

    ScheduleHook = Callable[[str], AbstractAsyncContextManager[Any] | None]


@dataclasses.dataclass
class ChaosPlan:
    """The state that the ``chaos()`` blocks of one run share; the plugin replaces it for each."""

    # What decides the faults.

    seed: int | None = None
    # The faults to inject instead of random ones.
    replay: Sequence[Step] | None = None
    # Without these: the index of the scenario of ``classics`` that each block gets, if it has one.
    classic: int | None = None
    # Only in a search: the length of each block without faults.
    lengths_s: Sequence[float] | None = None
    # The limit of the simulation's random delays; see ``Jitter.set``.
    jitter_us: int | None = None
    # If set, ``seed`` and the delays apply from the first block on, and this seed before it.
    setup_seed: int | None = None
    # With this, faults are added to those of ``replay``.
    guidance: Guidance | None = None
    # What the blocks reached, if that is recorded.
    reached: dict[CodeLocation, Hits] | None = None
    # Whether the faults of ``replay`` begin at their anchors instead of at their times.
    is_aimed: bool = False
    # The faults of ``replay`` with the anchors that they have in this run, if that is recorded.
    anchored: list[Step] | None = None
    # A search may fork here, and change the fields above.
    before_first_block: Callable[[], None] | None = None
    # Receives the path or text that ``schedule()`` gets, and may return a block to use instead.
    on_schedule: ScheduleHook | None = None

    # What the run records.

    teardown: SkippedTeardown = dataclasses.field(default_factory=SkippedTeardown)
    # The faults that have begun, in all blocks.
    injected: list[Step] = dataclasses.field(default_factory=list[Any])
    # Those of them that have taken effect, with the times at which they did.
    effective: list[Step] = dataclasses.field(default_factory=list[Any])
    # The link faults that have ended, each with the user's packets that it matched, if known.
    packets: list[tuple[Step, int | None]] = dataclasses.field(default_factory=list[Any])
    # The length of each block so far; the number of entries is that of the blocks that have begun.
    measured_s: list[float] = dataclasses.field(default_factory=list[float])
    # What each of these blocks permits.
    scopes: list[Scope] = dataclasses.field(default_factory=list[Any])
    # Pairs of a target and the node that runs it.
    hosts: set[tuple[str, str]] = dataclasses.field(default_factory=set[tuple[str, str]])
    # Whether a block is running.
    is_active: bool = False
    # During a block, a node that keeps running, for the pods of new sessions.
    spared_node: str = ""
    # The namespace and name of the pod of each client that the test has open.
    client_pods: list[tuple[str, str]] = dataclasses.field(default_factory=list[tuple[str, str]])

    @property
    def is_search(self) -> bool:
        """Whether the run belongs to a search."""
        return self.lengths_s is not None

    @property
    def is_drawn(self) -> bool:
        """Whether the faults are random or those of a search, rather than a user's."""
        return self.replay is None or self.is_search

    def skips_deletion(self) -> bool:
        """Return whether to leave an object of ``serve`` or ``session`` in the cluster."""
        is_after_block = bool(self.measured_s) and not self.is_active
        return is_after_block and self.teardown.skips()

    def replayed_in(self, block: int) -> list[Step]:
        """Return the faults of ``replay`` that belong to a block."""
        return [step for step in self.replay or () if step.block == block]

    def length_s(self, block: int) -> float | None:
        """Return the length of a block without faults, if it is known."""
        if self.lengths_s is None or block >= len(self.lengths_s):
            return None
        return self.lengths_s[block]
