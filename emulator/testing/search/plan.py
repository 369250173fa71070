"""What decides the faults of a cluster's ``chaos()`` blocks, and what they recorded."""

from __future__ import annotations

import dataclasses
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.testing.search.core.steps import Step


@dataclasses.dataclass
class ChaosPlan:
    """The pytest plugin replaces a cluster's plan for each run."""

    seed: int | None = None
    # The faults to inject instead of random ones.
    replay: Sequence[Step] | None = None
    # Only in a search: the length of each block without faults.
    lengths_s: Sequence[float] | None = None

    injected: list[Step] = dataclasses.field(default_factory=list[Any])
    measured_s: list[float] = dataclasses.field(default_factory=list[float])
    # Pairs of a target and the node that runs it.
    hosts: set[tuple[str, str]] = dataclasses.field(default_factory=set[tuple[str, str]])
    is_active: bool = False
    # During a block, a node that keeps running, for the pods of new sessions.
    spared_node: str = ""
    # The namespace and name of the pod of each client that the test has open.
    client_pods: list[tuple[str, str]] = dataclasses.field(default_factory=list[tuple[str, str]])
