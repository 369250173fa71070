"""Generates the case of a seed: a graph, its traffic and a sequence of changes."""

from __future__ import annotations

import itertools
import random
from dataclasses import replace
from typing import TYPE_CHECKING

import networkx as nx

from tests.generated.routing import limits
from tests.generated.routing.changes import Case, Change, Flow, Kind, Step
from tests.generated.routing.families import FAMILIES, cuts_of
from tests.generated.routing.graph import FULL_SIZE, Flap, Graph, Paths, Use, both_ways

if TYPE_CHECKING:
    from collections.abc import Callable

    from tests.generated.routing.graph import Link

# What a case concentrates on, and its share in percent.
THEMES = {
    "links": 17,
    "nodes": 16,
    "loss": 8,
    "uniform-loss": 3,
    "latency": 6,
    "hidden": 8,
    "mixed": 6,
    "one-death": 4,
    "healthy": 2,
    "flapping": 12,
    "rapid": 18,
    "failover": 12,
    "black-holes": 8,
    "load": 6,
    "impaired": 6,
    "narrow": 5,
}
# The largest drawn cluster of the themes that cost the most CPU time.
MAX_DRAWN_NODES = {
    "flapping": 12,
    "rapid": 16,
    "failover": 16,
    "black-holes": 12,
    "load": 8,
    "impaired": 8,
    "narrow": 8,
}
FAMILY_WEIGHTS = dict.fromkeys(FAMILIES, 1) | {"mesh": 2, "random": 4}
# A longer line or ring has paths that exceed a packet's TTL.
MAX_LINE = 60
# All pairs of 30 nodes; larger clusters get a sample.
MAX_FLOWS = 435
# The criteria of these themes compare with version 0.3.0 or count hops.
ONLY_BY_HOPS = ("healthy", "one-death", "uniform-loss", "failover", "narrow")
# The share of the other themes' cases that route by latency.
LATENCY_SHARE = 0.22
LATENCY_SHARES = {"load": 0.75}
# These themes need a second path, so a drawn graph that has none becomes a ring.
NEED_DETOURS = ("failover", "load")
WITHOUT_DETOURS = ("line", "star", "tree")
# In bits per second.
NARROW_RATES = (128_000, 256_000, 500_000)


def case_of(seed: int, nodes: int = 0, family: str = "", theme: str = "", metric: str = "") -> Case:
    """Return the case of a seed; the other arguments replace what the seed would choose."""
    rng = random.Random(f"routing {seed}")
    drawn_nodes = rng.randint(4, 12) if rng.random() < 0.8 else rng.randint(13, 30)
    families = dict(FAMILY_WEIGHTS)
    if nodes > MAX_LINE:
        del families["line"], families["ring"]
    drawn_family, drawn_theme = _weighted(rng, families), _weighted(rng, THEMES)
    theme = theme or drawn_theme
    if theme in NEED_DETOURS and drawn_family in WITHOUT_DETOURS:
        drawn_family = "ring"
    family = family or drawn_family
    nodes = nodes or min(drawn_nodes, MAX_DRAWN_NODES.get(theme, drawn_nodes))
    if theme in ("healthy", "one-death", "narrow"):
        family = "mesh"
    steps = _Generator(rng, nodes, theme).steps(family)
    uses_serf = theme == "healthy" or rng.random() < 0.5
    drawn_metric = "latency" if rng.random() < LATENCY_SHARES.get(theme, LATENCY_SHARE) else "hops"
    metric = "hops" if theme in ONLY_BY_HOPS else metric or drawn_metric
    if metric == "latency":
        steps = (steps[0], _uneven_delays(rng, nodes), *steps[1:])
    return Case(seed, nodes, steps, family, theme, uses_serf, metric, rng.random() < 0.5)


