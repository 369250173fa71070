"""Derives from each step how much time the network gets for it."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from tests.generated.routing import limits
from tests.generated.routing.changes import Kind
from tests.generated.routing.graph import both_ways, undirected

if TYPE_CHECKING:
    from tests.generated.routing.changes import Flow, Step
    from tests.generated.routing.graph import Graph, Link

NEW_HIDDEN_FAULTS = {Kind.STOP_FORWARDING, Kind.DROP_TUNNEL, Kind.MTU}
ENDED_HIDDEN_FAULTS = {Kind.RESUME_FORWARDING, Kind.RESTORE_TUNNEL, Kind.RESTORE_MTU}
LOSSES = {Kind.LOSS, Kind.UNIFORM_LOSS, Kind.CORRUPTION}
VARYING_DELAYS = {Kind.JITTER, Kind.RATE, Kind.TRANSFER, Kind.SLOW_NODE}
# After these, nodes that route by latency have round trips to measure.
NEW_ROUND_TRIPS = {Kind.LATENCY, Kind.HEAL, Kind.JOIN, Kind.RESTART}
# How long a correct network is watched: briefly, or long enough to see it flap.
WATCH_S = 5.0
FLAP_WATCH_S = 30.0
UNIFORM_LOSS_S = 60.0
# Long enough to see a flapping link being trusted again by mistake.
FLAPPING_S = 60.0


class Deadlines:
    """The deadlines of the current step, as absolute times."""

    def __init__(self, graph: Graph, *, uses_latency: bool = False) -> None:
        self.uses_latency = uses_latency
        self._graph = graph
        self._step: Step | None = None
        self.began_at = 0.0
        # The time that a change gets, and the end of it.
        self.recovery_s = 0.0
        self._recovered_at = 0.0
        # Until then the network may be recovering from a step that this one has interrupted.
        self.earlier_changes_until = 0.0
        # Until then links may be measured, so paths need not be the best.
        self._measured_at = -math.inf
        # The links that work, when each was last repaired, and those that failed soon after that.
        self._working = set(graph.links())
        self._repaired_at: dict[Link, float] = {}
        self._relapsed: set[Link] = set()
        # The step lasts at least until then, and for ``watch_s`` after the last wrong route.
        self.earliest_end = 0.0
        self.watch_s = WATCH_S
        # The name under which the summary lists this step's recovery time.
        self.category = ""
        # True if the step is one death or one cut in a settled network without other faults.
        self.is_failover = False
        # How often the path of a flow may change.
        self.route_changes = 0

    def begin(self, step: Step, now: float) -> None:
        """Compute the deadlines of a step that was just applied to the graph."""
        graph, kinds, previous = self._graph, step.kinds, self._step
        self._step, self.began_at = step, now
        self.earlier_changes_until = self._recovered_at
        # Packets that are under way still have the latency that this step ends.
        previous_recovery_s = self.recovery_s if kinds & {Kind.LATENCY, Kind.TRANSFER} else 0.0
        self.recovery_s = max(limits.recovery_s(graph), previous_recovery_s)
        self._recovered_at = now + self.recovery_s
        if previous is None:
            self._recovered_at += limits.grace_s(graph.size) if step.changes else 0.0
        elif kinds & ENDED_HIDDEN_FAULTS:
            self._recovered_at = max(self._recovered_at, now + limits.HIDDEN_FAULT_S)
        has_new_costs = self.uses_latency and kinds & NEW_ROUND_TRIPS
        ends_varying_delays = kinds & VARYING_DELAYS and not graph.has_varying_delays
        if (
            has_new_costs
            or ends_varying_delays
            or graph.loss
            or kinds & (LOSSES | ENDED_HIDDEN_FAULTS)
        ):
            self._measured_at = now + limits.measuring_s(graph.size)
        if self._repairs_relapsed_link(now) or Kind.FLAP in kinds:
            self._measured_at = max(self._measured_at, now + limits.FLAP_RETURN_S)

        is_new_loss = Kind.LOSS in kinds and bool(graph.loss)
        may_flap = is_new_loss or kinds & {Kind.LATENCY, *NEW_HIDDEN_FAULTS}
        self.watch_s = FLAP_WATCH_S if may_flap else WATCH_S
        awaits_measuring = is_new_loss or (self.uses_latency and Kind.LATENCY in kinds)
        end = (self._measured_at if awaits_measuring else self._recovered_at) + self.watch_s
        if graph.uniform_loss:
            end = now + UNIFORM_LOSS_S
        elif graph.flaps:
            end = now + FLAPPING_S
        elif graph.has_varying_delays:
            end = self.stable() + FLAP_WATCH_S
        elif previous is None:
            end = max(self._recovered_at, limits.grace_s(graph.size)) + 1.0
        self.earliest_end = max(end, now + step.at_least_s)
        self.category = self._category(step, is_first=previous is None)

        was_settled = previous is not None and previous.interrupted_after_s is None
        if was_settled and self._is_harmless(step):
            self._recovered_at = now
        self.is_failover = was_settled and self._is_single_failure(step)
        earlier_changes = self.route_changes if previous is not None and not was_settled else 0
        self.route_changes = earlier_changes + self._route_changes_for(step)

    def _is_single_failure(self, step: Step) -> bool:
        graph = self._graph
        if len(step.changes) != 1 or self._measured_at > self.began_at or graph.latency_s:
            return False
        if graph.hidden_faults or graph.flaps or graph.uniform_loss or graph.has_varying_delays:
            return False
        [change] = step.changes
        if change.kind is Kind.CUT:
            return len(change.links) == 2 and change.links[0] == change.links[1][::-1]
        return change.kind is Kind.DEATH and len(change.nodes) == 1

    def _route_changes_for(self, step: Step) -> int:
        """Nodes learn of simultaneous changes one by one, and each can move a path."""
        graph = self._graph
        changed = {undirected(*link) for change in step.changes for link in change.links}
        if Kind.UNIFORM_LOSS in step.kinds:
            changed.update(graph.links())
        further = len(changed) + sum(len(change.nodes) for change in step.changes) - 1
        allowed = limits.ROUTE_CHANGES + min(max(further, 0), graph.size)
        if Kind.FLAP in step.kinds:
            allowed += limits.ROUTE_CHANGES * (limits.CHANGES_OF_A_FLAP - 1)
        varying = [
            link
            for link in graph.links()
            if any(way in graph.rates or way in graph.jitter_s for way in both_ways([link]))
            or not graph.pauses_s.keys().isdisjoint(link)
        ]
        allowed += limits.ROUTE_CHANGES_EACH_VARYING_LINK * len(varying)
        if any(loss < limits.AVOIDABLE_LOSS for loss in graph.loss.values()):
            allowed += int((self.earliest_end - self.began_at) / limits.LIGHT_LOSS_CHANGE_S)
        return allowed

    def _repairs_relapsed_link(self, now: float) -> bool:
        """Follow the links, and return whether one works again that has failed repeatedly."""
        before, self._working = self._working, set(self._graph.links())
        for link in before - self._working:
            memory_s = limits.FLAP_RETURN_S if link in self._relapsed else limits.FLAP_MEMORY_S
            if now - self._repaired_at.get(link, -math.inf) < memory_s:
                self._relapsed.add(link)
            else:
                self._relapsed.discard(link)
        repaired = self._working - before
        self._repaired_at.update(dict.fromkeys(repaired, now))
        return bool(repaired & self._relapsed)

    def _is_harmless(self, step: Step) -> bool:
        """Return True for latency that must not change any route, even briefly."""
        graph = self._graph
        return (
            step.kinds == {Kind.LATENCY}
            and not self.uses_latency
            and not graph.hidden_faults
            and not graph.loss
            and all(
                graph.round_trip_s(*link) <= limits.HARMLESS_ROUND_TRIP_S
                for link in graph.latency_s
            )
        )

    def _category(self, step: Step, *, is_first: bool) -> str:
        graph = self._graph
        if is_first:
            return "a start with cuts" if step.changes else ""
        if self.uses_latency:
            return "a change with the metric latency"
        if graph.loss:
            return "a change with lossy links"
        if self._measured_at > self.began_at:
            return "the end of a loss, flap or hidden fault"
        if graph.hidden_faults:
            return "a change with hidden faults"
        return "a change with latency" if graph.latency_s else "a change"

    def delivery(self, hidden_faults: int) -> float:
        """Return when a flow that has met this many hidden faults must deliver."""
        assert self._step is not None
        is_only_hidden = self._step.changes and self._step.kinds <= NEW_HIDDEN_FAULTS
        start = self._recovered_at
        if is_only_hidden:
            start = self.began_at + 2 * self._graph.longest_round_trip_s()
        return max(self._recovered_at, start + hidden_faults * limits.HIDDEN_FAULT_S)

    def failover(self, flow: Flow) -> float:
        """Return the earlier time at which a busy flow must deliver after a single failure."""
        assert self._step is not None
        is_busy = flow.interval_s <= limits.BUSY_INTERVAL_S and flow.is_echoed
        if self.is_failover and is_busy and flow not in self._step.flows:
            return self.began_at + limits.FAILOVER_S
        return math.inf

    def best_path(self, hidden_faults: int) -> float:
        """Return when such a flow must use a shortest clean path in both directions."""
        return max(self.delivery(hidden_faults), self._measured_at)

    def stable(self) -> float:
        """Return when no node has a reason to change a route any more."""
        return self.best_path(self._graph.hidden_faults)
