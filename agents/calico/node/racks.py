"""The resources of Calico's design "AS per rack", in which nodes peer with their rack's routers."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.calico.resources.kinds import new_resource
from podwire.emulator.net.addr import Prefix, format_ip

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.agents.calico.resources.kinds import Resource
    from podwire.agents.calico.settings import CalicoNetworkSettings
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.net.topology import Topology

NODE_ADDRESSES: Final = "node-addresses"
# The loopback addresses of nodes with two routers, in all racks.
LOOPBACKS: Final = Prefix.parse("172.22.0.0/16")


def initial_resources(config: NodeConfig, settings: CalicoNetworkSettings) -> list[Resource]:
    """Return the BGPConfiguration of a new cluster with an AS per rack, and its peers."""
    spec: dict[str, Any] = {"nodeToNodeMeshEnabled": settings.mesh}
    pools = [each for each in (config.balancer_pool, config.balancer_pool6) if each is not None]
    if config.balancer_mode == "bgp" and pools:
        spec["serviceLoadBalancerIPs"] = [{"cidr": str(each)} for each in pools]
    peers = rack_resources(config.topology, tuple(sorted(settings.ip_families)))
    return [new_resource("BGPConfiguration", "default", spec), *peers]


def peer_name(router: str, version: int) -> str:
    """Return the name of the BGPPeer for a router's address of an IP version."""
    return router if version == 4 else f"{router}-v6"


def rack_resources(topology: Topology, families: tuple[int, ...] = (4,)) -> Iterator[Resource]:
    """Yield a BGPPeer for each top-of-rack router and family, and dual ToR's BGPFilter."""
    routers = [each for each in topology.of_kind("router") if each.role == "tor"]
    racks = [each.rack for each in routers]
    if len(set(racks)) < len(racks):
        rule = {"action": "Accept", "matchOperator": "In", "cidr": str(LOOPBACKS)}
        yield new_resource("BGPFilter", NODE_ADDRESSES, {"exportV4": [rule]})
    for router, version in itertools.product(routers, families):
        spec: dict[str, Any] = {
            "peerIP": format_ip(router.ip if version == 4 else router.ip6),
            "asNumber": router.asn,
            "nodeSelector": f"rack == '{router.rack}'",
        }
        if racks.count(router.rack) > 1:
            spec |= {"sourceAddress": "None", "filters": [NODE_ADDRESSES]}
        yield new_resource("BGPPeer", peer_name(router.name, version), spec)
