"""The entry point of Weave, through which Podwire reaches the rest of this package.

Methods import what they need when they are called, so that each process loads only its own part.
"""

from __future__ import annotations

import importlib
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar

from podwire.agents.pod_network import Traffic
from podwire.agents.weave.settings import MAX_NODES, WEAVE, WEAVE_NPC, WeaveNetworkSettings
from podwire.emulator.net.wire.messages import MessageParser

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.agents.node_base.core.system_pod import SystemPod
    from podwire.agents.pod_network import ControlPlaneNetwork, Demo, Machine, NodeNetwork


class Weave(WeaveNetworkSettings):
    """Weave Net, a mesh whose peers allocate addresses without a leader."""

    name: ClassVar[str] = "weave"
    discovers_nodes: ClassVar[bool] = True
    can_gather: ClassVar[bool] = True
    # A vote on the ring while the mesh still forms takes cubic time.
    gathers_in_virtual_time: ClassVar[bool] = True
    policy_drops: ClassVar[Mapping[str, str]] = {
        "ingress": "-A FORWARD -o weave -j DROP",
        "egress": "-A WEAVE-NPC-EGRESS ",
    }
    transport: ClassVar[str] = "Weave's mesh"
    failure_event: ClassVar[str] = "peer gone"
    protocol_view = "Weave's mesh", Path(__file__).with_name("protocol.yaml")
    units: ClassVar[tuple[str, ...]] = (WEAVE, WEAVE_NPC)
    policy_unit: ClassVar[str] = WEAVE_NPC
    account: ClassVar[str] = "weave-net"
    routers: ClassVar[int] = 0

    @classmethod
    def largest_compared(cls, variant: str) -> tuple[int, str] | None:
        """Limit the comparison to upstream's limit of connections."""
        return MAX_NODES, "a Weave peer accepts at most 200 connections"

    def traffic(self) -> Sequence[Traffic]:
        """The mesh's connections, and the frames of pods."""
        from podwire.agents.weave.core.mesh.settings import PORT

        frames = Traffic("Weave's frames", "udp", PORT, carries_pods=True)
        return Traffic("Weave's mesh", "tcp", PORT, session="mesh"), frames

    @classmethod
    def message_parsers(cls) -> Sequence[MessageParser]:
        """Return the parsers of the mesh's connections and of sleeve's own frames."""
        from podwire.agents.weave.core.captured import parse_datagram, parse_segment
        from podwire.agents.weave.core.mesh.settings import PORT

        return MessageParser("tcp", PORT, parse_segment), MessageParser("udp", PORT, parse_datagram)

    def warm_up(self) -> None:
        """Import the modules of nodes."""
        importlib.import_module(".node.assembly", __package__)

    def node(self, machine: Machine) -> NodeNetwork:
        """The peer on one node, its addresses and its pods."""
        from podwire.agents.weave.node.assembly import WeaveNode

        return WeaveNode(self, machine)

    def control_plane(self) -> ControlPlaneNetwork:
        """Return the control plane's part, which only defines RBAC rules."""
        from podwire.agents.weave.control_plane import WeaveControlPlane

        return WeaveControlPlane()

    def system_pod(self) -> SystemPod:
        """The DaemonSet weave-net."""
        from podwire.agents.weave.node.system_pod import system_pod

        return system_pod(is_encrypted=bool(self.password))

    @classmethod
    def demonstrate(cls, demo: Demo, cluster: Mapping[str, Any], pods: Sequence[Any]) -> None:
        """Show the mesh, the owners of addresses, and a detour around a failed link."""
        from podwire.agents.weave.tools.demo import demonstrate

        demonstrate(demo, cluster, pods)
