"""Connects link testing, flooding and path computation with the membership protocol."""

from __future__ import annotations

import math
from collections import defaultdict
from typing import TYPE_CHECKING, Final

from podwire.agents.gossip.core.events import PathChanged
from podwire.agents.gossip.core.links.digests import Digests
from podwire.agents.gossip.core.links.earlier_release import SingleRelays
from podwire.agents.gossip.core.links.flooding import Flooding
from podwire.agents.gossip.core.links.graph import Graph
from podwire.agents.gossip.core.links.link import LinkPolicy
from podwire.agents.gossip.core.links.monitor import MAX_WITHHELD, LinkMonitor
from podwire.agents.gossip.core.links.pinger import Pinger
from podwire.agents.gossip.core.links.report import NO_PROBLEMS, Report, with_report
from podwire.agents.gossip.core.links.traffic import TrafficWatch
from podwire.agents.gossip.core.links.tunnels import TunnelMonitor
from podwire.agents.gossip.core.member import GONE, emit_alive
from podwire.agents.gossip.core.messages import IndirectPing, Ping, Suspect, emit_message
from podwire.agents.gossip.core.selection import LinkKnowledge
from podwire.agents.gossip.core.streams import MemberState
from podwire.agents.gossip.core.tags import NodeTags

if TYPE_CHECKING:
    import random
    from collections import deque
    from collections.abc import Callable, Mapping

    from podwire.agents.gossip.core.events import Event
    from podwire.agents.gossip.core.links.link import Route
    from podwire.agents.gossip.core.links.report import LinkProblem
    from podwire.agents.gossip.core.members import Change, MemberTable
    from podwire.agents.gossip.core.messages import Alive, Dead
    from podwire.agents.gossip.core.outbox import Outbox
    from podwire.agents.gossip.core.prober import Prober
    from podwire.agents.gossip.core.running_time import RunningTime
    from podwire.agents.gossip.core.settings import GossipSettings
    from podwire.agents.gossip.core.streams import MemberRecord

# Every update of a report costs a message to each node, and a computation of paths on each.  So
# both have a shortest interval, which grows with the cluster.
ADVERTISE_PAUSE_S: Final = 0.2
ADVERTISE_PAUSE_EACH_NODE_S: Final = 0.005
COMPUTE_PAUSE_S: Final = 0.02
COMPUTE_PAUSE_EACH_NODE_S: Final = 0.001
# Links that fail or recover together are advertised together, if they do so within this time.
COLLECT_S: Final = 0.05
# A process that has missed time shares a busy host with its peers, which then answer late.  Each
# second of recent stalls extends the links' timeouts by this factor.
PATIENCE_EACH_STALL_S: Final = 3.0
# A neighbor counts as carrying traffic for this long after the last packet.
BUSY_S: Final = 5.0


