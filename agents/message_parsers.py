"""Collects the parsers for the control protocols that a cluster's packets can contain."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.net.wire.messages import MessageParser

if TYPE_CHECKING:
    from podwire.agents.pod_network import Network


def cluster_parsers(network: Network | type[Network] | None) -> tuple[MessageParser, ...]:
    """Return the parsers for a cluster with this pod network; None if it is unknown.

    Routers and MetalLB speak BGP and memberlist with any pod network.  The codecs are imported
    here, so that only a capture pays for them.
    """
    from podwire.agents.bird.core.config import BGP_PORT
    from podwire.agents.bird.core.messages import captured as bgp
    from podwire.agents.gossip.core import captured as memberlist
    from podwire.agents.gossip.core.membership import PORT
    from podwire.emulator.kube.metallb.roster import BUILT_IN_PORT

    # MetalLB takes the next port if the pod network has memberlist's.
    memberlist_ports = (PORT, PORT + 1, BUILT_IN_PORT)
    return (
        *(network.message_parsers() if network else ()),
        # Resources can move BGP to any port, where its marker identifies it.
        MessageParser("tcp", None, bgp.parse_segment),
        MessageParser("tcp", BGP_PORT, bgp.parse_continuation),
        *(MessageParser("udp", port, memberlist.parse_datagram) for port in memberlist_ports),
        *(MessageParser("tcp", port, memberlist.parse_segment) for port in memberlist_ports),
    )
