"""The settings of Weave: the fields of ``network`` in the cluster file, and their checks."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, ClassVar, Final, Self

from podwire.agents.pod_network import Network
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.net.addr import Prefix
    from podwire.emulator.net.graphs.graph import Graph
    from podwire.emulator.spec.fields import Fields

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
class WeaveNetworkSettings(Network):
    """Weave's settings.

    ``joining`` sets whether nodes create the first ring of addresses together, or join one after
    another in the order of the cluster file.  ``seed`` decides whom a node asks for addresses; None
    for a random choice.
    """

    default_pod_cidr: ClassVar[str] = "10.32.0.0/12"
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

    def stored_fields(self) -> Mapping[str, object]:
        """How the first ring was created, which the nodes keep on their disks."""
        return {"joining": self.joining}

    def check_graph(self, graph: Graph) -> None:
        """See ``Network``."""
        if unreachable := graph.unreachable_from(first := graph.name_of(0)):
            raise UsageError(
                "topology: Weave's nodes must agree on their addresses, but there is no path "
                f"between {first} and {min(unreachable)}; add a link, or use another pod network"
            )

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
