"""Routes a node's connections to the servers through its machine's hub."""

from __future__ import annotations

import functools
import ssl
from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.emulator.cluster.multihost.hub.addresses import ALPN, api_address, api_socket
from podwire.emulator.net.aio.stack_servers import Via

if TYPE_CHECKING:
    from podwire.agents.node.config import NodeConfig, Relay
    from podwire.emulator.cluster.spec.plan import ClusterPlan


def through_hub(plan: ClusterPlan, config: NodeConfig) -> NodeConfig:
    """Return a node's configuration with the hub in its relays."""

    def routed(relay: Relay) -> Relay:
        if relay.name == "controlplane":
            # The hub has the kubelets' certificate, which names the node's own address.
            via = Via(*api_address(plan), client_context(config.kubeconfig.ca_pem), config.host)
            return replace(relay, socket=str(api_socket(plan)), via=via)
        return relay

    return replace(config, relays=tuple(map(routed, config.relays)))


@functools.lru_cache(maxsize=1)
def client_context(ca_pem: str) -> ssl.SSLContext:
    """The context of all nodes, which share it after the fork."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.load_verify_locations(cadata=ca_pem)
    context.set_alpn_protocols([ALPN])
    return context
