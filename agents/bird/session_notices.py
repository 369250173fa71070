"""Logs BGP sessions that come up or go down."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.bird.core.errors import CEASE, error_text
from podwire.agents.bird.core.events import SessionDown, SessionUp
from podwire.emulator.base.silence import Countdown

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from podwire.agents.bird.core.events import Event
    from podwire.agents.bird.core.speaker import Speaker

# A keepalive is missing after this many intervals.
KEEPALIVE_MARGIN: Final = 1.25


class SessionNotices:
    """Logs with ``log_event(kind, what)``; ``name_of`` describes a neighbour by its address."""

    def __init__(
        self, speaker: Speaker, log_event: Callable[[str, str], None], name_of: Callable[[int], str]
    ) -> None:
        self._speaker = speaker
        self._log_event = log_event
        self._name_of = name_of

    def event(self, event: Event) -> None:
        """Handle an event of the speaker."""
        match event:
            case SessionUp(peer):
                self._log_event("BGP session up", self._neighbor(peer))
            case SessionDown(peer):
                kept = "; keeping its routes during graceful restart" if event.graceful else ""
                what = f"{self._neighbor(peer)}: {_reason(event)}{kept}"
                self._log_event("BGP session down", what)

    def _neighbor(self, protocol: str) -> str:
        peer = self._speaker.peers.get(protocol)
        return protocol if peer is None else self._name_of(peer.config.neighbor)


def hold_timers(speaker: Speaker, name_of: Callable[[int], str]) -> Iterator[Countdown]:
    """Yield the hold timer of each established session."""
    for peer in speaker.peers.values():
        session = peer.session
        if session is None or session.negotiated is None or session.timers.hold_at is None:
            continue
        hold_s, expires_at = session.negotiated.hold_s, session.timers.hold_at
        # The neighbour's keepalive interval is unknown: a third of the hold time, or like ours.
        overdue_s = max(hold_s / 3, session.negotiated.keepalive_s) * KEEPALIVE_MARGIN
        yield Countdown(name_of(peer.config.neighbor), expires_at - hold_s + overdue_s, expires_at)


def _reason(event: SessionDown) -> str:
    if event.reason:
        return event.reason
    code, subcode = event.notification[:2] or (CEASE, 0)
    return f"Sent: {error_text(code, subcode)}"
