"""Applies all checks to each step of a case, and decides when the step ends."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from tests.generated.routing.deadlines import Deadlines
from tests.generated.routing.member_checks import MemberChecks
from tests.generated.routing.route_checks import RouteChecks

if TYPE_CHECKING:
    from tests.generated.routing.changes import Flow, Step
    from tests.generated.routing.observation import Observed
    from tests.generated.routing.results import Result

# A step continues for this long after a failure, to show whether the network recovers.
AFTER_FAILURE_S = 15.0


class Referee:
    """For each step, call ``begin``, and then ``check`` periodically until it returns True."""

    routes: RouteChecks
    _step: Step

    def __init__(self, network: Observed, result: Result) -> None:
        self._network = network
        self._result = result
        self.deadlines = Deadlines(network.graph, uses_latency=result.case.metric == "latency")
        self.members = MemberChecks(network, self.deadlines, result)
        self._flows: dict[Flow, list[int]] = {}
        self._link_updates_before = 0
        self._stops_at = math.inf

    def begin(self, step: Step) -> None:
        """Start to judge a step that was just applied."""
        network = self._network
        self.log(f"step {self._result.step}: {step}")
        self._step = step
        if self._flows:
            self._flows |= self.routes.last_paths()
        self._flows |= {flow: [] for flow in step.flows}
        self._link_updates_before = network.link_updates
        self.deadlines.begin(step, network.now)
        self.members.begin(step)
        self.routes = RouteChecks(network, self._flows, self.deadlines, self._result)

    def check(self) -> bool:
        """Judge the present state; return True if the step is over."""
        now, deadlines, routes = self._network.now, self.deadlines, self.routes
        routes.check()
        self.members.check()
        if self._step.interrupted_after_s is not None:
            return round(now - deadlines.began_at, 2) >= self._step.interrupted_after_s
        if self._result.failures:
            self._stops_at = min(self._stops_at, now + AFTER_FAILURE_S)
        end = max(deadlines.earliest_end, routes.correct_since + deadlines.watch_s)
        is_settled = now >= end and routes.is_correct and not self.members.is_waiting
        if is_settled or now >= self._stops_at:
            self._finish()
            return True
        return False

    def _finish(self) -> None:
        network, routes = self._network, self.routes
        routes.finish()
        link_updates = network.link_updates - self._link_updates_before
        if self._step.changes:
            per_node = link_updates / network.graph.size
            self._result.samples["link updates of a step, per node"].append(per_node)
        state = "correct since" if routes.is_correct else "still wrong after"
        seconds = routes.correct_since - self.deadlines.began_at
        self.log(f"  routes {state} {seconds:.1f} s, {link_updates} link updates")

    def log(self, text: str) -> None:
        """Add a line to the result's log."""
        self._result.log.append(f"{self._network.now:8.2f}  {text}")
