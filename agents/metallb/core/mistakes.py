"""Finds the field of a BGPPeer for which a node has no session."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.metallb.core.peering import routers_of
from podwire.agents.metallb.core.speaker import speaker_config
from podwire.emulator.kube.client.announcements import OFF_LINK, TAKEN
from podwire.emulator.kube.counterfactuals import assign, kubectl, named, undo, variants
from podwire.emulator.kube.metallb.kinds import PEERS
from podwire.emulator.kube.metallb.objects import ConfigError, read_peer
from podwire.emulator.net.addr import format_ip, ip_version

if TYPE_CHECKING:
    from collections.abc import Container, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.net.topology import Address, Topology


class Mistake(NamedTuple):
    """Why a session cannot work, as a clause, and the remedy with its command."""

    why: str
    remedy: str
    command: Sequence[str] = ()


def find_mistake(
    obj: Object, node: str, addresses: Sequence[Address], topology: Topology, taken: Container[str]
) -> Mistake | None:
    """Compare a BGPPeer with the routers; the pod network has the sessions with ``taken``."""
    peer, name, resource = read_peer(obj), named("BGPPeer", obj), PEERS.qualified
    address = peer.address or 0
    machine = topology.by_address.get(address)
    routers = routers_of(topology, node, (ip_version(address),)) if node in topology.by_name else ()
    router = next((each for each in routers if each.address == address), None)

    def problem(candidate: Object) -> str:
        read = read_peer(candidate)
        if rejected := speaker_config(addresses[0].ip, addresses, [read], ())[1]:
            return rejected[0].reason
        return f"it listens on port {router.port}" if router and read.port != router.port else ""

    def corrected(field: str, value: object, fact: str) -> Mistake:
        why = f"{name} has {field} {obj['spec'].get(field)}, but {fact}"
        return Mistake(why, f"Set it to {value}", assign(resource, obj, ("spec", field), value))

    if format_ip(address) in taken:
        remedy = "Delete MetalLB's BGPPeer, and let the pod network announce the pool"
        return Mistake(f"{name}: {TAKEN}", remedy, kubectl("delete", resource, obj))
    if router and peer.peer_asn not in (0, router.peer_asn):
        return corrected("peerASN", router.peer_asn, f"the peer is in AS {router.peer_asn}")
    meant = [each for each in routers if peer.peer_asn in (0, each.peer_asn)]
    if len(meant) == 1 and (machine is None or machine.kind == "node"):
        right = format_ip(meant[0].address or 0)
        return corrected("peerAddress", right, f"the router {meant[0].name} is {right}")
    if (why := problem(obj)) == OFF_LINK:
        remedy = "Give it nodeSelectors for the nodes on that link, or correct its peerAddress"
        why = f"{name} is on another link, and ebgpMultiHop is not set"
        return Mistake(why, remedy, kubectl("edit", resource, obj))
    for each in variants(obj) if why else ():
        with contextlib.suppress(ConfigError):
            if not problem(each.changed):
                why = f"{name} has {each.setting}, but {why}"
                return Mistake(why, "Remove that setting", undo(resource, obj, each))
    return None
