"""Describes a BGP speaker's messages and sessions for the map's view of the protocol."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.agents.bird.core.messages.message import Notification
from podwire.agents.pod_network.protocol import Belief, ProtocolReport, belief_of
from podwire.emulator.net.addr import parse_address

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.agents.bird.wire_speaker import WireSpeaker

_LABELS: Final = dict(
    enumerate(("OPEN", "UPDATE", "NOTIFICATION", "KEEPALIVE", "ROUTE-REFRESH"), 1)
)


class BgpWatcher:
    """A ``MessageTap`` that feeds a report until its viewer leaves."""

    def __init__(self, report: ProtocolReport, bird: WireSpeaker) -> None:
        self._report, self._bird, report.beliefs = report, bird, self._beliefs
        report.cleanup.callback(bird.update_tap)
        report.listen(bird.watchers, self)
        bird.update_tap()

    def message(
        self, peer: str, connection: int, kind: int, body: bytes, *, received: bool, now: float
    ) -> None:
        """See ``MessageTap``; a protocol that was removed still sends its NOTIFICATION."""
        if self._bird.speaker and (protocol := self._bird.speaker.peers.get(peer)):
            peer = self._bird.short_name(protocol.config.neighbor)
        label, tone = _LABELS[kind], ""
        text = "" if label == "KEEPALIVE" else f"{self._report.node} sends {label} to {peer}"
        if label == "NOTIFICATION":
            text, tone = f"{text}: {Notification.parse(body).text}", "bad"
        self._report.message("received" if received else "sent", peer, label, text, tone)

    def _beliefs(self, source: str) -> Iterator[tuple[str, Belief]]:
        """Yield the sessions; a peer has a route if it is the next hop of one in the kernel."""
        now, wants = asyncio.get_running_loop().time(), self._bird.wants("")
        hops = {self._bird.short_name(each.peer) for each in wants.routes if each.peer}
        yield from ((each, Belief(via=each)) for each in sorted(hops))
        for session in wants.sessions:
            if session["protocol"] == "BGP":
                peer = self._bird.short_name(parse_address(session["address"]))
                belief = belief_of(self._report.node, peer, session, now)
                yield peer, belief._replace(via=peer if peer in hops else "")
