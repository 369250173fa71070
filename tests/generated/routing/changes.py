"""What a case consists of: traffic, and steps that change the graph."""

from __future__ import annotations

import enum
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable

    from tests.generated.routing.graph import Flap, Graph, Link

# A description lists at most this many links.
MAX_LISTED = 40


class Kind(enum.StrEnum):
    """The kinds of changes.  A value of 0 ends one that has a value, and no ``flap`` a flap."""

    CUT = "cut"
    HEAL = "heal"
    FLAP = "flap"
    LOSS = "loss"
    UNIFORM_LOSS = "uniform loss"
    LATENCY = "latency"
    DEATH = "death"
    RESTART = "restart"
    JOIN = "join"
    STOP_FORWARDING = "stop forwarding"
    RESUME_FORWARDING = "resume forwarding"
    DROP_TUNNEL = "drop tunnel"
    RESTORE_TUNNEL = "restore tunnel"
    MTU = "MTU"
    RESTORE_MTU = "restore MTU"
    CORRUPTION = "corruption"
    JITTER = "jitter"
    RATE = "rate"
    TRANSFER = "transfer"
    SLOW_NODE = "slow node"
    # These two hit the current path between their nodes; ``aiming`` makes them a death or a cut.
    DEATH_ON_PATH = "death on the path"
    CUT_ON_PATH = "cut on the path"


VALUE_FORMATS = {
    **dict.fromkeys((Kind.LOSS, Kind.UNIFORM_LOSS, Kind.CORRUPTION), "{:.0%}"),
    **dict.fromkeys((Kind.LATENCY, Kind.JITTER, Kind.SLOW_NODE), "{} s"),
    Kind.MTU: "{:.0f} bytes",
    Kind.RATE: "{:.0f} bit/s",
    Kind.TRANSFER: "with a window of {:.0f}",
}


class Change(NamedTuple):
    """One change of the graph; ``links`` are directed."""

    kind: Kind
    nodes: tuple[int, ...] = ()
    links: tuple[Link, ...] = ()
    value: float = 0.0
    flap: Flap | None = None

    def apply(self, graph: Graph) -> None:
        """Change the graph."""
        match self.kind:
            case Kind.CUT:
                graph.cuts.update(self.links)
            case Kind.HEAL:
                graph.cuts.difference_update(self.links)
            case Kind.FLAP if self.flap:
                graph.flaps.update(dict.fromkeys(self.links, self.flap))
            case Kind.FLAP:
                for link in self.links:
                    del graph.flaps[link]
            case Kind.LOSS:
                self._set_values(graph.loss, self.links)
                graph.corrupting.difference_update(self.links)
            case Kind.CORRUPTION:
                self._set_values(graph.loss, self.links)
                graph.corrupting.update(self.links)
            case Kind.UNIFORM_LOSS:
                graph.uniform_loss = self.value
            case Kind.LATENCY:
                self._set_values(graph.latency_s, self.links)
            case Kind.MTU | Kind.RESTORE_MTU:
                self._set_values(graph.mtu, self.links)
            case Kind.JITTER:
                self._set_values(graph.jitter_s, self.links)
            case Kind.RATE:
                self._set_values(graph.rates, self.links)
            case Kind.TRANSFER:
                self._set_values(graph.transfers, self.links)
            case Kind.SLOW_NODE:
                self._set_values(graph.pauses_s, self.nodes)
            case Kind.DEATH:
                graph.dead.update(self.nodes)
            case Kind.RESTART:
                graph.dead.difference_update(self.nodes)
            case Kind.JOIN:
                graph.size += len(self.nodes)
            case Kind.STOP_FORWARDING:
                graph.not_forwarding.update(self.nodes)
            case Kind.RESUME_FORWARDING:
                graph.not_forwarding.difference_update(self.nodes)
            case Kind.DROP_TUNNEL:
                graph.tunnel_drops.update(self.links)
            case Kind.RESTORE_TUNNEL:
                graph.tunnel_drops.difference_update(self.links)

    def _set_values[Key](self, values: dict[Key, float], keys: Iterable[Key]) -> None:
        for key in keys:
            if self.value:
                values[key] = self.value
            else:
                values.pop(key, None)

    def __str__(self) -> str:
        words = [str(self.kind), *map(str, self.nodes)]
        if self.kind in VALUE_FORMATS:
            words.append(VALUE_FORMATS[self.kind].format(self.value) if self.value else "ends")
        elif self.kind is Kind.FLAP:
            words.append(f"{self.flap.down_s} s in {self.flap.period_s} s" if self.flap else "ends")
        directed = set(self.links)
        links = [
            f"{one}-{other}" if (other, one) in directed else f"{one}>{other}"
            for one, other in sorted(directed)
            if one < other or (other, one) not in directed
        ]
        return " ".join(words + (links if len(links) <= MAX_LISTED else [f"{len(links)} links"]))


class Flow(NamedTuple):
    """Packets from one node's pod to another's, one in each interval."""

    source: int
    target: int
    interval_s: float = 0.5
    is_echoed: bool = True
    is_full_size: bool = False

    def __str__(self) -> str:
        text = f"{self.source}{'<>' if self.is_echoed else '>'}{self.target}"
        return f"{text}(full size)" if self.is_full_size else text


@dataclass(frozen=True)
class Step:
    """Simultaneous changes, and the flows that start with them.

    The next step follows when the network has been correct for a while, and ``at_least_s`` have
    passed.  With ``interrupted_after_s``, it follows at that time instead.
    """

    changes: tuple[Change, ...] = ()
    flows: tuple[Flow, ...] = ()
    at_least_s: float = 0.0
    interrupted_after_s: float | None = None

    @property
    def kinds(self) -> set[Kind]:
        """The kinds of its changes."""
        return {change.kind for change in self.changes}

    def nodes(self, *kinds: Kind) -> list[int]:
        """Return the nodes of the changes of some kinds."""
        return [node for change in self.changes if change.kind in kinds for node in change.nodes]

    def __str__(self) -> str:
        parts = [str(change) for change in self.changes]
        if len(self.flows) > MAX_LISTED:
            parts.append(f"start {len(self.flows)} flows")
        elif self.flows:
            parts.append(f"start flows {' '.join(map(str, self.flows))}")
        if self.interrupted_after_s is not None:
            parts.append(f"for {self.interrupted_after_s} s")
        return "; ".join(parts) or "no change"


@dataclass(frozen=True)
class Case:
    """A cluster of ``nodes`` that starts together with the first step.

    With ``routes_node_addresses``, a cluster with pods also sends each flow to the target's node.
    """

    seed: int
    nodes: int
    steps: tuple[Step, ...]
    family: str = "mesh"
    theme: str = ""
    uses_serf: bool = True
    metric: str = "hops"
    routes_node_addresses: bool = False

    def __str__(self) -> str:
        return f"seed {self.seed}: {self.family} of {self.nodes}, {self.theme}, by {self.metric}"
