"""Reduces a packet's steps to the nodes that forwarded it, and finds the paths it could take."""

from __future__ import annotations

from itertools import groupby, pairwise
from typing import TYPE_CHECKING, NamedTuple

from podwire.diagnosis.core.model.obstacle import Breaks
from podwire.diagnosis.core.obstacles.survey import obstacles
from podwire.diagnosis.core.packets.journey import ROOT

if TYPE_CHECKING:
    from collections.abc import Callable, Container, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.obstacle import Obstacle
    from podwire.emulator.host.control.node_messages import Step
    from podwire.emulator.net.steps import ChosenRoute


class Hop(NamedTuple):
    """A packet's visit to a node; ``route`` is None if the node chose none for it."""

    node: str
    route: ChosenRoute | None


def hops_of(steps: Sequence[Step], nodes: Container[str]) -> list[Hop]:
    """Return the visits in one direction, with the routes for the packet and not for its tunnel."""
    hops = []
    on_nodes = (step for step in steps if step["node"] in nodes)
    for node, visit in groupby(on_nodes, lambda step: step["node"]):
        route = None
        for step in visit:
            if step["route"] and step["netns"] == ROOT and not step["outer"]:
                route = step["route"]
        hops.append(Hop(node, route))
    return hops


def first_cycle(hops: Sequence[Hop]) -> Sequence[Hop]:
    """Return the hops from a node until the packet returns to it; empty without a loop."""
    first_visits: dict[str, int] = {}
    for index, hop in enumerate(hops):
        if hop.node in first_visits:
            return hops[first_visits[hop.node] : index]
        if hop.route:
            first_visits[hop.node] = index
    return ()


class Connectivity:
    """The links between nodes, and the faults that keep a routing protocol from using them."""

    def __init__(self, evidence: Evidence) -> None:
        self.nodes = dict.fromkeys(each.name for each in evidence.topology.of_kind("node"))
        self._has_link = evidence.topology.has_two_way_link
        disruptive = Breaks.PODS | Breaks.ROUTES
        self.faults = [each for each in obstacles(evidence) if each.breaks & disruptive]

    def fault_between(self, one: str, other: str) -> Obstacle | None:
        """Return the most fundamental fault of two neighbors or of their link, or None."""
        return next((each for each in self.faults if each.separates(one, other)), None)

    def working_path(self, source: str, target: str) -> list[str]:
        """Return a shortest path without faults, including its ends; empty if there is none."""
        return self._paths(source, self._is_working).get(target, [])

    def separating_fault(self, source: str, target: str) -> Obstacle | None:
        """Return a fault because of which no path works; None if one does, or none exists."""
        reachable = self._paths(source, self._is_working)
        path = self._paths(source, self._has_link).get(target, [])
        if target not in reachable:
            for near, far in reversed([*pairwise(path)]):
                if near in reachable:
                    return self.fault_between(near, far)
        return None

    def _is_working(self, one: str, other: str) -> bool:
        return self._has_link(one, other) and self.fault_between(one, other) is None

    def _paths(self, source: str, is_usable: Callable[[str, str], bool]) -> dict[str, list[str]]:
        """Return a shortest path to each reachable node, by a breadth-first search."""
        paths, queue = {source: [source]}, [source]
        remaining = [*self.nodes]
        for near in queue:
            remaining = [node for node in remaining if node not in paths]
            for far in remaining:
                if is_usable(near, far):
                    paths[far] = [*paths[near], far]
                    queue.append(far)
        return paths
