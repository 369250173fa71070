"""Assembles MetalLB's BGP speaker on a node."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.metallb.core.peering import routers_of
from podwire.agents.metallb.daemon import BgpSpeaker, SpeakerNode
from podwire.emulator.kube.metallb.model import Defaults
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.faults import SPEAKER

if TYPE_CHECKING:
    import asyncio

    from podwire.agents.metallb.state import SpeakerState
    from podwire.agents.node.uplink import Uplink
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.net.stack.kernel import Kernel


def create_speaker(
    config: NodeConfig,
    kernel: Kernel,
    uplink: Uplink,
    is_needed: asyncio.Event,
    state: SpeakerState,
    *,
    peers_with_routers: bool,
) -> BgpSpeaker:
    """Create the speaker; ``peers_with_routers`` is that of the pod network.

    ``is_needed`` is set when a Service is to be announced by BGP.  Few clusters without clients
    have one, so their nodes connect to the routers only then.
    """
    if any(machine.kind == "client" for machine in config.topology.machines):
        is_needed.set()
    routers = routers_of(config.topology, config.name, config.families)
    return BgpSpeaker(
        SpeakerNode(
            config.kubernetes_name,
            config.ip,
            config.kubeconfig_of(SPEAKER),
            Defaults(config.balancer_pool, config.balancer_mode, config.balancer_pool6),
            routers if config.balancer_mode == "bgp" and not peers_with_routers else (),
            is_needed,
            frozenset(format_ip(each.address or 0) for each in routers if peers_with_routers),
            kernel.root,
            uplink.network,
            uplink.servers,
            uplink.links.name_of,
            state,
        )
    )
