"""Answers the diagnosis's questions about a failed connection, from the gossip daemon's state."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.gossip.core.streams import MemberState
from podwire.agents.gossip.settings import GOSSIP
from podwire.emulator.host.control.reasons import Reason
from podwire.emulator.net.addr import parse_address

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.agents.gossip.core.membership import Membership
    from podwire.agents.gossip.core.routing import PodRoutes
    from podwire.agents.gossip.node.subnets import OwnSubnets
    from podwire.agents.gossip.settings import GossipNetworkSettings
    from podwire.emulator.host.control.reasons import Question
    from podwire.emulator.net.addr import Prefix


class DaemonState(NamedTuple):
    """What one node's daemon knows; its pods get addresses from the subnets ``in_use``."""

    network: GossipNetworkSettings
    member: Membership
    routes: PodRoutes
    subnets: OwnSubnets
    in_use: Sequence[Prefix]


def explain(question: Question, state: DaemonState, now: float) -> Iterator[Reason]:
    """Report that this member has left, if the traffic is that of its pods or to other pods."""
    own = state.member.own
    ip = parse_address(question.address)
    is_sender = own.name == question.path[-1] and any(
        ip in each for each in state.network.pod_cidrs
    )
    is_affected = is_sender != any(ip in each for each in state.in_use)
    if is_affected and own.state is MemberState.LEFT:
        cause = (
            f"The {GOSSIP} daemon of {own.name} has left the cluster ('serf leave'), so the other "
            "nodes have no routes to its pods."
        )
        command = "podwire", "exec", own.name, "--", "systemctl", "restart", GOSSIP
        yield Reason("session-down", cause, "Make it join again", [command])
