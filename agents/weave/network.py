"""The network ``weave``: its settings in the cluster file."""

from __future__ import annotations

import importlib
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar, Final, Self

from podwire.agents.pod_network import Network, Traffic
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.agents.node.system_pods.manifests import SystemPod
    from podwire.agents.pod_network import ControlPlaneNetwork, Demo, Machine, NodeNetwork
    from podwire.emulator.cluster.spec.fields import Fields
    from podwire.emulator.net.addr import Prefix

# The units of the router and of the policy controller.
WEAVE: Final = "weave"
WEAVE_NPC: Final = "weave-npc"
TOGETHER: Final = "together"
IN_ORDER: Final = "inOrder"
# What upstream sets for its fast data path, so what real clusters show.
MTU: Final = 1376
# A password travels as octets; upstream has no limit.
MAX_PASSWORD: Final = 256
# A peer accepts 200 connections, as upstream's does, and stores every connection of every peer: the
# memory of the whole mesh grows with the cube of its size.
MAX_NODES: Final = 200
# One connection in one peer's topology: 200 peers take 7 GB (tests/bench/networks/bench_weave.py).
CONNECTION_BYTES: Final = 875


@dataclass(frozen=True)
class Weave(Network):
    """A mesh that shares out addresses without a master.

    ``joining`` sets whether nodes create the first ring of addresses together, or join one after
    another in the order of the cluster file.  ``seed`` decides whom a node asks for addresses; None
    for a random choice.
    """

    name: ClassVar[str] = "weave"
    default_pod_cidr: ClassVar[str] = "10.32.0.0/12"
    discovers_nodes: ClassVar[bool] = True
    can_gather: ClassVar[bool] = True
    own_address_reason: ClassVar[str] = "Weave identifies peers by their addresses"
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
    field_descriptions: ClassVar[Mapping[str, str]] = {
        "podCIDR": "One range that the pods of all nodes share.",
        "password": "Encrypt all traffic between nodes with this password.",
        "mtu": "The MTU of the bridge and of pods.",
        "joining": (
            "With `together`, the nodes agree on the first address ring by consensus. With "
            "`inOrder`, they join in the order of `nodes` and request addresses from each other."
        ),
        "seed": (
            "Makes a node choose the same peer in every run when it requests addresses. Without a "
            "seed the choice is random."
        ),
    }

    password: str = field(default="", repr=False)
    mtu: int = MTU
    joining: str = TOGETHER
    seed: int | None = None

    @classmethod
    def read(cls, fields: Fields, pod_cidr: Prefix) -> Self:
        """Read ``password``, ``mtu``, ``joining`` and ``seed``."""
        password = fields.text("password", "")
        if len(password.encode()) > MAX_PASSWORD:
            raise UsageError(f"network.password: more than {MAX_PASSWORD} bytes")
        mtu = fields.number("mtu", MTU, 576, 65535)
        joining = fields.choice("joining", TOGETHER, (TOGETHER, IN_ORDER))
        fields.declare("password", maxLength=MAX_PASSWORD)
        fields.declare("seed", type="integer", minimum=0)
        seed = None if fields.get("seed", None) is None else fields.number("seed", 0, 0)
        return cls(pod_cidr, password, mtu, joining, seed)

    def check_capacity(self, nodes: int) -> None:
        """Raise UsageError unless each node and one pod on it can have an address."""
        if self.pod_cidr.size < max(4, 2 * nodes + 2):
            raise UsageError(
                f"network.podCIDR: {self.pod_cidr} has {self.pod_cidr.size} addresses, too few "
                f"for {nodes} nodes and their pods; use a shorter prefix"
            )

    def size_warning(self, nodes: int) -> str | None:
        """Warn if there are more nodes than a peer accepts connections from."""
        if nodes <= MAX_NODES:
            return None
        return (
            f"Weave is supported up to {MAX_NODES} nodes (a peer's connection limit); with "
            f"{nodes}, some nodes may not reach each other; use the network flannel or gossip"
        )

    def mesh_bytes(self, nodes: int) -> int:
        """Estimate the memory for the copies of the topology on all peers."""
        return nodes**3 * CONNECTION_BYTES

    @classmethod
    def largest_compared(cls, variant: str) -> tuple[int, str] | None:
        """Upstream's own limit."""
        return MAX_NODES, "a Weave peer accepts at most 200 connections"

    def traffic(self) -> Sequence[Traffic]:
        """The mesh's connections, and the frames of pods."""
        from podwire.agents.weave.core.mesh.settings import PORT

        frames = Traffic("Weave's frames", "udp", PORT, carries_pods=True)
        return Traffic("Weave's mesh", "tcp", PORT, session="mesh"), frames

    def warm_up(self) -> None:
        """Import the modules of nodes."""
        importlib.import_module(".node.assembly", __package__)

    def node(self, machine: Machine) -> NodeNetwork:
        """The peer on one node, its addresses and its pods."""
        from podwire.agents.weave.node.assembly import WeaveNode

        return WeaveNode(self, machine)

    def control_plane(self) -> ControlPlaneNetwork:
        """What Weave's daemons may ask the API server."""
        from podwire.agents.weave.control_plane import WeaveControlPlane

        return WeaveControlPlane()

    def system_pod(self) -> SystemPod:
        """The DaemonSet weave-net."""
        from podwire.agents.weave.node.system_pod import system_pod

        return system_pod()

    @classmethod
    def demonstrate(cls, demo: Demo, cluster: Mapping[str, Any], pods: Sequence[Any]) -> None:
        """Show the mesh, who gives which addresses, and a way round a cut link."""
        from podwire.agents.weave.tools.demo import demonstrate

        demonstrate(demo, cluster, pods)
