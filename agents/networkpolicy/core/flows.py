"""A connection as policies see it, and what a policy decides about it; for ``podwire trace``."""

from __future__ import annotations

from ipaddress import ip_address, ip_network
from typing import TYPE_CHECKING, Any, Final, Literal, NamedTuple

from podwire.emulator.kube.apimachinery.hostports import container_ports

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

Direction = Literal["ingress", "egress"]


class End(NamedTuple):
    """The source or destination of a flow; ``pod`` is None for any other address."""

    name: str
    ip: str
    port: int = 0
    pod: Mapping[str, Any] | None = None
    namespace_labels: Mapping[str, str] | None = None

    @property
    def labels(self) -> Mapping[str, str]:
        """The labels of the pod; any other address has none."""
        if not self.pod:
            return {}
        return self.pod["metadata"].get("labels") or {}

    @property
    def namespace(self) -> str:
        """The namespace of the pod, or "" for any other address."""
        if not self.pod:
            return ""
        return str(self.pod["metadata"]["namespace"])

    def is_in(self, cidr: str) -> bool:
        """Return whether a prefix contains the address."""
        return ip_address(self.ip) in ip_network(cidr, strict=False)

    def first_containing(self, cidrs: Iterable[str]) -> str:
        """Return the first of some prefixes that contains the address, or ""."""
        for cidr in cidrs:
            if self.is_in(cidr):
                return cidr
        return ""

    def has_port(self, protocol: str, port: int | str, last: int | None = None) -> bool:
        """Return whether this end uses a port, which is a name, a number or the start of a range.

        The range includes ``last``.  A name is looked up among the pod's ports of ``protocol``.
        """
        if isinstance(port, str):
            return self.port_named(port, protocol) == self.port
        return port <= self.port <= (last or port)

    def port_named(self, name: str, protocol: str) -> int | None:
        """Return the number of the pod's port with this name and protocol, or None."""
        if not self.pod:
            return None
        for port in container_ports(self.pod["spec"]):
            if port.get("name") == name and port.get("protocol", "TCP").lower() == protocol:
                return int(port["containerPort"])
        return None


class Flow(NamedTuple):
    """The first packet of a connection, as it leaves a pod (egress) or arrives at one (ingress)."""

    direction: Direction
    protocol: str
    source: End
    destination: End

    @property
    def own(self) -> End:
        """The end whose policies decide."""
        return self.destination if self.direction == "ingress" else self.source

    @property
    def peer(self) -> End:
        """The end that the rules of those policies describe."""
        return self.source if self.direction == "ingress" else self.destination

    @property
    def preposition(self) -> str:
        """The field of a rule that lists its peers: ``from`` or ``to``."""
        return "from" if self.direction == "ingress" else "to"

    @property
    def port_text(self) -> str:
        """The protocol and the destination port, such as ``TCP port 80`` or ``ICMP``."""
        if not self.destination.port:
            return self.protocol.upper()
        return f"{self.protocol.upper()} port {self.destination.port}"


class UnmetCondition(NamedTuple):
    """A condition of a rule that a flow does not meet.

    ``wanted`` continues "the policy allows only", and ``found`` is what the flow has instead.  The
    rule with the smallest sum of ``distance`` is probably the one that was meant to allow the
    flow; ``rulings.py`` explains the scale.
    """

    distance: float
    wanted: str
    found: str


class Allowance(NamedTuple):
    """The traffic that a rule allows for one of its peers.

    Both texts continue "the policy allows only", and "" stands for any peer or any port.
    """

    peer: str
    ports: str = ""


class Tier(NamedTuple):
    """A group of policies.  Tiers are evaluated by ``rank``, where that of NetworkPolicies has 0.

    If no rule matches, a tier drops the packet, unless it ``passes`` it to the next one.
    """

    rank: int = 0
    passes: bool = False


DEFAULT_TIER: Final = Tier()


class PolicyProblem(NamedTuple):
    """A finding of a network about its policies; ``subject`` is a kind, name and namespace."""

    kind: str
    cause: str
    remedy: str
    subject: tuple[str, str, str]
    is_note: bool = False


class Ruling(NamedTuple):
    """What one policy that selects a flow's pod decides."""

    kind: str
    name: str
    namespace: str
    show_command: str
    # The action and the number of the first matching rule; "" and 0 if no rule matches.
    action: Literal["allow", "deny", "pass", ""] = ""
    rule: int = 0
    # If no rule matches, the unmet conditions of the allowing rule that comes closest.
    misses: tuple[UnmetCondition, ...] = ()
    # Policies are evaluated by ``tier`` and then by ``rank``, which is 0 for NetworkPolicies.
    rank: float = 0
    # The same in the policy's own terms, such as "tier admin, priority 10".
    order: str = ""
    tier: Tier = DEFAULT_TIER
    # Orders the policies of equal rank, if their names do not.
    sort_name: str = ""
    rule_name: str = ""
    # ``verdicts.decisive`` sets these two: clauses about the other policies, and whether the
    # policy allows the flow only because it passes it and no later tier decides.
    context: str = ""
    passed: bool = False
    # If no rule matches, what each peer of each allowing rule is for, the closest one first.
    allowances: tuple[Allowance, ...] = ()
    # Whether the policy has rules for the flow's direction, but all of them only log packets.
    only_logs: bool = False

    def __str__(self) -> str:
        if self.namespace in ("", "default"):
            return f"{self.kind} {self.name}"
        return f"{self.kind} {self.namespace}/{self.name}"


def distance(conditions: tuple[UnmetCondition, ...]) -> float:
    """Return how far a rule with these unmet conditions is from matching."""
    return sum(condition.distance for condition in conditions)


def wanted_text(conditions: tuple[UnmetCondition, ...]) -> str:
    """Return what a rule with these unmet conditions asks for."""
    # The namespace and the labels of one peer are two conditions with the same ``wanted``.
    return " ".join(dict.fromkeys(condition.wanted for condition in conditions))


def labels_text(labels: Mapping[str, str]) -> str:
    """Return labels as kubectl shows them."""
    return ",".join(f"{key}={value}" for key, value in labels.items()) or "no labels"