class Router(LinkKnowledge):
    """The link-state routing of one node.

    ``next_hops`` has the name of the first relay to each node that is not reached directly.
    """

    def __init__(
        self,
        table: MemberTable,
        prober: Prober,
        settings: GossipSettings,
        *,
        outbox: Outbox,
        exchange_state: Callable[[int, int, float], object],
        time: RunningTime,
        events: deque[Event],
        rng: random.Random,
    ) -> None:
        self.next_hops: dict[str, str] = {}
        # True if this node's last update is flooded, and so needs no announcement to other nodes.
        self.floods_own_record = False
        self._table = table
        self._prober = prober
        self._outbox = outbox
        self._exchange_state = exchange_state
        # Half of the shortest suspicion.
        self._refutation_s = settings.suspicion_s(1, expected=0, confirmations=0) / 2
        self._has_buddy_system = settings.buddy_system
        self._time = time
        self._events = events
        self._interval_s = interval_s = settings.probe_interval_s
        self._graph = graph = Graph(table.own.ip)
        # The address of each node in the graph, and the failed nodes by address.
        self._addresses: dict[str, int] = {}
        self._failed: dict[int, MemberRecord] = {}
        self._policy = policy = LinkPolicy.of(settings)
        self._pinger = pinger = Pinger(self._ping)
        self._links = LinkMonitor(
            graph, pinger, policy, self, rng=rng, retest_interval_s=interval_s
        )
        self._tunnels = TunnelMonitor(graph, pinger, policy, self._links, interval_s=interval_s)
        self._single_relays = SingleRelays(
            graph, self._links, self._ask_relay, rng=rng, interval_s=interval_s
        )
        self._flooding = Flooding(graph, self._links)
        self._digests = Digests(graph, rng)
        self._traffic: defaultdict[int, TrafficWatch] = defaultdict(TrafficWatch)
        # When each neighbor last received pod packets, in the order of their next extra probes.
        self._busy: dict[int, float] = {}
        # The report that caused the current sweep.  Its pings pass it on to the other nodes that
        # it names, which flooding may miss until they have reported their own links.
        self._alarm = b""
        # The neighbors whose next ping carries the digest.
        self._digest_targets: set[int] = set()
        self._report = NO_PROBLEMS
        self._advertise_at = self._compute_at = self._watch_at = self._verify_at = math.inf
        self._advertised_at = self._computed_at = -math.inf
        self._watched: list[int] | None = None
        for record in table.unsorted():
            if NodeTags.are_in(record.meta):
                self._addresses[record.name] = record.ip
                graph.put(record)

    # -- what is known -----------------------------------------------------------------------------

    def node_at(self, address: int) -> MemberRecord | None:
        """Return the live node at a member address."""
        return self._graph.nodes.get(address)

    def problems(self) -> dict[str, LinkProblem]:
        """Return the problems that this node has found with live nodes, by their names."""
        nodes = self._graph.nodes
        found = self._report.problems()
        return {nodes[peer].name: problem for peer, problem in found.items() if peer in nodes}

    def path_to(self, name: str) -> list[str]:
        """Return the names of the relays to a node, in order."""
        if name not in self.next_hops:
            return []
        nodes = self._graph.nodes
        addresses = self._graph.relays_to(self._addresses.get(name, 0))
        relays = [nodes[address].name for address in addresses if address in nodes]
        return relays if relays[:1] == [self.next_hops[name]] else [self.next_hops[name]]

    def with_own_report(self, meta: bytes) -> bytes:
        """Return a node's Meta with this node's current report."""
        return with_report(meta, self._report) if NodeTags.are_in(meta) else meta

    # -- what the prober and the gossip need to know -----------------------------------------------

    def is_down(self, member: MemberRecord) -> bool:
        """See ``LinkKnowledge``."""
        return member.ip in self._links.down and member.ip in self._graph.nodes

    def is_probed_by_others(self, member: MemberRecord) -> bool:
        """See ``LinkKnowledge``."""
        return member.ip in self._report.down and member.ip not in self._graph.cut_off

    def is_healthy(self, member: MemberRecord) -> bool:
        """See ``LinkKnowledge``."""
        return self._links.is_healthy(member.ip)

    def is_slow(self, member: MemberRecord) -> bool:
        """See ``LinkKnowledge``."""
        is_slow = self._links.round_trip_s(member.ip) > self._policy.timeout_s / 2
        return is_slow and member.ip not in self._links.down

    def may_reach(self, helper: MemberRecord, target: MemberRecord) -> bool:
        """See ``LinkKnowledge``."""
        nodes = self._graph.nodes
        are_nodes = helper.ip in nodes and target.ip in nodes
        return not are_nodes or self._graph.are_linked(helper.ip, target.ip)

    def next_busy_neighbor(self, now: float) -> MemberRecord | None:
        """See ``LinkKnowledge``."""
        while self._busy:
            address = next(iter(self._busy))
            sent_at = self._busy.pop(address)
            is_neighbor = address in self._graph.nodes and address not in self._links.down
            if is_neighbor and now - sent_at < BUSY_S:
                self._busy[address] = sent_at
                return self._graph.nodes[address]
        return None

    def probe_missed(self, member: MemberRecord, now: float) -> None:
        """See ``LinkKnowledge``."""
        if self._is_peer(member.ip) and member.ip not in self._links.down:
            test = self._links.check if self.is_slow(member) else self._links.measure
            test(member.ip, now)

    def reached_indirectly(self, member: MemberRecord, now: float) -> None:
        """See ``LinkKnowledge``."""
        if self._is_peer(member.ip):
            self._links.is_alive(member.ip, now)

    def _is_peer(self, address: int) -> bool:
        nodes = self._graph.nodes
        return address != self._graph.own and address in nodes and self._graph.own in nodes

    # -- the link monitor's reports ----------------------------------------------------------------

    def link_answered(self, address: int, now: float) -> None:
        """See ``LinkListener``."""
        if address in self._graph.nodes:
            self._prober.heard_from(self._graph.nodes[address], now)

    def link_overdue(self, address: int, now: float) -> None:
        """See ``LinkListener``."""
        if address in self._graph.nodes and not self._graph.is_suspected(address):
            self._prober.probe(self._graph.nodes[address].name, now, at_most=MAX_WITHHELD)

    def link_recovered(self, address: int, now: float) -> None:
        """Exchange the state with a node on the other side of a partition that has ended."""
        self._digests.link_recovered(address)
        record = self._failed.get(address)
        if record is None and address in self._graph.cut_off:
            record = self._graph.nodes.get(address)
        if record is not None and self._digests.may_repair(now):
            self._exchange_state(record.ip, record.port, now)

    def is_accused_by_others(self, address: int) -> bool:
        """See ``LinkListener``."""
        suspicion = self._table.suspicion(self._graph.nodes[address].name)
        return suspicion is not None and next(iter(suspicion.accusers)) != self._table.own_name

    # -- inputs ------------------------------------------------------------------------------------

    def member_changed(self, change: Change, sender: int, now: float) -> None:
        """Handle a change of the member table; ``sender`` is 0 if it has started here."""
        name, graph = change.name, self._graph
        was_suspected = graph.is_suspected(self._addresses.get(name, 0))
        was_full_mesh = graph.is_full_mesh
        self._update_graph(name, now)
        record = self._table.get(name)
        if record is None or not change.message or graph.own not in graph.nodes:
            return
        needs_flooding = not (was_full_mesh and graph.is_full_mesh)
        if name == self._table.own_name:
            self.floods_own_record = needs_flooding
            if needs_flooding:
                self._flooding.put(name, change.message, graph.own, now)
            if sender and record.incarnation == self._table.refuted_with:
                # Another member does not reach this node.
                self._links.sweep(now)
        elif graph.is_suspected(record.ip) and not was_suspected:
            # The accuser's links may be broken, so every node tells the accused.
            self._verify_at = min(self._verify_at, now + self._interval_s)
            accused = record.ip if self._has_buddy_system else 0
            self._flooding.put(name, change.message, sender or graph.own, now, also_to=accused)
        elif needs_flooding:
            self._flooding.put(name, change.message, sender or graph.own, now)
        if record.state is MemberState.ALIVE and self._is_peer(record.ip):
            self._react_to_report(record, now)

    def _react_to_report(self, record: MemberRecord, now: float) -> None:
        """Take a node's new record as a sign of life, and sweep if it names this node."""
        links = self._links
        if self._graph.own in self._graph.report(record.ip).down and record.ip not in links.down:
            if links.is_healthy(record.ip):
                self._alarm = emit_alive(record)
                links.sweep(now)
            links.expect_down(record.ip, now)
        else:
            links.is_alive(record.ip, now)

    def _update_graph(self, name: str, now: float) -> None:
        """Copy a member's record, or its absence, from the member table to the graph."""
        record, graph = self._table.get(name), self._graph
        is_node = record is not None and NodeTags.are_in(record.meta)
        address = self._addresses.get(name)
        if (
            record is None
            or not is_node
            or record.ip != address
            or record.state is MemberState.LEFT
        ):
            self._drop_node(name, now)
        if record is None or not is_node or record.state is MemberState.LEFT:
            return
        if name != self._table.own_name and record.ip == graph.own:
            return
        if record.state in GONE:
            holder = graph.nodes.get(record.ip)
            if holder is not None and holder.name != name:
                return
            graph.remove(record.ip)
            self._failed[record.ip] = record
            self._links.has_failed(record.ip, now)
        else:
            graph.put(record)
            if self._failed.pop(record.ip, None) is not None:
                self._digests.link_recovered(record.ip)
        self._addresses[name] = record.ip
        self._graph_changed(now)

    def _drop_node(self, name: str, now: float) -> None:
        """Forget a node, unless another one has its address by now."""
        address = self._addresses.pop(name, 0)
        holder = self._graph.nodes.get(address) or self._failed.get(address)
        if holder is not None and holder.name == name:
            self._graph.remove(address)
            self._failed.pop(address, None)
            self._links.forget(address, now)
            self._graph_changed(now)

    def _graph_changed(self, now: float) -> None:
        self._watched = None
        self._digests.graph_changed(now)
        if not self._graph.is_full_mesh or self._graph.has_paths or self._links.down:
            self._compute_soon(now)

    def _compute_soon(self, now: float) -> None:
        pause_s = COMPUTE_PAUSE_S + COMPUTE_PAUSE_EACH_NODE_S * len(self._graph.nodes)
        self._compute_at = min(self._compute_at, max(now, self._computed_at + pause_s))

    def joined(self, now: float) -> None:
        """Sweep if the cluster that this node has joined has broken links."""
        if not self._graph.is_full_mesh:
            self._links.sweep(now)

    def doubts(self, death: Dead, now: float) -> bool:
        """True if the report of a node's death counts only as a suspicion.

        Suspicions reach every connected node.  A death that comes without one is from the other
        side of a partition that is ending, or from a node that can send but not receive.
        """
        if death.accuser == death.node or not self._is_peer(self._addresses.get(death.node, 0)):
            return False
        suspicion = self._table.suspicion(death.node)
        return suspicion is None or now - suspicion.since < self._refutation_s

    def contest_if_failed(self, alive: Alive, sender: int) -> None:
        """Tell the sender of a record that its node has failed here, so that it can refute that."""
        failed = self._failed.get(alive.ip)
        if failed is not None and failed.name == alive.node and self._is_peer(sender):
            suspicion = emit_message(Suspect(failed.incarnation, failed.name, self._table.own_name))
            self._outbox.send_exactly(sender, self._graph.nodes[sender].port, [suspicion])

    def correct_if_outdated(self, accusation: Suspect, sender: int) -> None:
        """Send the newer record to a node that has accused an earlier incarnation."""
        record = self._graph.nodes.get(self._addresses.get(accusation.node, 0))
        if record is None or (self._graph.is_full_mesh and record.ip != self._graph.own):
            return
        if accusation.incarnation < record.incarnation and self._is_peer(sender):
            port = self._graph.nodes[sender].port
            self._outbox.send_exactly(sender, port, [emit_alive(record)])

    def pinged(self, ping: Ping, sender: int, now: float) -> None:
        """Handle the routing's share of a ping from the member at ``sender``."""
        if ping.via:
            return
        self._links.heard_from(sender, now)
        requester = self._addresses.get(ping.requester, 0)
        if self._is_peer(requester) and requester not in self._links.down:
            # The requester has missed an ack from this node.
            self._links.expect_down(requester, now)
        if ping.digest and self._is_peer(sender) and self._digests.needs_repair(ping.digest, now):
            self._exchange_state(sender, self._graph.nodes[sender].port, now)

    def acked(self, seq: int, now: float) -> None:
        """Handle the ack of a ping that the router sent."""
        if self._single_relays.acked(seq, now):
            self._compute_soon(now)
        else:
            self._pinger.acked(seq, now)

    def observe_traffic(
        self, counters: Mapping[str, tuple[int, int]], family: int, now: float
    ) -> None:
        """Take the pod packets sent to and received from each neighbor so far."""
        by_address = {
            address: counts
            for name, counts in counters.items()
            if self._is_peer(address := self._addresses.get(name, 0))
        }
        busy, silent = self._traffic[family].observe(by_address, now)
        for address in busy:
            self._busy[address] = now
            self._tunnels.neighbor_is_busy(address, family, now)
        for address in silent:
            if address not in self._links.down:
                self._tunnels.neighbor_is_silent(address, family, now)

    # -- outputs -----------------------------------------------------------------------------------

    def _ping(self, route: Route, seq: int) -> None:
        target = self._graph.nodes.get(route.target) or self._failed.get(route.target)
        if target is None:
            return
        own = self._table.own
        ping = Ping(seq, target.name, own.ip, own.port, own.name, is_link_test=True)
        if route.via:
            message = emit_message(ping._replace(via=route.via, family=route.family))
            self._outbox.send_exactly(
                target.ip, target.port, [message], via=route.via, family=route.family
            )
            return
        if target.ip in self._digest_targets:
            self._digest_targets.remove(target.ip)
            ping = ping._replace(digest=self._digests.own)
        messages = [emit_message(ping)]
        if target.state is not MemberState.ALIVE and self._has_buddy_system:
            # The target can refute that immediately.
            messages.append(emit_message(Suspect(target.incarnation, target.name, own.name)))
        if self._alarm and self._links.is_sweeping:
            messages.append(self._alarm)
        self._outbox.send_exactly(target.ip, target.port, messages)

    def _ask_relay(self, relay: int, target: int) -> int:
        own, nodes, seq = self._table.own, self._graph.nodes, self._pinger.next_seq()
        request = IndirectPing(
            seq, target, nodes[target].port, nodes[target].name, False, own.ip, own.port, own.name
        )
        self._outbox.send_exactly(relay, nodes[relay].port, [emit_message(request)])
        return seq

    # -- time --------------------------------------------------------------------------------------

    def get_timer(self) -> float:
        """Return when ``handle_timer`` has something to do."""
        if self._graph.own not in self._graph.nodes:
            return math.inf
        if self._links.has_news or self._tunnels.has_news:
            return -math.inf
        return min(
            self._pinger.get_timer(),
            self._links.get_timer(),
            self._tunnels.get_timer(),
            self._flooding.send_at,
            self._digests.send_at,
            self._single_relays.ask_at,
            self._advertise_at,
            self._compute_at,
            self._watch_at,
            self._verify_at,
        )

    def handle_timer(self, now: float) -> None:
        """Do what is due; call it after every input."""
        if self._graph.own not in self._graph.nodes:
            return
        self._policy.patience = 1 + PATIENCE_EACH_STALL_S * self._time.recent_stalls_s
        if self._watch_at <= now:
            self._ping_watched_nodes(now)
        if self._verify_at <= now:
            self._ping_suspects(now)
        if self._digests.send_at <= now:
            self._digest_targets = self._digests.take_targets(self._links.neighbors(), now)
            for address in sorted(self._digest_targets):
                self._links.check(address, now)
        self._links.handle_timer(now)
        self._tunnels.handle_timer(now)
        self._pinger.handle_timer(now)
        if self._advertise_at <= now:
            self._advertise(now)
        if self._compute_at <= now:
            self._compute_paths(now)
        if self._single_relays.ask_at <= now:
            self._single_relays.ask_relays(now)
            self._compute_soon(now)
        if self._flooding.send_at <= now:
            for address, messages in self._flooding.take():
                self._outbox.send_exactly(address, self._graph.nodes[address].port, messages)
        self._collect_news(now)

    def _ping_watched_nodes(self, now: float) -> None:
        """Ping these nodes as often as the prober probes the next node by name."""
        if self._watched is None:
            self._watched = self._graph.watched_nodes()
        for address in self._watched:
            if address not in self._links.down:
                self._links.check(address, now)
        self._watch_at = math.inf if self._graph.is_full_mesh else now + 2 * self._interval_s

    def _ping_suspects(self, now: float) -> None:
        """Ask the suspected neighbors themselves, in case their refutations were lost."""
        for address in sorted(self._graph.suspected - self._links.down):
            self._links.check(address, now)
        self._verify_at = now + self._interval_s / 2 if self._graph.suspected else math.inf

    def _collect_news(self, now: float) -> None:
        if self._links.has_news or self._tunnels.has_news:
            self._links.has_news = self._tunnels.has_news = False
            pause_s = ADVERTISE_PAUSE_S + ADVERTISE_PAUSE_EACH_NODE_S * len(self._graph.nodes)
            at = max(now + COLLECT_S, self._advertised_at + pause_s)
            self._advertise_at = min(self._advertise_at, at)

    def _advertise(self, now: float) -> None:
        """Update the own report, unless a sweep is about to find more."""
        self._advertise_at = math.inf
        links, tunnels = self._links, self._tunnels
        if links.is_sweeping:
            return
        self._alarm = b""
        tunnels.drop_meaningless_tests()
        down = links.down_links()
        no_tunnel = tunnels.without_tunnel() - down
        lossy = links.lossy_links() - down - no_tunnel
        report = Report(down, lossy, no_tunnel, tunnels.not_forwarding() - down - lossy - no_tunnel)
        if report != self._report:
            self._report, self._advertised_at = report, now
            self._compute_soon(now)
            meta = self.with_own_report(self._table.own.meta)
            if meta != self._table.own.meta:
                self._table.set_meta(meta)
        if withheld := links.withheld():
            for address in withheld:
                self.link_overdue(address, now)
            self._advertise_at = now + self._interval_s

    def _compute_paths(self, now: float) -> None:
        graph = self._graph
        self._compute_at, self._computed_at = math.inf, now
        graph.compute_paths()
        self._tunnels.drop_meaningless_tests()
        if not graph.is_full_mesh:
            self._watch_at = min(self._watch_at, now + 2 * self._interval_s)
        relays = graph.next_hops | self._single_relays.next_hops(now)
        next_hops = {graph.nodes[node].name: graph.nodes[hop].name for node, hop in relays.items()}
        for name in sorted(next_hops.keys() | self.next_hops.keys()):
            if next_hops.get(name) != self.next_hops.get(name):
                self._events.append(PathChanged(name, next_hops.get(name, "")))
        self.next_hops = next_hops
