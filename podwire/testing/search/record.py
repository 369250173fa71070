"""The record of the injected faults, which a ``chaos()`` block receives."""

from __future__ import annotations

import dataclasses
from typing import Any

from podwire.testing.search.core.steps import entry_line


@dataclasses.dataclass
class Chaos:
    """The record of a ``Cluster.chaos`` block.

    ``seed`` is the seed of its faults.  ``schedule`` lists the faults that have begun, as entries
    for ``Cluster.schedule``.  ``str()`` returns the same list as YAML.
    """

    seed: int
    schedule: list[dict[str, Any]] = dataclasses.field(default_factory=list[dict[str, Any]])

    def __str__(self) -> str:
        if not self.schedule:
            return "[]\n"
        return "".join(f"{entry_line(entry)}\n" for entry in self.schedule)
