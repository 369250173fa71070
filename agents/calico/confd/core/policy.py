"""A node's filters for routes to its peers and into its routing table (pure).

They are statements of BIRD's filter language as agents/bird represents them; ``render`` writes them
as text.  Source: projectcalico/calico confd/etc/calico/confd/templates/{bird,bird_ipam,
bird_aggr}.cfg.template.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.bird.core.filters.language import (
    Accept,
    AddCommunity,
    All,
    Attr,
    Call,
    CommunityKind,
    Const,
    Defined,
    Filter,
    If,
    IfnameMatches,
    NetIn,
    NetPattern,
    NextHopIn,
    Reject,
    Set,
)
from podwire.agents.bird.core.net import Net
from podwire.agents.calico.confd.core.route_filters import filter_rules, function_name

if TYPE_CHECKING:
    from podwire.agents.bird.core.filters.language import Condition, Statement
    from podwire.agents.calico.confd.core.peering import Peer
    from podwire.agents.calico.confd.core.plan import BgpPlan
    from podwire.emulator.net.addr import Prefix

TUNNEL: Final = "tunl0"
NEVER: Final = "Never"
KERNEL_FILTER: Final = "calico_kernel_programming"
EXPORT_FUNCTION: Final = "calico_export_to_bgp_peers"
AGGREGATION_FUNCTION: Final = "calico_aggr"
COMMUNITIES_FUNCTION: Final = "apply_communities"
# The devices of overlays for which felix programs the routes itself.
_OVERLAY_DEVICES: Final = ("*.cali", "*.calico")


def inside(cidr: Prefix) -> NetIn:
    """``net ~ C``."""
    return NetIn((NetPattern.inside(Net.of(cidr)),))


def exactly(cidr: Prefix) -> NetIn:
    """``net = C``."""
    return NetIn((NetPattern.exactly(Net.of(cidr)),))


def communities(plan: BgpPlan) -> tuple[Statement, ...]:
    """Add communities to routes of the configured prefixes."""
    return tuple(
        If(
            inside(each.cidr),
            tuple(
                AddCommunity(
                    CommunityKind.STANDARD if len(value) == 2 else CommunityKind.LARGE, value
                )
                for value in each.values
            ),
        )
        for each in plan.communities
    )


def aggregation(plan: BgpPlan) -> tuple[Statement, ...]:
    """Announce a node's own blocks, but not the single addresses in them."""
    statements: list[Statement] = []
    for block in plan.blocks:
        statements.append(If(exactly(block), (Accept(),)))
        if block.size > 1:
            statements.append(If(inside(block), (Reject(),)))
    return tuple(statements)


def export_to_peers(plan: BgpPlan, internal: Condition) -> tuple[Statement, ...]:
    """Routes announced to peers: own blocks, service addresses, borrowed addresses of pools."""
    statements: list[Statement] = [
        If(inside(pool.cidr), (Reject(),)) for pool in plan.pools if pool.disable_export
    ]
    statements.append(If(All((internal, IfnameMatches(_OVERLAY_DEVICES))), (Reject(),)))
    statements.append(Call(COMMUNITIES_FUNCTION, communities(plan)))
    statements.append(Call(AGGREGATION_FUNCTION, aggregation(plan)))
    statements += [If(inside(cidr), (Accept(),)) for cidr in plan.service_ranges]
    statements += [If(inside(pool.cidr), (Accept(),)) for pool in plan.pools]
    return tuple(statements)


def kernel_export(plan: BgpPlan) -> tuple[Statement, ...]:
    """Routes written to the node's routing table, and which of them use the tunnel."""
    statements: list[Statement] = [If(inside(cidr), (Reject(),)) for cidr in plan.service_ranges]
    for pool in plan.pools:
        body: tuple[Statement, ...]
        if pool.vxlan_mode != NEVER:
            body = (Reject(),)
        elif plan.version == 6:
            body = (Accept(),)
        elif pool.ipip_mode == "CrossSubnet":
            near = All((Defined(Attr.NEXT_HOP), NextHopIn((Net.of(plan.node.network),))))
            body = (
                If(near, (Set(Attr.KRT_TUNNEL, ""),), (Set(Attr.KRT_TUNNEL, TUNNEL),)),
                Accept(),
            )
        else:
            tunnel = "" if pool.ipip_mode == NEVER else TUNNEL
            body = (Set(Attr.KRT_TUNNEL, tunnel), Accept())
        statements.append(If(inside(pool.cidr), body))
    return (*statements, Accept())


def kernel_filter(plan: BgpPlan) -> Filter:
    """``calico_kernel_programming``."""
    return Filter(kernel_export(plan), KERNEL_FILTER)


def is_internal(plan: BgpPlan, peer: Peer) -> Const:
    """The argument of Calico's filter functions: whether the peer is in the node's own AS."""
    return Const(peer.as_number == plan.as_number)


def export_filter(plan: BgpPlan, peer: Peer) -> Filter:
    """A peer's export filter: first its BGPFilters, then the rules for all peers."""
    return Filter(
        (
            *_calls(plan, peer, "export"),
            Call(EXPORT_FUNCTION, export_to_peers(plan, is_internal(plan, peer))),
            Reject(),
        )
    )


def import_filter(plan: BgpPlan, peer: Peer) -> Filter:
    """A peer's import filter: first its BGPFilters, then everything is accepted."""
    calls = _calls(plan, peer, "import")
    return Filter((*calls, Accept()), "" if calls else "ACCEPT")


def rules_of(plan: BgpPlan, direction: str) -> str:
    """The field of a BGPFilter with the rules for a direction."""
    return f"{direction}V{plan.version}"


def filters_of(plan: BgpPlan, peer: Peer, rules: str) -> tuple[str, ...]:
    """The names of a peer's BGPFilters that have such rules."""
    return tuple(name for name in peer.filters if plan.filters.get(name, {}).get(rules))


def _calls(plan: BgpPlan, peer: Peer, direction: str) -> tuple[Statement, ...]:
    internal, rules = is_internal(plan, peer), rules_of(plan, direction)
    return tuple(
        Call(function_name(name, rules), filter_rules(plan.filters[name], rules, internal))
        for name in filters_of(plan, peer, rules)
    )
