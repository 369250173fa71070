"""Describes a member's messages and beliefs for the map's view of the protocol."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.gossip.core.member import GONE
from podwire.agents.gossip.core.messages import Ack, Alive, IndirectPing, Nack, Ping
from podwire.agents.gossip.core.prober import MAX_RELAYED
from podwire.agents.gossip.core.streams import MemberRecord, MemberState, PushPull
from podwire.agents.gossip.core.tags import NodeTags
from podwire.agents.gossip.parts.reports import STATES
from podwire.agents.pod_network.protocol import Belief, ProtocolReport
from podwire.emulator.base.text.phrases import listed
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.agents.gossip.core.membership import Membership

_LABELS: Final = {
    Ping: "ping",
    Ack: "ack",
    IndirectPing: "ping-req",
    Nack: "nack",
    PushPull: "sync",
}
_TONES: Final = {MemberState.ALIVE: "good", MemberState.SUSPECT: "warn"}


class GossipWatcher:
    """One of ``Membership.watchers``; ``member`` returns that of the daemon's current run."""

    def __init__(self, report: ProtocolReport, member: Callable[[], Membership]) -> None:
        self._report, self._node, self._member = report, report.node, member
        # The probe of the last ping-req, and the targets of others' requests by sender and probe.
        self._missed = 0
        self._relayed: dict[tuple[str, int], str] = {}

    def __call__(self, kind: str, ip: int, messages: Sequence[object]) -> None:
        if not messages:
            self._report.compare()
            return
        node, peer, text, tone = self._node, self._name_at(ip, messages), "", "warn"
        match kind, message := messages[0]:
            case "fallback", _:
                text, tone = f"{node} reaches {peer} with a fallback ping over TCP", "good"
                kind, peer = "note", ""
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
        """Describe a member's state, and how this member came to it."""
        node, name, state = self._node, record.name, STATES[record.state]
        verb = "has" if record.state in GONE else "is"
        update = f"{name} {verb} {state} (incarnation {record.incarnation})"
        belief = Belief(state, _TONES.get(record.state, "bad"), "", update, via)
        text = f"{node} learns from {source} that {update}" if source else f"{node}: {update}"
        if name == node and record.incarnation == self._member().refuted_with:
            belief = belief._replace(state="refuted")
            text = f"{node} hears that it is presumed down, and refutes that: {update}"
        elif name == node:
            text = f"{node} announces: {update}"
        elif record.state is MemberState.DEAD and not source:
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
