"""Follows each flow through the nodes' routing tables, and compares its path with the graph."""

from __future__ import annotations

import itertools
import math
import random
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from tests.generated.routing import limits
from tests.generated.routing.costs import FastestPaths, best_delivery, delivery
from tests.generated.routing.graph import Paths, Use, undirected
from tests.generated.routing.results import LOST_DELIVERY, OUTAGE, ROUTE_CHANGES

if TYPE_CHECKING:
    from collections.abc import Mapping

    from tests.generated.routing.changes import Flow
    from tests.generated.routing.deadlines import Deadlines
    from tests.generated.routing.graph import Link
    from tests.generated.routing.observation import Observed
    from tests.generated.routing.results import Result

# Half of the shortest period of a flap.
JITTER_S = 0.25


class Defect(NamedTuple):
    """What is wrong with the path of a flow."""

    criterion: str
    text: str


@dataclass
class _Watched:
    """A flow between connected nodes, during one step."""

    flow: Flow
    # The hops of a shortest path, over clean links if ``has_clean_path``.
    hops: int
    has_clean_path: bool
    path: list[int] = field(default_factory=list)
    defect: Defect | None = None
    defect_since: float = 0.0
    undelivered_since: float | None = None
    # The relays and links with hidden faults that its packets have met.
    hidden_faults: set[object] = field(default_factory=set)
    has_used_lossy_link: bool = False
    avoids_loss_since: float | None = None
    # The hops of a request and its echo; 0 if they are not delivered.
    travelled: int = 0
    # The links of a request and its echo, and the checks at which all of them were up.
    links: list[Link] = field(default_factory=list)
    uptime: int = 0
    # With varying delays: the sum of the expected delivery at each check.
    delivered: float = 0.0
    longest_outage_s: float = 0.0
    # The successive paths on which it was delivered.
    routes: list[list[int]] = field(default_factory=list)


def _text(path: list[int]) -> str:
    return ">".join(map(str, path))


def _routes_text(watched: _Watched) -> str:
    return ", ".join(map(_text, watched.routes))


