"""Reads the routes of a BGP speaker."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.bird.core.snapshot import route_info

if TYPE_CHECKING:
    from podwire.agents.bird.core.net import Net
    from podwire.agents.bird.core.snapshot import RouteInfo
    from podwire.agents.bird.core.speaker import Speaker


def routes_of(speaker: Speaker, net: Net) -> tuple[RouteInfo, ...]:
    """The routes of exactly one network."""
    paths = speaker.tables[net.afi].paths(net.key)
    return tuple(route_info(net, path, selected=i == 0) for i, path in enumerate(paths))
