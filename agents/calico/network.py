"""The entry point of Calico, through which Podwire reaches the rest of this package.

Methods import what they need when they are called, so that each process loads only its own part.
"""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar

from podwire.agents.calico.resources.net import bird_name
from podwire.agents.calico.settings import CalicoNetworkSettings, bird_ctl
from podwire.agents.pod_network import Traffic
from podwire.agents.pod_network.settings import UpstreamManifest
from podwire.emulator.net.faults import BIRD, FELIX

if TYPE_CHECKING:
    import random
    from collections.abc import Mapping, Sequence

    from podwire.agents.networkpolicy.core.flows import Flow, PolicyProblem, Ruling
    from podwire.agents.node_base.core.system_pod import SystemPod
    from podwire.agents.pod_network import ControlPlaneNetwork, Demo, Machine, NodeNetwork
    from podwire.agents.pod_network.manifests import ManifestKind
    from podwire.emulator.base.clock import Clock
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.kube.client.resource import Resource
    from podwire.etcd.client import EtcdClient


class Calico(CalicoNetworkSettings):
    """Calico, which allocates blocks of addresses in etcd and announces them by BGP."""

    name: ClassVar[str] = "calico"
    can_gather: ClassVar[bool] = True
    etcd_prefix: ClassVar[str] = "/calico/ipam"
    # felix marks its own rules with a hash in a comment.
    hidden_comments: ClassVar[str] = r"cali:\S{16}"
    policy_drops: ClassVar[Mapping[str, str]] = {
        "ingress": r"filter cali-(pi-|tw-.*no policies passed)",
        "egress": r"filter cali-(po-|fw-.*no policies passed)",
    }
    intended_drops: ClassVar[str] = "-A cali-"
    transport: ClassVar[str] = "Calico's IP-in-IP tunnel"
    protocol_view = "BGP", Path(__file__).with_name("protocol.yaml")
    units: ClassVar[tuple[str, ...]] = (BIRD, FELIX)
    policy_unit: ClassVar[str] = FELIX
    account: ClassVar[str] = "calico-node"
    manifest = UpstreamManifest(
        "https://raw.githubusercontent.com/projectcalico/calico/v3.32.1/manifests/calico.yaml",
        "192.168.0.0/16",
        variants=(("calico-vxlan.yaml", "calico_backend", "vxlan"),),
    )

    def node_status(self, host: str, control_socket: Path) -> dict[str, Any]:
        """The address of its BGP speaker and the path of BIRD's control socket."""
        status: dict[str, Any] = {
            "bgp": {"address": host, "port": self.ports.bgp},
            "bird_ctl": str(bird_ctl(control_socket)),
        }
        if 6 in self.ip_families:
            status["bird6_ctl"] = str(bird_ctl(control_socket, 6))
            status["ip_versions"] = list(self.ip_families)
        return status

    def hints(self, node: Mapping[str, Any]) -> Sequence[str]:
        """The command that connects BIRD's own client."""
        sockets = (node[f"{bird_name(version)}_ctl"] for version in self.ip_families)
        return tuple(f"birdc -s {shlex.quote(path)} show protocols" for path in sockets)

    def traffic(self) -> Sequence[Traffic]:
        """BGP, and BFD if it is enabled."""
        bgp = Traffic("BGP", "tcp", 179)
        return (bgp,) if self.bfd is None else (bgp, Traffic("BFD", "udp", 3784))

    def warm_up(self) -> None:
        """Compute once what is the same on every node."""
        from podwire.agents.calico.node.assembly import warm_up

        warm_up(self)

    def node(self, machine: Machine) -> NodeNetwork:
        """What runs in the calico-node pod, and the CNI plugin."""
        from podwire.agents.calico.node.assembly import CalicoNode

        return CalicoNode(self, machine)

    def control_plane(self) -> ControlPlaneNetwork:
        """Calico's resources in the API server, and its controllers."""
        from podwire.agents.calico.control_plane import CalicoControlPlane

        return CalicoControlPlane(peers_with_routers=self.as_per_rack, families=self.ip_families)

    @classmethod
    def custom_resources(cls) -> Sequence[Resource]:
        """Its policies with their tiers and sets, and Kubernetes' cluster-wide policies."""
        from podwire.agents.calico.resources.crds import GROUP, VERSION
        from podwire.agents.calico.resources.kinds import KINDS
        from podwire.emulator.kube.client.resource import Resource
        from podwire.emulator.kube.cluster_policy.kinds import RESOURCES

        names = ("NetworkPolicy", "GlobalNetworkPolicy", "NetworkSet", "GlobalNetworkSet", "Tier")
        own = [
            Resource(GROUP, VERSION, KINDS[name].plural, name, KINDS[name].namespaced)
            for name in names
        ]
        return [*own, *RESOURCES]

    @classmethod
    def policy_rulings(
        cls, flow: Flow, objects: Mapping[str, Sequence[dict[str, Any]]]
    ) -> Sequence[Ruling]:
        """The decisions of Calico's NetworkPolicies and GlobalNetworkPolicies."""
        from podwire.agents.calico.tools.policy_rulings import rulings

        return list(rulings(flow, objects))

    @classmethod
    def policy_problems(
        cls, objects: Mapping[str, Sequence[dict[str, Any]]]
    ) -> Sequence[PolicyProblem]:
        """Peers that are not emulated, missing tiers and equal priorities."""
        from podwire.agents.calico.tools.policy_problems import problems

        return list(problems(objects))

    @classmethod
    def manifest_kinds(cls) -> Sequence[ManifestKind]:
        """Its resources, in calicoctl's form and as custom resources."""
        from podwire.agents.calico.tools.manifests import manifest_kinds

        return list(manifest_kinds())

    def system_pod(self) -> SystemPod:
        """The DaemonSet calico-node."""
        from podwire.agents.calico.node.system_pod import system_pod

        return system_pod(self)

    @classmethod
    def variants(cls, subnet_length: int) -> Mapping[str, Mapping[str, Any]]:
        """A full mesh of BGP sessions, and two route reflectors."""
        blocks = {"blockSize": subnet_length}
        # Without ipipMode, nodes in racks would peer with their routers instead.
        reflected = {**blocks, "nodeToNodeMesh": False, "ipipMode": "Always"}
        return {cls.name: blocks, "reflectors": reflected}

    async def mark_supplied(self, etcd: EtcdClient, env: RoleEnv) -> None:
        """Mark the supplied pools that 0.6.0 stored unmarked, so that a manifest replaces them."""
        from podwire.agents.calico.node.own_pools import mark_supplied
        from podwire.agents.calico.resource_client import ResourceClient
        from podwire.agents.calico.store.datastore import EtcdDatastore

        if self.has_default_pools:
            await mark_supplied(ResourceClient(EtcdDatastore(etcd), env.clock, env.rng), self.pools)

    async def remembers_node(self, etcd: EtcdClient, name: str) -> bool:
        """Whether Calico's Node still exists."""
        from podwire.agents.calico.control_plane import has_node

        return await has_node(etcd, name)

    async def prepare_comparison(
        self, etcd_endpoint: str, nodes: Sequence[str], clock: Clock, rng: random.Random
    ) -> None:
        """Allow traffic in the default namespace, and create reflectors if there is no mesh."""
        from podwire.agents.calico.tools.comparison import prepare

        reflectors = not (self.mesh or self.as_per_rack)
        await prepare(etcd_endpoint, nodes, clock, rng, reflectors=reflectors)

    @classmethod
    def largest_compared(cls, variant: str) -> tuple[int, str] | None:
        """Limit the full mesh, whose work grows with the square of the number of nodes."""
        if variant != cls.name:
            return None
        return 300, "a full BGP mesh of this size takes too long; try reflectors"

    def repeats_s(self, nodes: int) -> float:
        """Return BIRD's default keepalive interval, a third of its hold time."""
        return 80.0

    async def withdraw_subnet(
        self, etcd_endpoint: str, address: str, clock: Clock, rng: random.Random
    ) -> bool:
        """Release an empty block, as Calico's controllers do after a quarter of an hour."""
        from podwire.agents.calico.tools.comparison import release_block

        return await release_block(etcd_endpoint, address, clock)

    @classmethod
    def demonstrate(cls, demo: Demo, cluster: Mapping[str, Any], pods: Sequence[Any]) -> None:
        """Show IPAM blocks, BGP sessions, the routes they bring, and a policy."""
        from podwire.agents.calico.tools.demo import demonstrate

        demonstrate(demo, cluster["nodes"], pods)
