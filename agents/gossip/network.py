"""The entry point of the gossip network, through which Podwire reaches the rest of this package.

Methods import what they need when they are called, so that each process loads only its own part.
"""

from __future__ import annotations

import importlib
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar

from podwire.agents.gossip.settings import GOSSIP, GossipNetworkSettings
from podwire.agents.pod_network import Traffic

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.agents.pod_network import ControlPlaneNetwork, Machine, NodeNetwork


class Gossip(GossipNetworkSettings):
    """The network whose nodes find each other and their pods by gossip."""

    name: ClassVar[str] = "gossip"
    discovers_nodes: ClassVar[bool] = True
    policy_drops: ClassVar[Mapping[str, str]] = {
        "ingress": r"-A FORWARD -o cali\+ -j DROP",
        "egress": "-A POD-POLICY-EGRESS ",
    }
    transport: ClassVar[str] = "IP in IP"
    failure_event: ClassVar[str] = "member failed"
    protocol_view = "SWIM gossip", Path(__file__).with_name("protocol.yaml")
    scenario = Path(__file__).with_name("scenario.yaml")
    units: ClassVar[tuple[str, ...]] = (GOSSIP,)

    @classmethod
    def variants(cls, subnet_length: int) -> Mapping[str, Mapping[str, Any]]:
        """Return the only variant, with subnets of the given length."""
        return {cls.name: {"subnetLen": subnet_length}}

    def traffic(self) -> Sequence[Traffic]:
        """Probes and rumors use UDP, and the exchange of the full state uses TCP."""
        from podwire.agents.gossip.core.membership import PORT

        return Traffic("gossip", "udp", PORT), Traffic("gossip", "tcp", PORT)

    def warm_up(self) -> None:
        """Import the modules of nodes; those for encryption take as long as all others."""
        importlib.import_module(".node.assembly", __package__)
        if self.pod_cidr6 is not None:
            importlib.import_module(".node.vxlan_tunnel", __package__)
        if self.encryption is not False:
            importlib.import_module(".node.keys", __package__)
        if self.network_policies:
            importlib.import_module(".node.policies", __package__)

    def repeats_s(self, nodes: int) -> float:
        """Return the interval of the full state exchange."""
        return self.settings.sync_every_s(nodes)

    def node(self, machine: Machine) -> NodeNetwork:
        """The member on one node, its routes and its pods."""
        if self.network_policies and machine.config.runs_kubernetes:
            from podwire.agents.gossip.node.policies import GossipWithPolicies

            return GossipWithPolicies(self, machine)
        from podwire.agents.gossip.node.assembly import GossipNode

        return GossipNode(self, machine)

    def control_plane(self) -> ControlPlaneNetwork:
        """Let nodes read NetworkPolicies, if they enforce them."""
        if not self.network_policies:
            return super().control_plane()
        from podwire.agents.gossip.control_plane import PolicyControlPlane

        return PolicyControlPlane()
