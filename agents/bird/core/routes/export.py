"""Which routes may be sent to a peer, and with which attributes.

Source: BIRD's proto/bgp/attrs.c (bgp_preexport, bgp_update_attrs), RFC 4271 §5.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.bird.core.config import Dest, NextHopRule
from podwire.agents.bird.core.filters.evaluation import FRESH_MED, FRESH_NEXT_HOP
from podwire.agents.bird.core.filters.language import Source
from podwire.agents.bird.core.messages.attributes import (
    DEFAULT_LOCAL_PREF,
    GRACEFUL_SHUTDOWN,
    LLGR_STALE,
    NO_ADVERTISE,
    NO_EXPORT,
    NO_EXPORT_SUBCONFED,
    Attrs,
    has_community,
    path_prepend,
)
from podwire.agents.bird.core.net import is_link_local

if TYPE_CHECKING:
    from podwire.agents.bird.core.config import ChannelConfig
    from podwire.agents.bird.core.filters.evaluation import FilterVerdict
    from podwire.agents.bird.core.path import Path, RouteSource


class ExportContext(NamedTuple):
    """The settings of a session for the export of routes; ``next_hop`` is our address."""

    internal: bool
    local_as: int
    as4: bool
    limit: int
    next_hop: bytes
    rr_client: bool = False
    cluster_id: int = 0
    rs_client: bool = False
    long_lived: bool = False
    graceful_shutdown: bool = False
    default_local_pref: int = DEFAULT_LOCAL_PREF
    # The interface to a neighbour without ``multihop``, and its address; empty for others, so that
    # their contexts are equal and share filter results.
    single_hop_dev: str = ""
    neighbor: bytes = b""


def may_export(path: Path, peer: RouteSource, context: ExportContext) -> bool:
    """bgp_preexport: split horizon, iBGP rules, well-known communities."""
    source = path.channel
    if source is peer:
        return False
    if (
        source.source is Source.BGP
        and context.internal
        and not source.external
        and not context.rr_client
        and not source.cluster_id
    ):
        return False
    communities = path.attrs.communities
    if communities:
        if has_community(communities, NO_ADVERTISE):
            return False
        if not context.internal and (
            has_community(communities, NO_EXPORT) or has_community(communities, NO_EXPORT_SUBCONFED)
        ):
            return False
        if not context.long_lived and has_community(communities, LLGR_STALE):
            return False
    return True


def exported_attributes(
    verdict: FilterVerdict, path: Path, context: ExportContext, config: ChannelConfig
) -> Attrs:
    """The attributes with which a route is announced (bgp_update_attrs)."""
    attrs = verdict.attrs
    source = path.channel
    med, local_pref, as_path = attrs.med, attrs.local_pref, attrs.as_path
    originator, clusters, extended = (
        attrs.originator_id,
        attrs.cluster_list,
        attrs.ext_communities,
    )
    if context.internal:
        if local_pref is None:
            local_pref = context.default_local_pref
        if source.source is Source.BGP and not source.external:
            if originator is None:
                originator = source.router_id
            cluster = context.cluster_id if context.rr_client else source.cluster_id
            clusters = cluster.to_bytes(4, "big") + clusters
    else:
        local_pref, originator, clusters = None, None, b""
        if not context.rs_client:
            as_path = path_prepend(as_path, context.local_as)
            if not verdict.fresh & FRESH_MED:
                med = None
        extended = _transitive(extended)
    communities = attrs.communities
    if context.graceful_shutdown and not has_community(communities, GRACEFUL_SHUTDOWN):
        communities += GRACEFUL_SHUTDOWN.to_bytes(4, "big")
    return Attrs(
        attrs.origin or 0,
        as_path,
        _next_hop(verdict, path, context, config),
        med,
        local_pref,
        attrs.atomic_aggregate,
        attrs.aggregator,
        communities,
        originator,
        clusters,
        extended,
        attrs.large_communities,
        attrs.unknown,
        preference=0,
    )


def _transitive(extended: bytes) -> bytes:
    """Extended communities that may cross an AS border (RFC 4360 §2)."""
    parts = [extended[at : at + 8] for at in range(0, len(extended), 8)]
    return b"".join(part for part in parts if not part[0] & 0x40)


def _next_hop(
    verdict: FilterVerdict, path: Path, context: ExportContext, config: ChannelConfig
) -> bytes:
    """NEXT_HOP by RFC 4271 §5.1.3 with BIRD's choices (bgp_use_next_hop, bgp_use_gateway)."""
    have = verdict.attrs.next_hop
    if len(have) > 4 and not (path.nexthops and path.nexthops[0].dev == context.single_hop_dev):
        # A link-local address is valid only on its link (RFC 2545 §3).
        have = have[:16]
    if is_link_local(have[:16]):
        return context.next_hop
    same_size = len(have) in ((4,) if len(context.next_hop) == 4 else (16, 32))
    if config.next_hop is not NextHopRule.SELF:
        if have and same_size:
            if (
                config.next_hop is NextHopRule.KEEP
                or verdict.fresh & FRESH_NEXT_HOP
                or context.internal
                or context.rs_client
            ):
                return have
            if path.nexthops and _is_third_party(have, path.nexthops[0].dev, context):
                return have
        elif path.dest is Dest.UNICAST and len(path.nexthops) == 1 and path.hop is None:
            nexthop = path.nexthops[0]
            if (
                nexthop.gateway
                and not is_link_local(nexthop.gateway)
                and (context.internal or _is_third_party(nexthop.gateway, nexthop.dev, context))
            ):
                return nexthop.gateway
    return context.next_hop


def _is_third_party(hop: bytes, dev: str, context: ExportContext) -> bool:
    """True for a third router on the neighbour's link, which it can reach without us."""
    return dev == context.single_hop_dev != "" and hop[:16] != context.neighbor
