"""Gives SWIM's prober and gossip the routing's knowledge of the links, and takes their hints.

SWIM probes only over links that work.  A node on which many links, but not all, have just become
silent raises no new suspicion until it has recomputed its paths.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.gossip.core.links.states import State
from podwire.agents.gossip.core.selection import LinkKnowledge

if TYPE_CHECKING:
    from podwire.agents.gossip.core.links.graph import Graph
    from podwire.agents.gossip.core.links.monitor import LinkMonitor
    from podwire.agents.gossip.core.members import MemberTable
    from podwire.agents.gossip.core.settings import GossipSettings
    from podwire.agents.gossip.core.streams import MemberRecord


class RoutingKnowledge(LinkKnowledge):
    """See ``LinkKnowledge`` for the methods."""

    def __init__(
        self, table: MemberTable, graph: Graph, links: LinkMonitor, settings: GossipSettings
    ) -> None:
        self._table = table
        self._settings = settings
        self._graph = graph
        self._links = links

    def is_down(self, member: MemberRecord) -> bool:
        return member.ip in self._links.down and member.ip in self._graph.nodes

    def is_healthy(self, member: MemberRecord) -> bool:
        return self._links.is_healthy(member.ip)

    def is_unreliable(self, member: MemberRecord) -> bool:
        graph = self._graph
        is_lossy = self._is_neighbor(member.ip) and graph.is_lossy(graph.own, member.ip)
        return is_lossy or self._links.is_slow(member.ip)

    def suspects_loss(self, member: MemberRecord) -> bool:
        return self._is_neighbor(member.ip) and self._links.suspects_loss

    def is_probed_by_others(self, member: MemberRecord, now: float) -> bool:
        graph = self._graph
        if not self.is_down(member) or member.ip not in graph.next_hops:
            return False
        if self._links.states[member.ip] is State.URGENT:
            return False
        suspects = graph.suspected and graph.suspected.intersection(graph.relays_to(member.ip))
        return not any(self._is_overdue(graph.nodes[relay].name, now) for relay in suspects)

    def _is_overdue(self, suspect: str, now: float) -> bool:
        """True if a suspect has had time to refute, and only lacks confirmations to be failed."""
        suspicion = self._table.suspicion(suspect)
        if suspicion is None or self._table.expects_late_refutations:
            return False
        shortest_s = self._settings.suspicion_s(len(self._graph.nodes), expected=0, confirmations=0)
        return now - suspicion.since > shortest_s

    def is_rerouting(self, member: MemberRecord, now: float) -> bool:
        return self._links.is_rerouting(now) or self._links.awaits_sweep(member.ip)

    def is_isolated(self, now: float) -> bool:
        return self._links.is_isolated(now)

    def may_reach(self, helper: MemberRecord, target: MemberRecord) -> bool:
        nodes = self._graph.nodes
        are_nodes = helper.ip in nodes and target.ip in nodes
        return not are_nodes or self._graph.are_linked(helper.ip, target.ip)

    def probe_missed(self, member: MemberRecord, now: float) -> None:
        if not self._is_neighbor(member.ip):
            return
        if self.is_unreliable(member):
            self._links.check(member.ip, now)
        else:
            self._links.measure(member.ip, now)

    def answered_late(self, member: MemberRecord, now: float) -> None:
        if self._graph.is_peer(member.ip):
            self._links.is_alive(member.ip, now)

    def _is_neighbor(self, address: int) -> bool:
        return self._graph.is_peer(address) and address not in self._links.down
