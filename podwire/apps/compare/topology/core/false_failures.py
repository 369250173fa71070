"""Counts how often nodes declare a running, connected node failed, from their logged events."""

from __future__ import annotations

import re
from collections import Counter
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from podwire.emulator.net.graphs.graph import Graph


class FalseFailures:
    """Each node's declaration counts separately, as in the Lifeguard paper."""

    def __init__(self, event: str, graph: Graph) -> None:
        names = "|".join(map(re.escape, graph.numbers))
        # A burst of events is logged as their number and the last one; see ``base/notices.py``.
        self._pattern = re.compile(
            rf"(?:^| ){re.escape(event)}: (?:(?P<count>[0-9]+) more, most recent: )?"
            rf".*?(?<![\w:-])(?P<node>{names})(?![\w-])"
        )
        self._graph = graph
        # By the declaring and the declared node.
        self._named: Counter[tuple[int, int]] = Counter()
        # By the declaring node: events in bursts, whose subject the log omits.
        self._unnamed: Counter[int] = Counter()

    def add(self, node: int, line: str) -> None:
        """Take a line of a node's log."""
        if found := self._pattern.search(line):
            self._named[node, self._graph.numbers[found["node"]]] += 1
            self._unnamed[node] += int(found["count"] or 1) - 1

    def count(self) -> int:
        """Return the number of false declarations; it is exact if the graph is connected.

        Otherwise, each unreachable node that a log does not name accounts for one unnamed event.
        """
        total = 0
        for node, reachable in enumerate(self._graph.distances):
            unreachable = set(range(self._graph.nodes)) - reachable.keys()
            justified = sum(not self._named[node, other] for other in unreachable)
            total += sum(self._named[node, other] for other in reachable)
            total += max(0, self._unnamed[node] - justified)
        return total