class RouteChecks:
    """Checks the flows during one step; call ``check`` periodically."""

    def __init__(
        self,
        network: Observed,
        flows: Mapping[Flow, list[int]],
        deadlines: Deadlines,
        result: Result,
    ) -> None:
        """``flows`` has the path on which each flow was last delivered, or an empty one."""
        self._network = network
        self._graph = network.graph
        self._deadlines = deadlines
        self._result = result
        small, large = Paths(self._graph, Use.PODS), Paths(self._graph, Use.FULL_SIZE_PACKETS)
        clean = Paths(self._graph, Use.PODS_WITHOUT_LOSS)
        self._fastest = FastestPaths(self._graph) if deadlines.uses_latency else None
        self._watched = []
        for flow, path in flows.items():
            usable = large if flow.is_full_size else small
            hops = usable.distances(flow.source).get(flow.target)
            if hops is not None:
                clean_hops = clean.distances(flow.source).get(flow.target)
                watched = _Watched(flow, clean_hops or hops, clean_hops is not None)
                watched.routes = [path] if path else []
                self._watched.append(watched)
        self._defective: list[_Watched] = []
        self._route_changes = -1
        self._stable_at = deadlines.stable()
        self._due: dict[int, tuple[float, float]] = {}
        # Since when all flows are delivered, and since when all use the best paths.
        self.delivered_since = self.correct_since = network.now
        self._was_undelivered = self._was_defective = False
        self._delivery = 1.0
        self._deliveries: list[float] = []
        self._uptime_checks = 0
        self._rng = random.Random(0)

    @property
    def is_correct(self) -> bool:
        """True if no flow has a defect that matters now."""
        graph = self._graph
        return not self._defective or bool(
            graph.uniform_loss or graph.flaps or graph.has_varying_delays
        )

    def last_paths(self) -> dict[Flow, list[int]]:
        """Return the path on which each flow was last delivered, if it has been."""
        return {each.flow: each.routes[-1] for each in self._watched if each.routes}

    def check(self) -> None:
        """Judge the routes as they are now."""
        now, hosts = self._network.now, self._network.hosts.values()
        route_changes = sum(host.route_changes for host in hosts)
        if route_changes != self._route_changes:
            self._route_changes = route_changes
            for watched in self._watched:
                self._examine(watched, now)
            self._defective = [watched for watched in self._watched if watched.defect]
            if self._graph.uniform_loss and self._watched:
                self._delivery = self._relative_delivery()
        if self._graph.uniform_loss:
            if now >= self._deadlines.earlier_changes_until:
                self._deliveries.append(self._delivery)
            return
        if self._graph.flaps:
            if now >= self._deadlines.began_at + limits.FLAP_LEARNING_S:
                self._add_uptimes()
            return
        if self._graph.has_varying_delays:
            if now >= self._stable_at:
                self._add_deliveries()
            return
        is_undelivered = any(each.undelivered_since is not None for each in self._defective)
        if is_undelivered or self._was_undelivered:
            self.delivered_since = now
        if self._defective or self._was_defective:
            self.correct_since = now
        self._was_undelivered, self._was_defective = is_undelivered, bool(self._defective)
        for watched in self._defective:
            self._enforce(watched, now)

    def finish(self) -> None:
        """Record the measurements of a step that was not interrupted."""
        result, deadlines = self._result, self._deadlines
        if not self._watched:
            return
        self._record_worst_flows()
        if self._graph.uniform_loss:
            share = sum(self._deliveries) / len(self._deliveries)
            result.samples["uniform loss: delivery lost to detours, %"].append(100 - 100 * share)
            if share < limits.MIN_UNIFORM_DELIVERY:
                result.fail("uniform-loss", f"{share:.1%} of the shortest paths' delivery")
            return
        if self._graph.flaps:
            self._judge_uptimes()
            return
        if self._graph.has_varying_delays:
            self._judge_deliveries()
            return
        if deadlines.category:
            delivered_s = self.delivered_since - deadlines.began_at
            correct_s = self.correct_since - deadlines.began_at
            result.samples[f"delivery after {deadlines.category}, s"].append(delivered_s)
            result.samples[f"best paths after {deadlines.category}, s"].append(correct_s)
        stretches = [(len(each.path) - 1) / each.hops for each in self._watched if each.travelled]
        if stretches and self._fastest is None:
            result.samples["stretch of a step's worst path"].append(max(stretches))

    def _record_worst_flows(self) -> None:
        samples, deadlines = self._result.samples, self._deadlines
        for watched in self._watched:
            self._end_outage(watched, self._network.now)
            if deadlines.failover(watched.flow) < math.inf and watched.longest_outage_s:
                samples["failover of a busy flow, s"].append(watched.longest_outage_s)
        if deadlines.category:
            samples[OUTAGE].append(max(each.longest_outage_s for each in self._watched))
            samples[ROUTE_CHANGES].append(max(len(each.routes[1:]) for each in self._watched))

    def _add_deliveries(self) -> None:
        """Count what each flow delivers now, and whether its path is as good as is promised."""
        loss = self._graph.loss
        self._uptime_checks += 1
        for watched in self._watched:
            if watched.travelled:
                watched.delivered += delivery(self._graph, watched.links)
                is_lossy = any(loss.get(link, 0) >= limits.AVOIDABLE_LOSS for link in watched.links)
                watched.uptime += not (is_lossy and watched.has_clean_path)

    def _judge_deliveries(self) -> None:
        def share_of_best(watched: _Watched) -> float:
            best = best_delivery(self._graph, watched.flow.source, watched.flow.target)
            return min(1.0, watched.delivered / self._uptime_checks / best)

        if not self._uptime_checks:
            # Another failure has ended the step early.
            return
        worst = min(self._watched, key=share_of_best)
        share = share_of_best(worst)
        self._result.samples[LOST_DELIVERY].append(100 - 100 * share)
        self._log(worst, f"{share:.1%} of the best delivery, on {_routes_text(worst)}")
        worst = min(self._watched, key=lambda each: each.uptime)
        if (good_time := worst.uptime / self._uptime_checks) < limits.MIN_GOOD_TIME:
            text = f"has a good path {good_time:.1%} of the time, on {_routes_text(worst)}"
            self._fail("varying-delays", worst, text)

    def _add_uptimes(self) -> None:
        """Count the flows that deliver about now; exact times could be in step with a flap."""
        at = self._network.now + self._rng.uniform(-JITTER_S, JITTER_S)
        self._uptime_checks += 1
        for watched in self._watched:
            if watched.travelled and not any(
                self._graph.is_cut(link, at) for link in watched.links
            ):
                watched.uptime += 1

    def _judge_uptimes(self) -> None:
        if not self._uptime_checks:
            # Another failure has ended the step early.
            return
        worst = min(self._watched, key=lambda each: each.uptime)
        share = worst.uptime / self._uptime_checks
        self._result.samples["flapping links: the worst flow's loss, %"].append(100 - 100 * share)
        if share < limits.MIN_FLAP_DELIVERY:
            self._fail("flapping-link", worst, f"delivers {share:.1%} of the time")

    def _relative_delivery(self) -> float:
        """Return the expected delivery under uniform loss, relative to the shortest paths."""
        passes = 1 - self._graph.uniform_loss
        actual = sum(passes**each.travelled for each in self._watched if each.travelled)
        best = sum(passes ** (each.hops * (1 + each.flow.is_echoed)) for each in self._watched)
        return actual / best

    def _follow(
        self, source: int, target: int, watched: _Watched
    ) -> tuple[list[int], Defect | None]:
        """Return the nodes that a packet visits, and why it does not arrive."""
        graph, hosts = self._graph, self._network.hosts
        path, node = [source], source
        while node != target:
            if node != source and node in graph.not_forwarding:
                watched.hidden_faults.add(node)
                return path, Defect("undelivered", f"{_text(path)}: {node} does not forward")
            hop = hosts[node].routes.get(target)
            if hop is None:
                return path, Defect("undelivered", f"{_text(path)}: no route to {target}")
            is_loop = hop in path
            path.append(hop)
            if is_loop:
                return path, Defect("loop", f"{_text(path)}, on the way to {target}")
            if hop in graph.dead:
                return path, Defect("undelivered", f"{_text(path)}: {hop} is dead")
            if (node, hop) in graph.cuts:
                return path, Defect("undelivered", f"{_text(path)}: the last link is cut")
            if (node, hop) in graph.tunnel_drops:
                watched.hidden_faults.add(undirected(node, hop))
                return path, Defect("undelivered", f"{_text(path)}: the last tunnel drops")
            if (node, hop) in graph.mtu and watched.flow.is_full_size:
                watched.hidden_faults.add(undirected(node, hop))
                return path, Defect("black-hole", f"{_text(path)}: the last link's MTU is too low")
            node = hop
        return path, None

    def _examine(self, watched: _Watched, now: float) -> None:
        flow = watched.flow
        path, defect = self._follow(flow.source, flow.target, watched)
        back: list[int] = []
        if defect is None and flow.is_echoed:
            back, defect = self._follow(flow.target, flow.source, watched)
        if defect is None:
            self._end_outage(watched, now)
            self._count_route(watched, path)
            watched.travelled = len(path) - 1 + max(0, len(back) - 1)
            watched.links = [*itertools.pairwise(path), *itertools.pairwise(back)]
            defect = self._judge_path(watched, path, back, now)
        else:
            watched.travelled = 0
            if watched.undelivered_since is None:
                watched.undelivered_since = now
        if path != watched.path and watched.path and now > self._stable_at:
            self._result.counts["path changes after the deadline"] += 1
            graph = self._graph
            if self._fastest and not (graph.loss or graph.flaps or graph.has_varying_delays):
                self._fail("unsteady", watched, f"{_text(watched.path)} becomes {_text(path)}")
        if watched.defect is None:
            watched.defect_since = now
        watched.path, watched.defect = path, defect

    def _end_outage(self, watched: _Watched, now: float) -> None:
        if watched.undelivered_since is not None:
            outage_s = now - watched.undelivered_since
            watched.longest_outage_s = max(watched.longest_outage_s, outage_s)
            watched.undelivered_since = None

    def _count_route(self, watched: _Watched, path: list[int]) -> None:
        if [path] != watched.routes[-1:]:
            watched.routes.append(path)
            if (changes := len(watched.routes) - 1) > self._deadlines.route_changes:
                self._fail("route-changes", watched, f"{changes} changes: {_routes_text(watched)}")

    def _judge_path(
        self, watched: _Watched, path: list[int], back: list[int], now: float
    ) -> Defect | None:
        """Judge a path that delivers."""
        graph = self._graph
        if graph.has_varying_delays:
            return None
        if graph.loss and watched.has_clean_path:
            # A one-way flow loses nothing on a link that is lossy in the other direction.
            lossy = next((link for link in watched.links if link in graph.loss), None)
            self._track_flapping(watched, lossy, now)
            if lossy is not None:
                return Defect("lossy-path", f"{_text(path)} uses {_text([*lossy])}")
        # If every path is lossy, a longer one may be the better one.
        if watched.has_clean_path and (defect := self._judge_cost(watched, path)):
            return defect
        if back and back != path[::-1]:
            return Defect("asymmetric", f"{_text(path)}, but back {_text(back)}")
        return None

    def _judge_cost(self, watched: _Watched, path: list[int]) -> Defect | None:
        """Compare a path with the best one by the case's metric."""
        if self._fastest is None:
            if len(path) - 1 > watched.hops:
                return Defect("not-shortest", f"{_text(path)} instead of {watched.hops} hops")
        elif not self._fastest.is_fast_enough(path):
            best = self._fastest.best(path[0], path[-1])
            return Defect("not-fastest", f"{_text(path)} instead of {_text(best)}")
        return None

    def _track_flapping(self, watched: _Watched, lossy: tuple[int, int] | None, now: float) -> None:
        if lossy is None:
            if watched.avoids_loss_since is None:
                watched.avoids_loss_since = now
            return
        if watched.has_used_lossy_link and watched.avoids_loss_since is not None:
            self._result.counts["flaps (returns to a lossy link)"] += 1
            avoided_s = now - watched.avoids_loss_since
            if avoided_s >= limits.AVOIDED_S:
                text = f"returns to {_text([*lossy])} after {avoided_s:.1f} s without loss"
                self._fail("flapping", watched, text)
        watched.has_used_lossy_link, watched.avoids_loss_since = True, None

    def _enforce(self, watched: _Watched, now: float) -> None:
        """Fail if a defect exists after its deadline, unless it is a tolerated transient."""
        assert watched.defect is not None
        faults = len(watched.hidden_faults)
        if faults not in self._due:
            self._due[faults] = self._deadlines.delivery(faults), self._deadlines.best_path(faults)
        delivery_due, path_due = self._due[faults]
        if watched.undelivered_since is None:
            due, since = path_due, watched.defect_since
        else:
            due, since = delivery_due, watched.undelivered_since
            if round(now - self._deadlines.failover(watched.flow), 2) >= 0:
                self._fail("slow-failover", watched, watched.defect.text)
        is_transient = due < since < self._stable_at and now - since <= limits.TRANSIENT_S
        if now >= due and not is_transient:
            self._fail(watched.defect.criterion, watched, watched.defect.text)

    def _log(self, watched: _Watched, text: str) -> None:
        self._result.log.append(f"{self._network.now:8.2f}    flow {watched.flow}: {text}")

    def _fail(self, criterion: str, watched: _Watched, text: str) -> None:
        elapsed_s = self._network.now - self._deadlines.began_at
        self._result.fail(criterion, f"after {elapsed_s:.1f} s, flow {watched.flow}: {text}")
