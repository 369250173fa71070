"""Mistakes in MetalLB's BGPPeers, which the errors of the speakers' sessions reveal."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core.finding import Depth, FindingKind, about_machine
from podwire.emulator.diagnosis.core.obstacle import Breaks, Obstacle, listed
from podwire.emulator.kube.client.announcements import OFF_LINK, PEER_ASN, TAKEN

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.host.control.node_state import Session

_LIST: Final = "kubectl get bgppeers.metallb.io -A"


def mistakes(failed: Mapping[tuple[str, str], Session], evidence: Evidence) -> list[Obstacle]:
    """Return an obstacle for each peer and mistake; ``failed`` is by node and peer."""
    groups: dict[tuple[str, str, str], set[str]] = {}
    for (node, peer), session in failed.items():
        error = session["error"]
        starts = (error.find(part) for part in (OFF_LINK, TAKEN, PEER_ASN))
        if (start := max(starts)) >= 0:
            groups.setdefault((peer, session["address"], error[start:]), set()).add(node)
    return [_obstacle(frozenset(nodes), *key, evidence) for key, nodes in groups.items()]


def _obstacle(
    nodes: frozenset[str], peer: str, address: str, why: str, evidence: Evidence
) -> Obstacle:
    breaks, which = Breaks.NOTHING, f"MetalLB's BGPPeer for {address}"
    if why == OFF_LINK:
        why = "it is on another link, and ebgpMultiHop is not set"
        remedy = f"Give {which} nodeSelectors for the nodes on its link, or correct its peerAddress"
    elif why == TAKEN:
        remedy = (
            f"Delete {which}, and let the pod network announce the pool (serviceLoadBalancerIPs "
            "of the BGPConfiguration default)"
        )
    else:
        breaks, router = Breaks.ROUTES, evidence.topology.by_name.get(peer)
        asn = router.asn if router is not None and router.speaks_bgp else 0
        actual = f"AS {asn}" if asn else "another AS"
        why = f"Bad peer AS: {why}, but the peer is in {actual}"
        remedy = f"Set peerASN of {which} to {asn or 'the number in the configuration of the peer'}"
    cause = f"MetalLB's speaker on {listed(nodes)} has no BGP session with {peer} ({why})"
    remedy += f"; to find it: {_LIST}"
    kind = FindingKind.SESSION_DOWN
    finding = about_machine(kind, Depth.SESSION, min(nodes), cause, remedy, peer)
    return Obstacle(finding, breaks, nodes, frozenset([peer]))
