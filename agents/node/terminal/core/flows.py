"""Decides which packets between two nodes begin a flow that is worth showing."""

from __future__ import annotations

from collections import OrderedDict
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.node.terminal.core.headers import ENCRYPTED_SLEEVE
from podwire.emulator.net.wire import sleeve, tcp, udp

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.node.core.probe_samples import ProbeSamples
    from podwire.agents.node.terminal.core.headers import Header, Headers
    from podwire.emulator.net.addr import Prefix

# About 2 MB.  The flow that has been silent for the longest time makes room for a new one.
MAX_FLOWS: Final = 4096
# After this silence, a packet begins a new flow.  It is conntrack's timeout for UDP streams.
IDLE_S: Final = 120.0

_HANDSHAKE: Final = ("TCP [S]", "TCP [S.]")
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


class _Flow(NamedTuple):
    last_seen: float
    # The address and port from which a sample came; None in a user's flow.
    sample_source: tuple[int, int] | None = None


class FlowTable:
    """The recent flows, each with both of its directions.

    A flow is new again with another peer, so a relay shows both hops, and a detour is visible.
    """

    def __init__(self, samples: ProbeSamples) -> None:
        self._samples = samples
        self._flows: OrderedDict[object, _Flow] = OrderedDict()

    def begins_flow(self, inner: Header, peer: str, now: float) -> bool:
        """Record a packet to or from a peer's host address; return whether it is a user's first."""
        source = inner.source, inner.source_port
        ends = source, (inner.destination, inner.destination_port)
        key = (peer, inner.protocol, inner.echo_id, *sorted(ends))
        flow = self._flows.get(key)
        if flow and now - flow.last_seen < IDLE_S and not _may_reuse_ports(inner, flow):
            self._remember(key, _Flow(now, flow.sample_source))
            return False
        if not self._samples.includes(inner.data, now):
            self._remember(key, _Flow(now))
            return True
        # The later packets of a sample's connection lack its identifiers.
        if inner.protocol in (tcp.PROTO, udp.PROTO):
            self._remember(key, _Flow(now, source))
        return False

    def _remember(self, key: object, flow: _Flow) -> None:
        self._flows[key] = flow
        self._flows.move_to_end(key)
        if len(self._flows) > MAX_FLOWS:
            self._flows.popitem(last=False)


def _may_reuse_ports(inner: Header, flow: _Flow) -> bool:
    """Return whether a packet with the ports of a sample could be the first of a user's flow."""
    if flow.sample_source is None:
        return False
    if inner.protocol == tcp.PROTO:
        return inner.summary in _HANDSHAKE
    return flow.sample_source == (inner.source, inner.source_port)
