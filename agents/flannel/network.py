"""The entry point of flannel, through which Podwire reaches the rest of this package.

Methods import what they need when they are called, so that each process loads only its own part.
"""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar

from podwire.agents.flannel.settings import FlannelNetworkSettings
from podwire.agents.pod_network.settings import UpstreamManifest
from podwire.emulator.net.faults import FLANNELD

if TYPE_CHECKING:
    import random
    from collections.abc import Mapping, Sequence

    from podwire.agents.node_base.core.system_pod import SystemPod
    from podwire.agents.pod_network import ControlPlaneNetwork, Demo, Machine, NodeNetwork
    from podwire.emulator.base.clock import Clock
    from podwire.emulator.net.addr import Prefix
    from podwire.etcd.client import EtcdClient


class Flannel(FlannelNetworkSettings):
    """flannel, which leases a subnet for each node in etcd."""

    name: ClassVar[str] = "flannel"
    can_overcommit: ClassVar[bool] = True
    can_gather: ClassVar[bool] = True
    etcd_prefix: ClassVar[str] = "/coreos.com"
    policy_drops: ClassVar[Mapping[str, str]] = {
        "ingress": "-A FORWARD -o cni0 -j DROP",
        "egress": "-A POD-POLICY-EGRESS ",
    }
    transport: ClassVar[str] = "flannel's VXLAN"
    units: ClassVar[tuple[str, ...]] = (FLANNELD,)
    protocol_view = "flannel", Path(__file__).with_name("protocol.yaml")
    is_passive: ClassVar[bool] = True
    manifest = UpstreamManifest(
        "https://github.com/flannel-io/flannel/releases/latest/download/kube-flannel.yml",
        "10.244.0.0/16",
    )

    def warm_up(self) -> None:
        """Import the modules that nodes need, and cache the parsed forms of their rules."""
        from podwire.agents.flannel.node.assembly import warm_up

        for pod_cidr in self.pod_cidrs:
            warm_up(pod_cidr)
        if self.network_policies:
            import podwire.agents.flannel.node.policies  # noqa: F401

    def node(self, machine: Machine) -> NodeNetwork:
        """flanneld and the CNI plugins."""
        if self.network_policies and machine.config.runs_kubernetes:
            from podwire.agents.flannel.node.policies import FlannelWithPolicies

            return FlannelWithPolicies(machine)
        from podwire.agents.flannel.node.assembly import FlannelNode

        return FlannelNode(machine)

    def control_plane(self) -> ControlPlaneNetwork:
        """Writes the network configuration to etcd."""
        from podwire.agents.flannel.control_plane import FlannelControlPlane
        from podwire.agents.flannel.core.lease import LeaseKey

        reservations = [
            (ip, LeaseKey(each, self.subnet6_of(each))) for ip, each in self.reservations
        ]
        return FlannelControlPlane(
            self.configuration, reservations, network_policies=self.network_policies
        )

    def system_pod(self) -> SystemPod:
        """The DaemonSet kube-flannel-ds."""
        from podwire.agents.flannel.node.system_pod import system_pod

        return system_pod(self.configuration, self.iface, has_policies=self.network_policies)

    @classmethod
    def adapt_manifest(cls, pod_cidr: Prefix) -> list[list[str]]:
        """Replace the manifest's ``Network`` unless it contains the range."""
        from podwire.agents.flannel.node.system_pod import UPSTREAM_NETWORK, set_networks

        if pod_cidr.version != 4 or UPSTREAM_NETWORK.covers(pod_cidr):
            return []
        return set_networks({"Backend": {"Type": "vxlan"}}, [pod_cidr])

    async def add_family(self, etcd: EtcdClient) -> None:
        """Enable the added IP family in flannel's stored configuration."""
        from podwire.agents.flannel.control_plane import enable_families

        await enable_families(etcd, self.configuration)

    async def release_node(self, etcd: EtcdClient, ip: int) -> None:
        """Release the node's lease, which would otherwise keep its routes for up to 24 hours."""
        from podwire.agents.flannel.control_plane import release_leases

        await release_leases(etcd, ip)

    async def withdraw_subnet(
        self, etcd_endpoint: str, address: str, clock: Clock, rng: random.Random
    ) -> bool:
        """Delete the lease of a dead node; one that lives would take it again."""
        from podwire.agents.flannel.control_plane import delete_lease

        return await delete_lease(etcd_endpoint, address)

    @classmethod
    def demonstrate(cls, demo: Demo, cluster: Mapping[str, Any], pods: Sequence[Any]) -> None:
        """Show routes and leases."""
        from podwire.agents.flannel.tools.demo import demonstrate

        demonstrate(demo, cluster)
