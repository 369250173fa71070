"""A connection as policies see it, and what a policy decides about it; for ``podwire trace``."""

from __future__ import annotations

from ipaddress import ip_address, ip_network
from typing import TYPE_CHECKING, Any, Final, Literal, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Mapping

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
        """The labels of the pod."""
        return (self.pod["metadata"].get("labels") or {}) if self.pod else {}

    @property
    def namespace(self) -> str:
        """The namespace of the pod."""
        return str(self.pod["metadata"]["namespace"]) if self.pod else ""

    def is_in(self, cidr: str) -> bool:
        """Whether a prefix contains the address."""
        return ip_address(self.ip) in ip_network(cidr, strict=False)

    def port_named(self, name: str, protocol: str) -> int | None:
        """Return the number of the pod's port with this name and protocol, or None."""
        spec = self.pod["spec"] if self.pod else {}
        for container in (*spec.get("containers", ()), *spec.get("initContainers", ())):
            for port in container.get("ports") or ():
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
        """The other end."""
        return self.source if self.direction == "ingress" else self.destination

    @property
    def preposition(self) -> str:
        """``from`` or ``to``, which a rule calls its peers."""
        return "from" if self.direction == "ingress" else "to"

    @property
    def port_text(self) -> str:
        """Such as ``TCP port 80``."""
        port = self.destination.port
        return f"{self.protocol.upper()} port {port}" if port else self.protocol.upper()


class UnmetCondition(NamedTuple):
    """A condition of a rule that a flow does not meet.

    ``wanted`` continues "the policy allows only".  The rule with the smallest sum of ``distance``
    is probably the one that was meant to allow the flow.
    """

    distance: float
    wanted: str
    found: str
    remedy: str = ""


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


# The name under which networks of other packages may have imported it.
Problem = PolicyProblem


class Ruling(NamedTuple):
    """What one policy that selects a flow's pod decides.

    ``action`` is that of the first matching rule, whose number is ``rule``.  If no rule matches,
    it is "", and ``misses`` are those of the closest allowing rule.  Policies are evaluated by
    ``tier`` and ``rank``, where NetworkPolicies have 0; ``order`` is the policy's own term for
    that.  ``verdicts.decisive`` sets ``context``, clauses about the other policies, and ``passed``
    if the policy allows the flow only because no later tier decides.
    """

    kind: str
    name: str
    namespace: str
    show_command: str
    action: Literal["allow", "deny", "pass", ""] = ""
    rule: int = 0
    misses: tuple[UnmetCondition, ...] = ()
    rank: float = 0
    order: str = ""
    tier: Tier = DEFAULT_TIER
    # Orders the policies of equal rank, if their names do not.
    sort_name: str = ""
    rule_name: str = ""
    context: str = ""
    passed: bool = False

    def __str__(self) -> str:
        prefix = "" if self.namespace in ("", "default") else f"{self.namespace}/"
        return f"{self.kind} {prefix}{self.name}"


def distance(misses: tuple[UnmetCondition, ...]) -> float:
    """Return how far a rule is from matching."""
    return sum(each.distance for each in misses)


def labels_text(labels: Mapping[str, str]) -> str:
    """Return labels as kubectl shows them."""
    return ",".join(f"{key}={value}" for key, value in labels.items()) or "no labels"
