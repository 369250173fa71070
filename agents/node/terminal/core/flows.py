"""Decides which packets between two nodes begin a flow that is worth showing."""

from __future__ import annotations

from collections import OrderedDict
from typing import TYPE_CHECKING, Final

from podwire.agents.node.terminal.core.headers import ENCRYPTED_SLEEVE
from podwire.emulator.net.wire import sleeve

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.node.terminal.core.headers import Header, Headers
    from podwire.emulator.net.addr import Prefix

# About 2 MB.  The flow that has been silent for the longest time makes room for a new one.
MAX_FLOWS: Final = 4096
# After this silence, a packet begins a new flow.  It is conntrack's timeout for UDP streams.
IDLE_S: Final = 120.0

_BGP_PORT: Final = 179
_BFD_PORT: Final = 3784
_GOSSIP_PORT: Final = 7946
_ROUTING_PORTS: Final = frozenset((_BGP_PORT, _BFD_PORT, _GOSSIP_PORT, sleeve.PORT))


def is_routing_traffic(headers: Headers, node_networks: Sequence[Prefix]) -> bool:
    """Return whether a packet belongs to the routing protocols, which have their own lines."""
    inner = headers[0]
    ports = set(inner.quoted_ports or (inner.source_port, inner.destination_port))
    if ports.isdisjoint(_ROUTING_PORTS) or inner.summary == ENCRYPTED_SLEEVE:
        return False
    if len(headers) > 1:
        # Gossip tests its tunnels with pings inside them.
        return ports == {_GOSSIP_PORT}
    return any(inner.source in each and inner.destination in each for each in node_networks)


class FlowTable:
    """The recent flows, each with both of its directions.

    A flow is new again with another peer, so a relay shows both hops, and a detour is visible.
    """

    def __init__(self) -> None:
        self._last_seen: OrderedDict[object, float] = OrderedDict()

    def begins_flow(self, inner: Header, peer: str, now: float) -> bool:
        """Record a packet to or from a peer's host address; return whether it is the first."""
        ends = (inner.source, inner.source_port), (inner.destination, inner.destination_port)
        key = (peer, inner.protocol, inner.echo_id, *sorted(ends))
        last_seen = self._last_seen.pop(key, None)
        self._last_seen[key] = now
        if len(self._last_seen) > MAX_FLOWS:
            self._last_seen.popitem(last=False)
        return last_seen is None or now - last_seen >= IDLE_S
