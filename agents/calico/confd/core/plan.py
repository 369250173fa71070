"""One node's complete BGP configuration, independent of its format (pure)."""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.calico.confd.core.peering import Peer, peers_of
from podwire.agents.calico.confd.core.services import announced
from podwire.agents.calico.confd.core.state import DEFAULT_PORT
from podwire.agents.calico.resources.net import cidr_or_none
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.values import value_class
from podwire.emulator.net.addr import Prefix, parse_ip

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.agents.bird.core.config import BfdOptions
    from podwire.agents.calico.confd.core.services import Service
    from podwire.agents.calico.confd.core.state import BgpNode, BgpPool, State

# The value of CALICO_ROUTER_ID that derives the router ID from the node's name.
ROUTER_ID_HASH: Final = "hash"


@value_class
class Communities:
    """The communities of routes inside ``cidr``: pairs, or triples for large communities."""

    cidr: Prefix
    values: tuple[tuple[int, ...], ...]


@value_class
class BgpPlan:
    """The configuration that both ``speaker_config`` and ``render`` write."""

    node: BgpNode
    router_id: int
    as_number: int
    listen_port: int
    bind_to_node: bool
    ignored_interfaces: tuple[str, ...]
    peers: tuple[Peer, ...]
    filters: Mapping[str, Mapping[str, Any]]
    blocks: tuple[Prefix, ...]
    service_routes: tuple[Prefix, ...]
    service_ranges: tuple[Prefix, ...]
    pools: tuple[BgpPool, ...]
    communities: tuple[Communities, ...]
    log_level: str
    problems: tuple[str, ...]
    # BFD with every peer that has a source address; None: no BFD.
    bfd: BfdOptions | None = None
    # The hold time that the files state; None if the speaker has BIRD's default.
    hold_s: int | None = None

    @property
    def version(self) -> int:
        """The IP version of the speaker that it configures."""
        return self.node.network.version

    def is_reflector_for(self, peer: Peer) -> bool:
        """True if the peer is this node's route reflector client."""
        return (
            bool(self.node.cluster_id)
            and peer.as_number == self.as_number
            and peer.cluster_id != self.node.cluster_id
        )


def make_plan(
    state: State,
    node_name: str,
    services: Sequence[Service] = (),
    *,
    router_id: str = "",
    bfd: BfdOptions | None = None,
    hold_s: int | None = None,
) -> BgpPlan | None:
    """Compute a node's configuration; None for a node without an address of the state's family.

    ``router_id`` is calico-node's CALICO_ROUTER_ID: an address, "hash", or "" for the node's own
    (for IPv6, the hash).  Raises UsageError for any other text.
    """
    own = state.node(node_name)
    if own is None:
        return None
    # Fields of the node's own BGPConfiguration override those of "default".
    config = {**state.config, **state.node_configs.get(node_name, {})}
    peers, problems = peers_of(state, own)
    missing = [
        f"BGPFilter {name} of peer {peer.name} does not exist: no routes are filtered"
        for peer in peers
        for name in peer.filters
        if name not in state.filters
    ]
    services_out = announced(config, services, node_name, own.labels, own.network.version)
    used = dict.fromkeys(name for peer in peers for name in peer.filters if name in state.filters)
    return BgpPlan(
        node=own,
        router_id=_router_id(own, router_id),
        as_number=state.as_of(own),
        listen_port=state.port_of(own) or DEFAULT_PORT,
        bind_to_node=config.get("bindMode") == "NodeIP",
        ignored_interfaces=tuple(config.get("ignoredInterfaces") or ()),
        peers=peers,
        filters={name: state.filters[name] for name in sorted(used)},
        blocks=state.blocks.get(node_name, ()),
        service_routes=services_out.routes,
        service_ranges=services_out.ranges,
        pools=state.pools,
        communities=_communities(config, own.network.version),
        log_level=str(config.get("logSeverityScreen") or "Info"),
        problems=(*state.problems, *problems, *missing),
        bfd=bfd,
        hold_s=hold_s,
    )


def _router_id(own: BgpNode, wanted: str) -> int:
    if not wanted and own.network.version == 4:
        return own.ip
    if wanted not in ("", ROUTER_ID_HASH):
        try:
            return parse_ip(wanted)
        except UsageError as error:
            raise UsageError(f"router id: {error} (or 'hash')") from None
    # Derived from the name's hash, without multicast and reserved addresses.
    octets = bytearray(hashlib.sha256(own.name.encode()).digest()[:4])
    if octets[0] > 223:
        octets[0] -= 32
    return int.from_bytes(octets, "big")


def _communities(config: Mapping[str, Any], version: int) -> tuple[Communities, ...]:
    """Parse prefixAdvertisements; a community is a name from ``communities`` or a value."""
    named = {each.get("name"): each.get("value") for each in config.get("communities") or ()}
    found = []
    for advertisement in config.get("prefixAdvertisements") or ():
        cidr = cidr_or_none(str(advertisement.get("cidr")))
        if cidr is None:
            continue
        values = []
        for value in advertisement.get("communities") or ():
            parts = str(named.get(value, value)).split(":")
            if len(parts) in (2, 3) and all(part.isdigit() for part in parts):
                values.append(tuple(int(part) for part in parts))
        if values and cidr.version == version:
            found.append(Communities(cidr, tuple(values)))
    return tuple(found)
