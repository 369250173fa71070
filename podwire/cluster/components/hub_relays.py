"""Routes a node's connections to the servers through its machine's hub."""

from __future__ import annotations

import functools
import ssl
from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.agents.pod_network.node_config import Relay
from podwire.cluster.components.hub_addresses import (
    ALPN,
    api_address,
    api_socket,
    etcd_address,
)
from podwire.emulator.net.aio.stack_servers import Via
from podwire.etcd.core.access import NO_ACCESS

if TYPE_CHECKING:
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.cluster.spec.plan import ClusterPlan


def through_hub(plan: ClusterPlan, config: NodeConfig) -> NodeConfig:
    """Return a node's configuration with the hub in its relays."""

    def routed(relay: Relay) -> Relay:
        if relay.name == "controlplane":
            # The hub has the kubelets' certificate, which names the node's own address.
            via = Via(*api_address(plan), client_context(config.kubeconfig.ca_pem), config.host)
            return replace(relay, socket=str(api_socket(plan)), via=via)
        return relay

    # The hub chooses among etcd's endpoints, and adds TLS and the password.
    host, port = etcd_address(plan)
    others = (routed(relay) for relay in config.relays if relay.name != "etcd")
    return replace(
        config,
        relays=(*others, Relay(plan.spec.etcd_ip, port, host, port, "etcd")),
        etcd_endpoints=(f"http://{host}:{port}",),
        etcd_access=NO_ACCESS,
    )


@functools.lru_cache(maxsize=1)
def client_context(ca_pem: str) -> ssl.SSLContext:
    """The context of all nodes, which share it after the fork."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.load_verify_locations(cadata=ca_pem)
    context.set_alpn_protocols([ALPN])
    return context
