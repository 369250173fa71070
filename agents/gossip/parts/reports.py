"""Describes the members of the gossip network for the log, the status and the diagnosis."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.gossip.core.streams import MemberState
from podwire.agents.gossip.core.tags import NodeTags
from podwire.agents.gossip.network import GOSSIP
from podwire.emulator.base.silence import format_left
from podwire.emulator.host.control.wants import session
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.agents.gossip.core.membership import Membership
    from podwire.agents.gossip.core.streams import MemberRecord
    from podwire.emulator.host.control.node_state import Session

# serf's words for the states of members.
STATES: Final = {
    MemberState.ALIVE: "alive",
    MemberState.SUSPECT: "suspect",
    MemberState.DEAD: "failed",
    MemberState.LEFT: "left",
}


def detours(membership: Membership) -> Mapping[str, str]:
    """Return the nodes with a broken link, and the nodes that forward their packets."""
    return {
        name: helper
        for name, helper in membership.helpers.items()
        if (record := membership.member(helper)) is not None and NodeTags.are_in(record.meta)
    }


def member_sessions(
    membership: Membership, address_of: Callable[[MemberRecord], int], now: float
) -> list[Session]:
    """Return the member list as sessions; see ``Session.membership`` for those that are none."""
    sessions = []
    for member in membership.members():
        entry = _session(membership, member, address_of(member), now)
        if member.name == membership.own.name:
            entry["membership"] = "self"
        elif member.state is MemberState.LEFT:
            entry["membership"] = "left"
        sessions.append(entry)
    return sessions


def _session(membership: Membership, member: MemberRecord, ip: int, now: float) -> Session:
    """Return the state of a member at the address ``ip`` as a session."""
    suspected = membership.suspicion(member.name)
    helper = membership.helpers.get(member.name)
    return session(
        GOSSIP,
        "gossip",
        format_ip(ip),
        STATES[member.state],
        up=member.state is MemberState.ALIVE,
        error=f"no response on the direct link; {helper} reaches it" if helper else "",
        timer=("suspicion timeout", suspected.until - now) if suspected else ("", 0.0),
        silent_for_s=now - suspected.since if suspected else 0.0,
    )


def member_faults(membership: Membership) -> list[str]:
    """Report that this member has left, and the members that are suspected or have failed."""
    faults = []
    if membership.own.state is MemberState.LEFT:
        faults.append(
            "has left the gossip cluster after 'serf leave'; run 'systemctl restart gossip' "
            "on the node"
        )
    for state in (MemberState.SUSPECT, MemberState.DEAD):
        names = [member.name for member in membership.members() if member.state is state]
        if names:
            faults.append(f"{STATES[state]}: {', '.join(names)}")
    return faults


def path_faults(membership: Membership) -> list[str]:
    """Report the members that do not respond on the direct link."""
    faults, forwarded = [], detours(membership)
    for name, helper in sorted(membership.helpers.items()):
        if name in forwarded:
            faults.append(f"{name} is reachable through {helper}: no response on the direct link")
        else:
            faults.append(
                f"{name} is unreachable: no response on the direct link; only {helper} "
                "reaches it, and does not forward packets"
            )
    return faults


def state_change(membership: Membership, name: str, accuser: str) -> str:
    """Return the log's details on a member whose state has changed."""
    text = name if accuser in ("", name) else f"{name} (reported by {accuser})"
    if suspicion := membership.suspicion(name):
        left_s = suspicion.until - suspicion.since
        text += (
            f"; suspicion timer expires in {format_left(left_s)} or, if others confirm, sooner; "
            "then the member is failed"
        )
    return text


def path_change(membership: Membership, name: str, helper: str) -> str:
    """Return the log's details on a member that is now reached directly or by ``helper``."""
    if not helper:
        return f"{name} is reachable directly"
    if name in detours(membership):
        return f"{name} is reachable through {helper}; the direct link is broken"
    return f"{name} is unreachable from all nodes; only {helper} reaches it"
