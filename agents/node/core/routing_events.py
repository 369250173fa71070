"""Describes the difference between two routing states of a node as events."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.emulator.host.control.routing_state import NodeEvent

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.host.control.routing_state import Route, RoutingState, Session, Subnet


def events_between(old: RoutingState, new: RoutingState, at: float) -> Iterator[NodeEvent]:
    """Yield the changes, with those of routes last, since the others cause them."""
    yield from _session_events(old.sessions, new.sessions, at)
    yield from _subnet_events(old.subnets, new.subnets, "removed", at)
    yield from _subnet_events(new.subnets, old.subnets, "added", at)
    if old.routes != new.routes:
        yield from _route_events(old.routes, new.routes, "removed", at)
        yield from _route_events(new.routes, old.routes, "added", at)


def _session_events(
    old: Sequence[Session], new: Sequence[Session], at: float
) -> Iterator[NodeEvent]:
    remaining = {(each.protocol, each.address) for each in new}
    for each in old:
        if (each.protocol, each.address) not in remaining:
            yield _session_event(replace(each, state="removed", via=None, error=None), at)
    known = {(each.protocol, each.address, each.state, each.via) for each in old}
    for each in new:
        if (each.protocol, each.address, each.state, each.via) not in known:
            yield _session_event(each, at)


def _session_event(session: Session, at: float) -> NodeEvent:
    text = f"{session.protocol} peer {session.peer} ({session.address}): {session.state}"
    if session.via:
        text += f", via {session.via}"
    if session.error:
        text += f" ({session.error})"
    return NodeEvent(at, "session", session.state, peer=session.peer, via=session.via, text=text)


def _subnet_events(
    subnets: Sequence[Subnet], others: Sequence[Subnet], state: str, at: float
) -> Iterator[NodeEvent]:
    """Yield an event for each of ``subnets`` that is not among ``others``."""
    for prefix in (each.prefix for each in subnets if each not in others):
        yield NodeEvent(at, "subnet", state, prefix=prefix, text=f"subnet {prefix}: {state}")


def _route_events(
    routes: Sequence[Route], others: Sequence[Route], state: str, at: float
) -> Iterator[NodeEvent]:
    """Yield an event for each of ``routes`` that is not among ``others``."""
    # The kernel does not have ``via``: a route stays the same when its gateway gets a name.
    unchanged = {replace(each, via=None) for each in others}
    for route in routes:
        if replace(route, via=None) not in unchanged:
            text = f"route to {route.prefix}"
            if next_hop := route.via or route.gateway:
                text += f" via {next_hop}"
            text += f": {state}"
            yield NodeEvent(at, "route", state, prefix=route.prefix, via=route.via, text=text)
