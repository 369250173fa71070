"""What the map shows, and which part of it a viewer wants to see."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.emulator.host.control.node_state import NamespaceState, NodeState

# The parts of the picture that a viewer can hide.
LAYERS: Final = ("wire", "tunnels", "control", "traffic")


class Size(NamedTuple):
    """The width and the height of the area for the picture, in CSS pixels."""

    width: int
    height: int


# The area in a window of 1280 x 720.  The page enlarges this picture for a larger one.
FULL_SIZE: Final = Size(940, 556)


def key(kind: str, name: str, namespace: str = "") -> str:
    """Return the identifier of something on the map.

    Examples are ``machine/node-1``, ``pod/default/w1``, ``service/default/web``,
    ``gateway/default/edge``, ``ingress/NAMESPACE``, ``link/node-0/node-1`` (with sorted names),
    ``segment/NAME`` and ``group/NAME``.
    """
    return "/".join(filter(None, (kind, namespace, name)))


def root_namespace(node: NodeState) -> NamespaceState:
    """Return a machine's own network namespace, as opposed to those of its pods."""
    return node["namespaces"][0]


class Flow(NamedTuple):
    """Recent traffic from a client to a server, by their keys; ``service`` is "" if direct."""

    client: str
    server: str
    service: str
    protocol: str
    port: int
    packets_per_s: float
    bytes_per_s: float
    drops_per_s: float
    # Whether the client keeps sending and nothing comes back, so that its requests time out.
    is_unanswered: bool = False
    # Whether it is unanswered because the server resets its connection attempts.
    is_refused: bool = False
    # The IP version.
    version: int = 4

    @property
    def involved_keys(self) -> tuple[str, str, str]:
        """The keys of the client, the server and the Service."""
        return self.client, self.server, self.service

    @property
    def has_failed(self) -> bool:
        """Whether the flow loses packets or gets no reply."""
        return bool(self.drops_per_s or self.is_unanswered)


class Load(NamedTuple):
    """The recent rates of a machine's NIC, and the packets that the machine dropped."""

    machine: str
    bytes_per_s: float
    drops_per_s: float


class NicLoad(NamedTuple):
    """The recent rate of one interface in a routed cluster, in both directions."""

    machine: str
    interface: str
    bytes_per_s: float


@dataclass(frozen=True)
class Snapshot:
    """A cluster at one moment, with its diagnosis and traffic."""

    evidence: Evidence
    findings: tuple[Finding, ...] = ()
    flows: tuple[Flow, ...] = ()
    loads: tuple[Load, ...] = ()
    nic_loads: tuple[NicLoad, ...] = ()
    # Earlier findings that cannot be checked now; ``findings`` ends with labelled copies of them.
    last_known: tuple[Finding, ...] = ()
    # The number of findings that ``symptoms`` has removed.
    hidden_findings: int = 0
    # Why calls keep failing; these may be optional, so they are not counted or marked.
    notes: tuple[Finding, ...] = ()
    # A note for each stuck pod that no finding covers.
    stuck_pods: tuple[Finding, ...] = ()
    # Whether the cluster is too large for the map to follow its connections and calls.
    is_partly_checked: bool = False
    # The pods' subnets of the nodes that no longer respond, by name and IP version.
    last_subnets: Mapping[tuple[str, int], Sequence[str]] = field(default_factory=dict)


@dataclass(frozen=True)
class View:
    """The choices of one viewer."""

    layers: frozenset[str] = frozenset(("wire", "tunnels", "traffic"))
    # The namespace whose pods and Services are shown; "" for all.
    namespace: str = ""
    # The key of the selection, or "".
    selected: str = ""
    # The key of the group of machines that is opened in a large cluster.
    opened: str = ""
    # The keys that must be drawn individually, such as those on a probe's path.
    pinned: frozenset[str] = frozenset()
    # The IP version whose addresses and tunnels are shown; 0 for the primary one.
    version: int = 0
    # The area for which the picture is laid out.  The page scales it down if it needs more.
    size: Size = FULL_SIZE
    # Whether only symptoms are shown; see ``symptoms``.
    hides_causes: bool = False