def _uneven_delays(rng: random.Random, nodes: int) -> Step:
    """Return a step that delays the links so unevenly that many have a faster detour."""
    links_by_delay: dict[float, list[Link]] = {}
    for link in itertools.combinations(range(nodes), 2):
        delay_s = rng.choice((0.0, 0.002, 0.005, 0.011, 0.025, 0.06))
        directions = both_ways([link]) if rng.random() < 0.8 else [link]
        links_by_delay.setdefault(delay_s, []).extend(directions)
    changes = (
        Change(Kind.LATENCY, links=tuple(links), value=delay_s)
        for delay_s, links in sorted(links_by_delay.items())
    )
    return Step(tuple(changes))


def _weighted(rng: random.Random, weights: dict[str, int]) -> str:
    return rng.choices(list(weights), list(weights.values()))[0]


class _Generator:
    """Draws steps, and applies them to a graph so that each fits the previous ones."""

    def __init__(self, rng: random.Random, nodes: int, theme: str) -> None:
        self._rng = rng
        self._theme = theme
        self._graph = Graph(nodes)
        self._steps: list[Step] = []
        self._flows: list[Flow] = []
        self._traffic = _weighted(rng, {"all": 9, "few": 8, "one-way": 3})

    def steps(self, family: str) -> tuple[Step, ...]:
        rng, graph = self._rng, self._graph
        if self._theme in ("healthy", "narrow"):
            self._traffic = rng.choice(("all", "few"))
            return (Step(flows=self._first_flows() if rng.random() < 0.6 else ()),)
        shape = self._shape(family)
        if shape and rng.random() < 0.1:
            self._add(*shape, flows=self._first_flows())
        else:
            self._add(flows=self._first_flows())
            if shape:
                self._add(*shape)
        if self._theme == "one-death":
            self._add(Change(Kind.DEATH, (rng.choice(graph.running),)))
        elif self._theme == "uniform-loss":
            self._add(Change(Kind.UNIFORM_LOSS, value=rng.choice((0.05, 0.1, 0.2, 0.2, 0.3))))
            self._add(Change(Kind.UNIFORM_LOSS))
        elif self._theme == "flapping":
            self._draw_flaps()
        elif self._theme == "rapid":
            self._draw_rapid_steps()
        elif self._theme == "failover":
            self._draw_failovers()
        elif self._theme == "load":
            self._draw_impairments(self._transfer_over_narrow_links())
        elif self._theme == "impaired":
            self._draw_impairments(self._mix_of_impairments())
        else:
            self._draw_steps()
        self._steps[-1] = replace(self._steps[-1], interrupted_after_s=None)
        return tuple(self._steps)

    def _draw_steps(self) -> None:
        links = [self._cut, self._cut, self._cut_one_way, self._heal, self._heal]
        links += [self._partition, self._reshape, self._start_flows]
        nodes = [self._kill, self._kill, self._restart, self._restart, self._join]
        hidden = [self._stop_forwarding, self._drop_tunnel]
        specific: list[Callable[[], None]] = {
            "links": links,
            "nodes": nodes,
            "loss": [self._lose],
            "latency": [self._delay],
            "hidden": hidden,
            "black-holes": [self._lower_mtu],
            "mixed": [*nodes, self._lose, self._lose, self._delay, self._delay, *hidden],
        }[self._theme]
        further = {"links": 4, "nodes": 3, "mixed": 4}.get(self._theme, 2)
        if self._graph.size > limits.SMALL_CLUSTER:
            further = 1
        self._rng.choice(specific)()
        for _ in range(self._rng.randint(1, further)):
            pool = self._rng.choice((specific, specific, links, [self._end_impairment]))
            self._rng.choice(pool)()

    def _draw_flaps(self) -> None:
        """Let one or two links flap, each at its own pace, and then make them stable."""
        rng, changes = self._rng, []
        for link in self._some_links(2):
            period_s = 0.5 * 20 ** rng.random()
            if rng.random() < 0.5:
                # Round periods can stay in step with the protocol's timers.
                period_s = rng.choice((0.5, 1.0, 2.0, 10.0))
            flap = Flap(round(period_s, 2), round(period_s * rng.uniform(0.15, 0.85), 2))
            changes.append(Change(Kind.FLAP, links=self._directions([link]), flap=flap))
        self._add(*changes)
        self._add(Change(Kind.FLAP, links=tuple(self._graph.flaps)))

    def _draw_rapid_steps(self) -> None:
        """Draw changes that each arrive before the network has converged after the previous one."""
        rng, first = self._rng, len(self._steps)
        links = [self._cut, self._cut_one_way, self._heal, self._partition, self._reshape]
        for _ in range(rng.randint(3, 7)):
            rng.choice([*links, self._kill, self._restart, self._join])()
        self._steps[first:] = [
            replace(step, at_least_s=0.0, interrupted_after_s=round(rng.uniform(0.1, 2.0), 1))
            for step in self._steps[first:]
        ]

    def _draw_failovers(self) -> None:
        """Start a busy flow, if possible on a cycle, and break its current path repeatedly."""
        rng, graph = self._rng, nx.Graph(self._graph.links())
        blocks = nx.biconnected_components(graph)
        pairs = list(itertools.permutations(sorted(max(blocks, key=len)), 2))
        pair = rng.choice([(a, b) for a, b in pairs if not graph.has_edge(a, b)] or pairs)
        self._steps[-1] = replace(self._steps[-1], interrupted_after_s=None)
        self._steps.append(Step(flows=(Flow(*pair, rng.choice((0.02, limits.BUSY_INTERVAL_S))),)))
        for _ in range(rng.randint(1, 3)):
            kind = rng.choice((Kind.DEATH_ON_PATH, Kind.DEATH_ON_PATH, Kind.CUT_ON_PATH))
            self._steps.append(Step((Change(kind, pair, value=rng.random()),)))

    def _draw_impairments(self, changes: list[Change]) -> None:
        """Apply some impairments together, and then end them."""
        self._add(*changes)
        self._add(*(change._replace(value=0.0) for change in changes))

    def _add(self, *changes: Change, flows: tuple[Flow, ...] = (), at_least_s: float = 0.0) -> None:
        step = Step(changes, flows, at_least_s)
        is_brief = step.kinds <= {Kind.CUT, Kind.HEAL, Kind.DEATH, Kind.RESTART}
        if self._steps and is_brief and not at_least_s and self._rng.random() < 0.15:
            step = replace(step, interrupted_after_s=round(self._rng.uniform(0.2, 4.0), 1))
        for change in changes:
            change.apply(self._graph)
        self._flows += flows
        self._steps.append(step)

    # -- traffic -----------------------------------------------------------------------------------

    def _new_flows(self, pairs: list[Link], count: int) -> tuple[Flow, ...]:
        rng = self._rng
        used = set(both_ways([(flow.source, flow.target) for flow in self._flows]))
        unused = [pair for pair in pairs if pair not in used]
        return tuple(
            Flow(
                *rng.sample(pair, 2),
                interval_s=round(rng.uniform(0.2, 1.0), 2),
                is_echoed=self._traffic != "one-way",
                is_full_size=self._theme == "black-holes" and rng.random() < 0.6,
            )
            for pair in rng.sample(unused, min(count, len(unused)))
        )

    def _first_flows(self) -> tuple[Flow, ...]:
        count = MAX_FLOWS if self._traffic == "all" else self._rng.randint(1, 5)
        return self._new_flows(list(itertools.combinations(self._graph.running, 2)), count)

    def _start_flows(self) -> None:
        pairs = list(itertools.combinations(self._graph.running, 2))
        if flows := self._new_flows(pairs, self._rng.randint(1, 3)):
            self._add(flows=flows)

    def _used_path(self) -> list[int]:
        """Return a shortest path of some flow, so that most faults affect traffic."""
        flow = self._rng.choice(self._flows)
        paths = Paths(self._graph, Use.GOSSIP)
        remaining = paths.distances(flow.target)
        if flow.source not in remaining:
            return []
        path = [flow.source]
        while path[-1] != flow.target:
            neighbors = sorted(n for n, hops in paths.distances(path[-1]).items() if hops == 1)
            path.append(
                self._rng.choice([n for n in neighbors if remaining[n] < remaining[path[-1]]])
            )
        return path

    def _some_links(self, most: int) -> list[Link]:
        """Return up to ``most`` working links in a random direction; the first carries traffic."""
        rng, links = self._rng, both_ways(self._graph.links())
        used = list(itertools.pairwise(self._used_path())) or links
        if not used:
            return []
        return [rng.choice(used), *rng.choices(links, k=rng.randint(0, most - 1))]

    def _some_node(self) -> int:
        """Return a running node, preferably a relay."""
        relays = self._used_path()[1:-1]
        return self._rng.choice(
            relays if relays and self._rng.random() < 0.7 else self._graph.running
        )

    def _directions(self, links: list[Link]) -> tuple[Link, ...]:
        return both_ways(links) if self._rng.random() < 0.65 else tuple(links)

    # -- links -------------------------------------------------------------------------------------

    def _shape(self, family: str) -> list[Change]:
        """Return the changes that turn the graph into one of a family."""
        rng, graph = self._rng, self._graph
        nodes = graph.running
        if rng.random() < 0.7:
            rng.shuffle(nodes)
        cuts = set(cuts_of(family, nodes, rng))
        if rng.random() < 0.2:
            # Some links are cut in only one direction.
            for one, other in sorted(cuts):
                if (other, one) in cuts and rng.random() < 0.3:
                    cuts.remove((one, other))
        changes = (
            Change(Kind.HEAL, links=tuple(sorted(graph.cuts - cuts))),
            Change(Kind.CUT, links=tuple(sorted(cuts - graph.cuts))),
        )
        return [change for change in changes if change.links]

    def _reshape(self) -> None:
        excluded = ("line", "ring") if self._graph.size > MAX_LINE else ()
        if changes := self._shape(self._rng.choice([f for f in FAMILIES if f not in excluded])):
            self._add(*changes)

    def _cut(self) -> None:
        if links := self._some_links(3):
            self._add(Change(Kind.CUT, links=both_ways(links)))

    def _cut_one_way(self) -> None:
        if links := self._some_links(4):
            self._add(Change(Kind.CUT, links=tuple(links)))

    def _heal(self) -> None:
        cuts = sorted(self._graph.cuts)
        if not cuts:
            self._cut()
            return
        if self._rng.random() < 0.7:
            cuts = self._rng.choices(cuts, k=self._rng.randint(1, 4))
        self._add(Change(Kind.HEAL, links=both_ways(cuts)))

    def _partition(self) -> None:
        """Split the nodes in two groups, and merge them by one link or by all previous ones."""
        rng, graph = self._rng, self._graph
        side = set(rng.sample(graph.running, rng.randint(1, len(graph.running) // 2)))
        across = [(one, other) for one in sorted(side) for other in range(graph.size)]
        across = [link for link in across if link[1] not in side]
        cut = tuple(link for link in both_ways(across) if link not in graph.cuts)
        self._add(Change(Kind.CUT, links=cut), at_least_s=rng.choice((0.0, 0.0, 30.0, 75.0)))
        healed = cut if rng.random() < 0.6 else both_ways([rng.choice(across)])
        self._add(Change(Kind.HEAL, links=healed))

    # -- nodes -------------------------------------------------------------------------------------

    def _kill(self) -> None:
        victims = {self._some_node() for _ in range(self._rng.choice((1, 1, 2)))}
        if len(self._graph.running) - len(victims) >= 2:
            self._add(Change(Kind.DEATH, tuple(sorted(victims))))

    def _restart(self) -> None:
        dead = sorted(self._graph.dead)
        self._add(Change(Kind.RESTART, (self._rng.choice(dead) if dead else self._some_node(),)))

    def _join(self) -> None:
        rng, graph = self._rng, self._graph
        new, running = graph.size, graph.running
        count = rng.choice((1, 1, rng.randint(1, len(running)), len(running)))
        neighbors = rng.sample(running, count)
        cuts = both_ways([(node, new) for node in running if node not in neighbors])
        pairs = [(node, new) for node in running]
        flows = self._new_flows(pairs, len(pairs) if self._traffic == "all" else 2)
        changes = [Change(Kind.JOIN, (new,)), *([Change(Kind.CUT, links=cuts)] if cuts else [])]
        self._add(*changes, flows=flows)

    # -- impairments -------------------------------------------------------------------------------

    def _lose(self) -> None:
        if links := self._some_links(2):
            loss = self._rng.choice((0.2, 0.2, 0.3, 0.4, 0.5, 0.65, 0.8))
            self._add(Change(Kind.LOSS, links=self._directions(links), value=loss))

    def _delay(self) -> None:
        rng = self._rng
        if rng.random() < 0.2:
            links = tuple(itertools.permutations(range(self._graph.size), 2))
            self._add(Change(Kind.LATENCY, links=links, value=rng.choice((0.01, 0.05, 0.15))))
        elif some := self._some_links(2):
            seconds = rng.choice((0.05, 0.1, 0.2, 0.29, 0.5, 1.0, 2.0))
            self._add(Change(Kind.LATENCY, links=self._directions(some), value=seconds))

    def _stop_forwarding(self) -> None:
        if len(self._used_path()) == 2:
            # Few nodes relay so far.
            self._cut()
        self._add(Change(Kind.STOP_FORWARDING, (self._some_node(),)))

    def _drop_tunnel(self) -> None:
        if links := self._some_links(2):
            self._add(Change(Kind.DROP_TUNNEL, links=self._directions(links)))

    def _lower_mtu(self) -> None:
        if links := self._some_links(2):
            mtu = self._rng.choice((1280, 1400, FULL_SIZE - 1))
            self._add(Change(Kind.MTU, links=self._directions(links), value=mtu))

    def _transfer_over_narrow_links(self) -> list[Change]:
        """Return a transfer beside a flow, and a rate for its sender's links or for all."""
        rng, flow = self._rng, self._rng.choice(self._flows)
        links = self._graph.links()
        if rng.random() < 0.6:
            links = [link for link in links if flow.source in link]
        rate = rng.choice(NARROW_RATES)
        window = round(rng.uniform(0.2, 1.0) * limits.QUEUE_S * rate / (8 * FULL_SIZE))
        return [
            Change(Kind.RATE, links=both_ways(links), value=rate),
            Change(Kind.TRANSFER, links=((flow.source, flow.target),), value=window),
        ]

    def _mix_of_impairments(self) -> list[Change]:
        """Return some of one-way loss, corruption, jitter, narrow links and a slow node."""
        rng = self._rng

        def on_some_links(kind: Kind, *values: float) -> Change:
            return Change(
                kind, links=self._directions(self._some_links(2)), value=rng.choice(values)
            )

        losses = [
            Change(
                Kind.LOSS, links=tuple(self._some_links(2)), value=rng.choice((0.05, 0.1, 0.2, 0.4))
            ),
            on_some_links(Kind.CORRUPTION, 0.02, 0.05, 0.2),
        ]
        delays = [
            on_some_links(Kind.JITTER, 0.02, 0.1, 0.3),
            on_some_links(Kind.RATE, *NARROW_RATES),
            Change(Kind.SLOW_NODE, (self._some_node(),), value=rng.choice((0.05, 0.2, 0.5))),
        ]
        return rng.sample(losses, rng.randint(1, 2)) + rng.sample(delays, rng.randint(1, 3))

    def _end_impairment(self) -> None:
        graph = self._graph
        endings = (
            Change(Kind.LOSS, links=tuple(graph.loss)),
            Change(Kind.LATENCY, links=tuple(graph.latency_s)),
            Change(Kind.RESUME_FORWARDING, tuple(sorted(graph.not_forwarding))),
            Change(Kind.RESTORE_TUNNEL, links=tuple(sorted(graph.tunnel_drops))),
            Change(Kind.RESTORE_MTU, links=tuple(graph.mtu)),
        )
        if possible := [change for change in endings if change.links or change.nodes]:
            self._add(self._rng.choice(possible))
        else:
            self._heal()
