"""Compares the members' lists of failed nodes with the graph."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING

from tests.generated.routing import baseline, limits
from tests.generated.routing.changes import Kind
from tests.generated.routing.graph import Paths, Use, undirected

if TYPE_CHECKING:
    from tests.generated.routing.changes import Step
    from tests.generated.routing.deadlines import Deadlines
    from tests.generated.routing.graph import Link
    from tests.generated.routing.observation import Observed
    from tests.generated.routing.results import Result

# Lifeguard's timeout is shortest once this many members have suspected a node.
MIN_ACCUSERS = 3
# A step is extended by at most this time, about Lifeguard's longest timeout.
SUSPICION_WATCH_S = 40.0


class MemberChecks:
    """Checks a whole case; call ``begin`` for each step and ``check`` periodically."""

    def __init__(self, network: Observed, deadlines: Deadlines, result: Result) -> None:
        self._network = network
        self._graph = network.graph
        self._deadlines = deadlines
        self._result = result
        # For each connected pair, the time from which neither may list the other as failed.
        self._trusted_from: dict[Link, float] = {}
        # The observers and dead nodes of this step's detection, with the deadline of each.
        self._undetected: dict[Link, float] = {}
        self._detection = ""
        self._has_had_changes = False
        # The link updates so far, while further ones are forbidden.
        self._link_updates: int | None = None

    @property
    def is_waiting(self) -> bool:
        """True while a death is undetected, or a suspicion may still become a false failure."""
        if self._undetected:
            return True
        return self._network.now < self._deadlines.earliest_end + SUSPICION_WATCH_S and any(
            self._is_trusted(observer, node)
            for observer in self._graph.running
            for node in self._network.hosts[observer].suspected
        )

    def begin(self, step: Step) -> None:
        """Update the expectations for a step that was just applied."""
        components = Paths(self._graph, Use.GOSSIP).components()
        started = set(step.nodes(Kind.RESTART, Kind.JOIN))
        trusted_from = self._deadlines.delivery(0)
        previous = self._trusted_from
        self._trusted_from = {
            pair: previous.get(pair, trusted_from) if started.isdisjoint(pair) else trusted_from
            for component in components
            for pair in itertools.combinations(sorted(component), 2)
        }
        victims = step.nodes(Kind.DEATH)
        is_mesh_death = len(victims) == 1 and len(step.changes) == 1 and not self._has_had_changes
        self._has_had_changes |= bool(step.changes)
        self._link_updates = self._network.link_updates if is_mesh_death else None
        self._expect_detection(victims, is_mesh_death, [*map(set, components)])

    def _expect_detection(
        self, victims: list[int], is_mesh_death: bool, components: list[set[int]]
    ) -> None:
        graph, network, is_split = self._graph, self._network, len(components) > 1
        allowed_s = baseline.detection_bound_s(graph.size)
        if is_mesh_death:
            self._detection = "in a full mesh"
        elif is_split or len(graph.running) < MIN_ACCUSERS or graph.loss or graph.latency_s:
            self._detection = "with few accusers, loss or latency"
            allowed_s = limits.IMPAIRED_DETECTION_S
        else:
            self._detection = "on other graphs"
            # In version 0.3.0, two deaths together take up to twice as long.
            allowed_s = len(victims) * allowed_s + self._deadlines.recovery_s
        self._undetected = {}
        for observer, victim in itertools.product(graph.running, victims):
            host = network.hosts[observer]
            if victim in host.known - host.failed:
                start = max(network.now, host.started_at + limits.grace_s(graph.size))
                if {observer} in components:
                    # The victim may be the last member that it probes.
                    start += limits.ISOLATED_PROBE_S * len(host.known - host.failed)
                self._undetected[observer, victim] = start + allowed_s

    def on_failed(self, observer: int, node: int) -> None:
        """Judge that an observer has just declared a node failed."""
        elapsed_s = self._network.now - self._deadlines.began_at
        if self._is_trusted(observer, node):
            self._result.counts["false failures"] += 1
            text = f"after {elapsed_s:.1f} s, {observer} declares {node} failed"
            self._result.fail("false-failure", text)
        if self._undetected.pop((observer, node), None) is not None and not self._undetected:
            self._result.samples[f"detection of a death {self._detection}, s"].append(elapsed_s)
            if self._link_updates is not None:
                ratio = elapsed_s / baseline.median_detection_s(self._graph.size)
                self._result.samples["detection in a full mesh / 0.3.0's median"].append(ratio)

    def _is_trusted(self, observer: int, node: int) -> bool:
        since = self._trusted_from.get(undirected(observer, node))
        return since is not None and self._network.now >= since

    def check(self) -> None:
        """Judge the member lists as they are now."""
        network, result = self._network, self._result
        after = f"after {network.now - self._deadlines.began_at:.1f} s"
        for observer in self._graph.running:
            for node in network.hosts[observer].failed:
                if self._is_trusted(observer, node):
                    result.fail("still-failed", f"{after}, {observer} lists {node} as failed")
        for (observer, victim), deadline in self._undetected.items():
            if network.now > deadline:
                result.fail("slow-detection", f"{after}, {observer} lists {victim} as alive")
        if self._link_updates not in (None, network.link_updates):
            result.fail("link-updates", f"{after}, a death in a full mesh has caused link updates")
