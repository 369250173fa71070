"""Connects the API server's dashboard to a cluster's topology events and its live map.

Every start imports this module, so it imports the map only when a page asks for it.
"""

from __future__ import annotations

import functools
from dataclasses import replace
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    from podwire.agents.apiserver.config import ApiServerConfig
    from podwire.emulator.net.events import Event
    from podwire.map.source import MapSource


def with_feeds(config: ApiServerConfig, cluster: str) -> ApiServerConfig:
    """Return an API server's configuration with the data sources of its dashboard."""
    return replace(
        config,
        topology_events=functools.partial(_topology_events, cluster),
        map_frames=lambda query: _map_source(cluster).frames(query),
    )


def _topology_events(cluster: str) -> AsyncGenerator[Event]:
    from podwire.cluster.client.topology import events_of

    return events_of(cluster)


@functools.cache
def _map_source(cluster: str) -> MapSource:
    from podwire.map.source import MapSource

    return MapSource(cluster)
