"""What the policies that Podwire does not enforce leave in doubt about a connection.

A connection must pass its source's egress and its target's ingress.  At each of these, a policy
that is not enforced may deny ports that the probes found open, or allow ports that they found
blocked.  A mesh's authorization can only do the first; an allow rule of Cilium can do both.

    open      the probes arrive, and nothing may deny the port at either end
    blocked   one end drops the probes, and nothing may allow the port at that end
    unknown   everything else

Some meshes carry TCP through a tunnel to a single port, and a NetworkPolicy sees only that port.
Between such pods, a result is known only if the tunnel's port has the same one.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Literal, NamedTuple

from podwire.apps.reach.core.ranges import ALL_PORTS, NONE, TCP_PORTS, Ranges, one_port

if TYPE_CHECKING:
    from collections.abc import Mapping

IstioMode = Literal["", "sidecar", "ambient"]
# The tunnel of Istio's ambient mode.
HBONE: Final = one_port("tcp", 15008)


class Influence(NamedTuple):
    """The ports whose result may be different in one direction of a pod."""

    may_deny: Ranges = NONE
    may_allow: Ranges = NONE

    def plus(self, other: Influence) -> Influence:
        """Return the influence of both together."""
        return Influence(self.may_deny | other.may_deny, self.may_allow | other.may_allow)


NO_INFLUENCE: Final = Influence()
ANY_INFLUENCE: Final = Influence(ALL_PORTS, ALL_PORTS)


class Doubt(NamedTuple):
    """What one or more policies may do to the connections of a pod that they select."""

    ingress: Influence = NO_INFLUENCE
    # Egress to the pod network, and egress to nodes and the outside.
    to_pods: Influence = NO_INFLUENCE
    to_others: Influence = NO_INFLUENCE
    # The ports at which a mesh's proxy in the pod may accept connections for all other TCP ports.
    tunnel: Ranges = NONE
    istio_mode: IstioMode = ""

    def plus(self, other: Doubt) -> Doubt:
        """Return the doubt of both together."""
        return Doubt(
            ingress=self.ingress.plus(other.ingress),
            to_pods=self.to_pods.plus(other.to_pods),
            to_others=self.to_others.plus(other.to_others),
            tunnel=self.tunnel | other.tunnel,
            istio_mode=self.istio_mode or other.istio_mode,
        )


NO_DOUBT: Final = Doubt()
ANY_DOUBT: Final = Doubt(ANY_INFLUENCE, ANY_INFLUENCE, ANY_INFLUENCE)


class PairDoubt(NamedTuple):
    """The doubts that concern the connections from one end to another."""

    egress: Influence = NO_INFLUENCE
    ingress: Influence = NO_INFLUENCE
    tunnel: Ranges = NONE

    def unknown(self, opened: Ranges, leaves: Ranges, enters: Ranges) -> Ranges:
        """Return the ports whose result is unknown.

        The probes of ``opened`` arrived.  ``leaves`` and ``enters`` are the ports that the enforced
        policies of the source and of the target are not known to drop.
        """
        possible = (leaves | self.egress.may_allow) & (enters | self.ingress.may_allow)
        certain = opened - self.egress.may_deny - self.ingress.may_deny
        if self.tunnel & possible:
            possible |= TCP_PORTS
        if self.tunnel - certain:
            certain -= TCP_PORTS
        return possible - certain

    def may_reverse(self, number: int, *, has_arrived: bool) -> bool:
        """Return whether a probe's result is in doubt, if only one end has enforced policies."""
        both = self.egress.plus(self.ingress)
        return (both.may_deny if has_arrived else both.may_allow).has(number)


NO_PAIR_DOUBT: Final = PairDoubt()


def pair_doubt(source: Doubt, target: Doubt, *, from_pod: bool, to_pod: bool) -> PairDoubt:
    """Combine the doubts of two ends, each of which may be a pod on the pod network."""
    tunnel = NONE
    if from_pod and to_pod:
        tunnel = target.tunnel
        modes = source.istio_mode, target.istio_mode
        # Two sidecars connect to each other's real ports.
        if all(modes) and "ambient" in modes:
            tunnel |= HBONE
    return PairDoubt(source.to_pods if to_pod else source.to_others, target.ingress, tunnel)


def istio_mode(labels: Mapping[str, str], namespace_labels: Mapping[str, str]) -> IstioMode:
    """Return how a pod takes part in Istio; a sidecar takes precedence over the ambient mode."""
    injection = labels.get("sidecar.istio.io/inject")
    namespace_injection = namespace_labels.get("istio-injection")
    has_revision = "istio.io/rev" in labels or "istio.io/rev" in namespace_labels
    is_disabled = injection == "false" or namespace_injection == "disabled"
    if not is_disabled and (injection == "true" or namespace_injection == "enabled"):
        return "sidecar"
    key = "istio.io/dataplane-mode"
    if labels.get(key, namespace_labels.get(key)) == "ambient":
        return "ambient"
    return "sidecar" if has_revision and not is_disabled else ""
