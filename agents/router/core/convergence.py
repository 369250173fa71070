"""Determines whether a router still has routes to exchange."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.bird.core.speaker import Speaker


def has_exchanged(speaker: Speaker, is_required: Callable[[int], bool]) -> bool:
    """Whether the sessions with the required neighbors are up, and no work is left."""
    required = (
        peer
        for peer in speaker.peers.values()
        if peer.enabled and (peer.config.passive or is_required(peer.config.neighbor))
    )
    return not speaker.has_work and all(peer.session is not None for peer in required)


def updates_received(speaker: Speaker) -> int:
    """Count the announcements and withdrawals of the current sessions."""
    return sum(
        channel.stats.imp_updates_received + channel.stats.imp_withdraws_received
        for peer in speaker.peers.values()
        for channel in peer.exchange.channels.values()
    )
