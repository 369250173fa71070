"""Assembles the layer 2 half of MetalLB's speaker on a node, and connects its pod."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.metallb.layer2 import Layer2Node
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.waits import run_until_set
from podwire.emulator.net.addr import address_or_none
from podwire.emulator.net.faults import SPEAKER

if TYPE_CHECKING:
    from podwire.agents.metallb.state import SpeakerState
    from podwire.agents.node.speaker import Speaker
    from podwire.agents.node.uplink import Uplink
    from podwire.agents.node_base.journal import Journal
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.net.stack.netfilter.netfilter import Netfilter
    from podwire.emulator.userland.workloads.context import ContainerContext


def layer_2_node(
    config: NodeConfig,
    uplink: Uplink,
    netfilter: Netfilter,
    responder: Speaker,
    state: SpeakerState,
) -> Layer2Node:
    """Describe the node for its speaker."""
    links = uplink.links

    def machine_address(address: str) -> int | None:
        if ":" in address:
            address = links.node_address(links.name_of(address_or_none(address) or 0))
        return address_or_none(address)

    return Layer2Node(
        config.kubernetes_name,
        config.ip,
        config.kubeconfig_of(SPEAKER),
        uplink.network,
        netfilter,
        uplink.servers,
        {each.port for each in config.pod_network.traffic()},
        machine_address,
        responder,
        state,
    )


async def run_container(ctx: ContainerContext, state: SpeakerState, journal: Journal) -> int:
    """Run a speaker container, whose log includes the lines of the daemon's ``journal``."""
    from podwire.agents.metallb.pod import SpeakerPod

    try:
        pod = SpeakerPod(ctx, state)
    except UsageError as error:
        ctx.print_error(str(error))
        return 1

    def copy() -> None:
        for entry in journal.entries(journal.written - 1):
            pod.log(entry.level, entry.text)

    journal.watchers.append(copy)
    try:
        return await run_until_set(ctx.stop, pod.run(), 0, name="speaker.pod")
    finally:
        journal.watchers.remove(copy)
