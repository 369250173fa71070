"""Capability negotiation: what a session offers, and what both sides support."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.bird.core.config import AddPaths, GracefulRestart
from podwire.agents.bird.core.errors import OPEN_ERROR, BgpPeerError
from podwire.agents.bird.core.messages.capabilities import (
    RECEIVE,
    SEND,
    Capabilities,
    LongLived,
    Negotiated,
    Restart,
)
from podwire.agents.bird.core.net import Afi

if TYPE_CHECKING:
    from podwire.agents.bird.core.config import BgpConfig

_ADD_PATH_BITS: Final = {
    AddPaths.RX: RECEIVE,
    AddPaths.TX: SEND,
    AddPaths.ON: RECEIVE | SEND,
}


def local_capabilities(
    config: BgpConfig, *, restarting: bool = False, preserved: tuple[Afi, ...] = ()
) -> Capabilities:
    """What a protocol announces.  ``preserved``: families whose forwarding outlived a restart."""
    if not config.capabilities:
        return Capabilities()
    afis = [afi for afi in (Afi.IPV4, Afi.IPV6) if config.channel(afi) is not None]
    restart = long_lived = None
    if config.graceful_restart is GracefulRestart.AWARE:
        restart = Restart()
    elif config.graceful_restart is GracefulRestart.ON:
        restart = Restart(
            config.graceful_restart_time_s,
            restarting,
            config.notification_restart,
            tuple((int(afi), afi in preserved) for afi in afis),
        )
    if config.long_lived is GracefulRestart.AWARE:
        long_lived = LongLived()
    elif config.long_lived is GracefulRestart.ON:
        stale_s = config.long_lived_stale_time_s
        long_lived = LongLived(tuple((int(afi), afi in preserved, stale_s) for afi in afis))
    add_path = []
    for afi in afis:
        channel = config.channel(afi)
        assert channel is not None
        if channel.add_paths is not AddPaths.OFF:
            add_path.append((int(afi), _ADD_PATH_BITS[channel.add_paths]))
    return Capabilities(
        families=tuple(int(afi) for afi in afis),
        route_refresh=config.route_refresh,
        extended_message=config.extended_messages,
        restart=restart,
        as4=config.local_as if config.as4 else None,
        add_path=tuple(add_path),
        enhanced_refresh=config.route_refresh,
        long_lived=long_lived,
    )


def negotiate(
    config: BgpConfig, ours: Capabilities, theirs: Capabilities, peer_hold_s: int
) -> Negotiated:
    """Combine two sides; BgpPeerError 2/7 if no family is common."""
    # A speaker that announces no family at all means IPv4 unicast (RFC 4760 §8).
    their_families = theirs.families or (1,)
    our_families = ours.families or tuple(
        int(afi) for afi in (Afi.IPV4, Afi.IPV6) if config.channel(afi) is not None
    )
    families = tuple(Afi(afi) for afi in our_families if afi in their_families)
    if not families:
        raise BgpPeerError(OPEN_ERROR, 7, Capabilities(families=our_families).encode())
    our_paths, their_paths = dict(ours.add_path), dict(theirs.add_path)
    hold = min(config.timers.hold_s, peer_hold_s)
    keepalive = config.timers.keepalive_s
    if keepalive is None:
        keepalive = hold // 3
    elif config.timers.hold_s:
        keepalive = keepalive * hold // config.timers.hold_s
    both_n = (
        ours.restart is not None
        and theirs.restart is not None
        and ours.restart.notification
        and theirs.restart.notification
    )
    refresh = ours.route_refresh and theirs.route_refresh
    return Negotiated(
        families=families,
        as4=ours.as4 is not None and theirs.as4 is not None,
        route_refresh=refresh,
        enhanced_refresh=refresh and ours.enhanced_refresh and theirs.enhanced_refresh,
        extended_message=ours.extended_message and theirs.extended_message,
        add_path_rx=tuple(
            afi
            for afi in families
            if our_paths.get(afi, 0) & RECEIVE and their_paths.get(afi, 0) & SEND
        ),
        add_path_tx=tuple(
            afi
            for afi in families
            if our_paths.get(afi, 0) & SEND and their_paths.get(afi, 0) & RECEIVE
        ),
        hold_s=hold,
        keepalive_s=max(1, keepalive) if hold else 0,
        peer_restart=theirs.restart if ours.restart is not None else None,
        peer_long_lived=theirs.long_lived if ours.long_lived is not None else None,
        notification_restart=both_n,
    )
