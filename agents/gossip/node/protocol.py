"""Describes a member's messages and beliefs for the map's view of the protocol."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.gossip.core.links.report import LinkProblem, parse_report
from podwire.agents.gossip.core.member import GONE
from podwire.agents.gossip.core.messages import Ack, Alive, IndirectPing, Nack, Ping
from podwire.agents.gossip.core.prober import MAX_RELAYED, PROBE_SEQUENCES
from podwire.agents.gossip.core.streams import MemberRecord, MemberState, PushPull
from podwire.agents.gossip.core.tags import NodeTags
from podwire.agents.gossip.node.reports import STATES
from podwire.agents.pod_network.protocol import Belief, ProtocolReport
from podwire.emulator.base.text.phrases import listed
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from podwire.agents.gossip.core.membership import Membership

# Link tests come in bursts of hundreds, so only one in this many is reported.  Both ends choose it
# by its sequence number.  A prime does not keep choosing the same link of a periodic retest.
LINK_TEST_SAMPLING: Final = 11
# An advertisement names this many peers for each problem, and counts the others.
MAX_NAMED_PEERS: Final = 3

_LABELS: Final = {
    Ping: "ping",
    Ack: "ack",
    IndirectPing: "ping-req",
    Nack: "nack",
    PushPull: "sync",
}
_TONES: Final = {MemberState.ALIVE: "good", MemberState.SUSPECT: "warn"}
# What a node advertises about one peer, and about several.
_PROBLEMS: Final = {
    LinkProblem.DOWN: ("its link to {} is down", "its links to {} are down"),
    LinkProblem.LOSSY: ("its link to {} is lossy", "its links to {} are lossy"),
    LinkProblem.NO_TUNNEL: ("its tunnel to {} is down", "its tunnels to {} are down"),
    LinkProblem.NO_FORWARDING: ("{} does not relay packets", "{} do not relay packets"),
}


def describe_problems(peers_by_problem: Mapping[LinkProblem, Sequence[str]]) -> str:
    """Return a clause such as "its link to node-4 is down"; "" if there are no problems."""
    clauses = []
    for problem, peers in peers_by_problem.items():
        singular, plural = _PROBLEMS[problem]
        template = singular if len(peers) == 1 else plural
        clauses.append(template.format(listed(peers, MAX_NAMED_PEERS)))
    return ", and ".join(clauses)


def _link_test_seq(message: object) -> int | None:
    """Return the sequence number of a link test or its ack, and None for other messages."""
    if isinstance(message, Ping | Ack) and message.seq >= PROBE_SEQUENCES:
        return message.seq
    return None


class GossipWatcher:
    """One of ``Membership.watchers``; ``member`` returns that of the daemon's current run."""

    def __init__(self, report: ProtocolReport, member: Callable[[], Membership]) -> None:
        self._report, self._node, self._member = report, report.node, member
        # The probe of the last ping-req, and the targets of others' requests by sender and probe.
        self._missed = 0
        self._relayed: dict[tuple[str, int], str] = {}
        # Beliefs are compared after every message, so each is cached with its record.
        self._beliefs: dict[str, tuple[MemberRecord, Belief]] = {}
        # The last incarnation with which this node had advertised a problem.
        self._had_problems_at: int | None = None

    def __call__(self, kind: str, ip: int, messages: Sequence[object]) -> None:
        if not messages:
            self._report.compare()
        elif (seq := _link_test_seq(messages[0])) is None:
            self._report_message(kind, ip, messages)
        elif seq % LINK_TEST_SAMPLING == 0:
            self._report.message(kind, self._name_at(ip, messages), "link test")
        elif kind == "received" and len(messages) > 1:
            self._report.learn_from(self._name_at(ip, messages))

    def _report_message(self, kind: str, ip: int, messages: Sequence[object]) -> None:
        node, peer, text, tone = self._node, self._name_at(ip, messages), "", "warn"
        match kind, message := messages[0]:
            case "fallback", _:
                text, tone = f"{node} reaches {peer} with a fallback ping over TCP", "good"
                kind, peer = "note", ""
            case _, IndirectPing(seq=seq) if seq >= PROBE_SEQUENCES:
                pass  # the routine test of a relay to a node of an earlier release
            case "sent", IndirectPing(seq=seq, node=target):
                if self._missed != seq:
                    self._missed, text = seq, f"{node} got no ack from {target} in time"
                    self._report.message("note", target, "missed", text, tone)
                text = f"{node} asks {peer} to ping {target}"
            case "received", IndirectPing(seq=seq, node=target) if len(self._relayed) < MAX_RELAYED:
                self._relayed[peer, seq] = target
            case "sent", Ping(requester=requester) if requester:
                text = f"{node} pings {peer} for {requester}"
            case "sent", Ack(seq) if target := self._relayed.pop((peer, seq), ""):
                text, tone = f"{node} passes the ack of {target} on to {peer}", "good"
            case "sent", Nack(seq) if target := self._relayed.pop((peer, seq), ""):
                text, tone = f"{node} reports to {peer} that it got no ack from {target}", "bad"
        self._report.message(kind, peer, _LABELS.get(type(message), "gossip"), text, tone)

    def _name_at(self, ip: int, messages: Sequence[object]) -> str:
        """Name the member at an address; a new one is named only in its own messages."""
        records = [each for each in self._member().members() if each.state is not MemberState.LEFT]
        records += [r for each in messages if isinstance(each, PushPull) for r in each.members]
        known = [(each.name, each.ip, each.meta) for each in records]
        known += [(each.node, each.ip, each.meta) for each in messages if isinstance(each, Alive)]
        for name, real, meta in known:
            # Until a node is known, its emulated address is not translated.
            tags = NodeTags.parse(meta) if NodeTags.are_in(meta) else None
            if ip == real or (tags and ip == tags.ip):
                return name
        return format_ip(ip)

    def belief(self, record: MemberRecord, source: str, via: str) -> Belief:
        """Describe a member's state, how this member came to it, and the route to that member."""
        described, belief = self._beliefs.get(record.name, (None, Belief()))
        # The timer of a suspicion changes without a new record.
        if record != described or record.state is MemberState.SUSPECT:
            belief = self._describe(record, source)
        relays = () if via == record.name else tuple(self._member().path_to(record.name))
        # The kernel's route follows the path a moment later.
        relays = relays if relays[:1] == (via,) else ()
        if (via, relays) != (belief.via, belief.relays):
            belief = belief._replace(via=via, relays=relays)
        self._beliefs[record.name] = record, belief
        return belief

    def _describe(self, record: MemberRecord, source: str) -> Belief:
        node, name, state = self._node, record.name, STATES[record.state]
        verb = "has" if record.state in GONE else "is"
        update = status = f"{name} {verb} {state} (incarnation {record.incarnation})"
        if count := len(_problems_of(record)):
            links = "1 faulty link" if count == 1 else f"{count} faulty links"
            update = f"{name} has {links} (incarnation {record.incarnation})"
        belief = Belief(state, _TONES.get(record.state, "bad"), "", update)
        if name == node:
            return self._own_belief(record, belief, status)
        text = f"{node} learns from {source} that {status}" if source else f"{node}: {status}"
        if record.state is MemberState.DEAD and not source:
            text = f"{node} declares {name} failed: it did not refute the suspicion in time"
        elif suspicion := self._member().suspicion(name):
            if not source:
                paths = " or through ".join(filter(None, ("directly", listed(suspicion.asked))))
                text = f"{node} suspects {name}: no ack, {paths}"
            elif (accuser := next(iter(suspicion.accusers))) != node:
                text = f"{node} learns from {source} that {accuser} suspects {name}"
            about = (
                f"{node} gives {name} {suspicion.until - suspicion.since:.1f} s to refute the "
                f"suspicion raised by {listed(suspicion.accusers)}"
            )
            belief = belief._replace(timer=("suspicion", suspicion.since, suspicion.until, about))
        return belief._replace(text=text)

    def _own_belief(self, record: MemberRecord, belief: Belief, status: str) -> Belief:
        """Describe why this node has sent its newest update."""
        node = self._node
        problems = self._advertised_problems(record)
        if problems:
            self._had_problems_at = record.incarnation
        if record.incarnation == self._member().refuted_with:
            text = f"{node} hears that it is presumed down, and refutes that: {status}"
            return belief._replace(state="refuted", text=text)
        if problems:
            text = f"{node} advertises that {describe_problems(problems)}"
            return belief._replace(state="link update", tone="warn", text=text)
        if self._had_problems_at == record.incarnation - 1:
            text = f"{node} advertises that all its links work again"
            return belief._replace(state="link update", text=text)
        return belief._replace(text=f"{node} announces: {status}")

    def _advertised_problems(self, record: MemberRecord) -> dict[LinkProblem, list[str]]:
        """Return the names of the peers with each problem in a live member's report."""
        found: dict[LinkProblem, list[str]] = {}
        if problems := _problems_of(record):
            names = {each.ip: each.name for each in self._member().members()}
            for address, problem in problems.items():
                found.setdefault(problem, []).append(names.get(address) or format_ip(address))
        return found


def _problems_of(record: MemberRecord) -> dict[int, LinkProblem]:
    """Return the problems that a live member advertises, by the address of the peer."""
    report = parse_report(record.meta) if record.state is MemberState.ALIVE else None
    return report.problems() if report else {}
