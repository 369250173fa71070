"""Translates a node's peers and routes into the configuration of the BGP speaker."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.bird.core.config import (
    BgpConfig,
    ChannelConfig,
    GracefulRestart,
    SpeakerConfig,
    StaticConfig,
    StaticRoute,
    Timers,
)
from podwire.agents.bird.core.filters.language import (
    REJECT_ALL,
    Accept,
    AddCommunity,
    Attr,
    CommunityKind,
    Filter,
    If,
    NetIn,
    NetPattern,
    Reject,
    Set,
)
from podwire.agents.bird.core.net import Net
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.client.announcements import OFF_LINK
from podwire.emulator.net.addr import LOOPBACK6, format_ip, ip_version

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.agents.bird.core.filters.language import Statement
    from podwire.emulator.kube.metallb.advertising import Route
    from podwire.emulator.kube.metallb.model import Peer
    from podwire.emulator.net.addr import Prefix
    from podwire.emulator.net.topology import Address

# MetalLB's default; the shorter hold time of the two ends applies.
HOLD_S: Final = 90
# FRR waits for 120 s, which would look like a lasting failure after `podwire heal`.
CONNECT_S: Final = 2.0
MAX_ERROR_WAIT_S: Final = 8.0
_MULTIHOP: Final = 255


class Rejected(NamedTuple):
    """A peer to which the node does not connect."""

    peer: Peer
    reason: str


def speaker_config(
    ip: int,
    addresses: Sequence[Address],
    peers: Sequence[Peer],
    routes: Sequence[Route],
) -> tuple[SpeakerConfig, list[Rejected]]:
    """Configure the node with the address ``ip``; its interfaces have ``addresses``."""
    router_id = next((peer.router_id for peer in peers if peer.router_id), ip)
    sessions, rejected = [], []
    for peer in peers:
        try:
            if peer.router_id not in (None, router_id):
                raise UsageError(f"another BGPPeer sets routerID to {format_ip(router_id)}")
            if peer.password or peer.password_secret:
                raise UsageError("its password is not emulated; remove it to peer without one")
            own = [route for route in routes if route.is_for(peer)]
            sessions.append(_session(peer, _source(peer, ip, addresses), own))
        except UsageError as error:
            rejected.append(Rejected(peer, str(error)))
    prefixes = sorted({route.prefix for route in routes})
    config = SpeakerConfig(
        router_id,
        tuple(sessions),
        (StaticConfig(tuple(StaticRoute(Net.of(prefix)) for prefix in prefixes)),),
    )
    return config, rejected


def protocol_name(peer: Peer) -> str:
    """Return the name of a peer's session; the speaker's other protocols have no slash."""
    return f"bgppeer/{peer.name}"


class _Source(NamedTuple):
    ip: int
    is_on_link: bool


def _source(peer: Peer, ip: int, addresses: Sequence[Address]) -> _Source:
    """Choose the session's local address; raises UsageError if the node cannot connect."""
    own = {address.ip for address in addresses}
    if peer.address in own:
        raise UsageError("peerAddress is an address of this node")
    if peer.source is not None and peer.source not in own:
        raise UsageError(f"sourceAddress {format_ip(peer.source)} is not an address of this node")
    if ip_version(peer.address or 0) == 6:
        ip = next((x.ip for x in addresses if ip_version(x.ip) == 6 and x.ip != LOOPBACK6), 0)
        if not ip:
            raise UsageError("this node has no IPv6 address")
    near = next((each.ip for each in addresses if (peer.address or 0) in each.subnet), None)
    if near is None and peer.my_asn != peer.peer_asn and not peer.is_multihop:
        raise UsageError(OFF_LINK)
    return _Source(peer.source or near or ip, near is not None)


def _session(peer: Peer, source: _Source, routes: Iterable[Route]) -> BgpConfig:
    channel = ChannelConfig(import_filter=REJECT_ALL, export_filter=_export_filter(routes))
    version = ip_version(source.ip)
    return BgpConfig(
        name=protocol_name(peer),
        neighbor=peer.address or 0,
        peer_as=peer.peer_asn,
        local_as=peer.my_asn,
        source_address=source.ip,
        neighbor_port=peer.port,
        multihop=0 if source.is_on_link else _MULTIHOP,
        timers=_timers(peer),
        ipv4=channel if version == 4 else None,
        ipv6=channel if version == 6 else None,
        graceful_restart=GracefulRestart.OFF,
        long_lived=GracefulRestart.OFF,
    )


def _timers(peer: Peer) -> Timers:
    connect_s = peer.connect_s or CONNECT_S
    return Timers(
        hold_s=HOLD_S if peer.hold_s is None else int(peer.hold_s),
        keepalive_s=max(int(peer.keepalive_s), 1) if peer.keepalive_s else None,
        first_delay_s=0.0,
        connect_delay_s=connect_s,
        connect_retry_s=max(connect_s, MAX_ERROR_WAIT_S if peer.connect_s is None else 0.0),
        error_wait_min_s=connect_s,
        error_wait_max_s=max(connect_s, MAX_ERROR_WAIT_S),
    )


def _export_filter(routes: Iterable[Route]) -> Filter:
    """Accept the routes; a prefix gets the communities of all advertisements that produce it."""
    actions: dict[Prefix, dict[Statement, None]] = {}
    for route in sorted(routes):
        own = actions.setdefault(route.prefix, {})
        if route.local_pref:
            own[Set(Attr.LOCAL_PREF, route.local_pref)] = None
        for value in route.communities:
            kind = CommunityKind.STANDARD if len(value) == 2 else CommunityKind.LARGE
            own[AddCommunity(kind, value)] = None
    groups: dict[tuple[Statement, ...], list[NetPattern]] = {}
    for prefix, own in actions.items():
        groups.setdefault((*own, Accept()), []).append(NetPattern.exactly(Net.of(prefix)))
    return Filter((*(If(NetIn(tuple(nets)), body) for body, nets in groups.items()), Reject()))
