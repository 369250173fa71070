"""Describes a BGP speaker's messages and sessions for the map and the node's terminal."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.agents.bird.core.messages.message import NOTIFICATION
from podwire.agents.bird.core.messages.summary import summarize
from podwire.agents.pod_network.protocol import Belief, ProtocolReport, belief_of
from podwire.emulator.net.addr import ip_version, parse_address

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.agents.bird.core.net import Afi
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
        if kind == NOTIFICATION and self._report.is_log:
            return  # bird logs each error, and the reason why a session is down
        with_path_ids: tuple[Afi, ...] = ()
        transport = ""
        if self._bird.speaker and (protocol := self._bird.speaker.peers.get(peer)):
            neighbor = protocol.config.neighbor
            peer = self._bird.short_name(neighbor)
            transport = " over IPv6" if ip_version(neighbor) == 6 else ""
            if protocol.session is not None and (agreed := protocol.session.negotiated):
                with_path_ids = agreed.add_path_rx if received else agreed.add_path_tx
        label, text = _LABELS[kind], ""
        contents = summarize(kind, body, with_path_ids)
        # A KEEPALIVE is routine, and so is the empty UPDATE that follows a session's first routes.
        if contents or label == "ROUTE-REFRESH":
            action = f"receives {label} from" if received else f"sends {label} to"
            text = f"{self._report.node} {action} {peer}{transport}"
            text += f": {contents}" if contents else ""
        tone = "bad" if kind == NOTIFICATION else ""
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
