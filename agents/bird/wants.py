"""The routes and sessions of a speaker, for diagnosis."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.bird.core.net import Net
from podwire.agents.bird.core.snapshot import peer_state
from podwire.agents.bird.netlink import namespace_route
from podwire.emulator.host.control.wants import (
    DISABLED,
    WantedRoute,
    Wants,
    restart_command,
    session,
)
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.faults import BIRD
from podwire.emulator.net.stack.ip.fib import Route

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.agents.bird.core.machine.kernel import KernelProtocol
    from podwire.agents.bird.core.session.peer import Peer
    from podwire.agents.bird.ctl.core.show_daemon import BfdRow
    from podwire.emulator.host.control.node_state import Session


def bird_wants(kernel: KernelProtocol | None, sessions: list[Session]) -> Wants:
    """Declare the routes that bird has exported to the kernel, and those that it rejected."""
    routes = []
    if kernel is not None:
        installed = map(namespace_route, kernel.installed.values())
        routes = [WantedRoute(route, route.gateway or 0) for route in installed]
        for key, error in kernel.rejected.items():
            net = Net.from_key(kernel.channel.afi, key)
            routes.append(WantedRoute(Route(net.prefix), problem=error))
    return Wants(BIRD, restart_command(BIRD), routes=routes, sessions=sessions)


def bird_sessions(peers: Iterable[Peer], bfd: Iterable[BfdRow], now: float) -> list[Session]:
    """Return the BGP sessions that the configuration enables, and the BFD sessions."""
    found: list[Session] = [
        {
            **_bgp_session(peer, now),
            "local_as": config.local_as,
            "peer_as": config.peer_as,
            "is_reflector": config.rr_client,
        }
        for peer in peers
        if not (config := peer.config).disabled
    ]
    found += [session(BIRD, "BFD", row.neighbor, row.state, up=row.state == "Up") for row in bfd]
    return found


def _bgp_session(peer: Peer, now: float) -> Session:
    address, state = format_ip(peer.config.neighbor), peer_state(peer)
    connection = peer.session
    if connection is None:
        error = "".join(peer.last_error) if peer.enabled else DISABLED
        timer = _next_timer(peer, now)
        return session(BIRD, "BGP", address, state, up=False, error=error, timer=timer)
    hold_at, negotiated = connection.timers.hold_at, connection.negotiated
    if hold_at is None or negotiated is None:
        return session(BIRD, "BGP", address, state, up=True)
    # Each message restarts the hold timer.
    timer = ("BGP hold timer", hold_at - now)
    silent_s = negotiated.hold_s - timer[1]
    return session(BIRD, "BGP", address, state, up=True, timer=timer, silent_for_s=silent_s)


def _next_timer(peer: Peer, now: float) -> tuple[str, float]:
    """The most significant timer of a session that is down."""
    timers = [
        ("BGP graceful restart timer", peer.exchange.neighbor_restart.until),
        ("BGP error wait", peer.error_wait.until),
    ]
    for connection in (peer.connections.outgoing, peer.connections.incoming):
        if connection is not None:
            timers += [
                ("BGP connect delay", connection.timers.delay_at),
                ("BGP connect retry timer", connection.timers.retry_at),
                ("BGP hold timer", connection.timers.hold_at),
            ]
    return next(((name, at - now) for name, at in timers if at is not None), ("", 0.0))
