"""Recognizes the custom resources of add-ons that no cluster has built in."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Collection

GATEWAY_GROUP: Final = "gateway.networking.k8s.io"
# The API group of Calico's operator, and the namespace in which it runs Calico.
OPERATOR_GROUP: Final = "operator.tigera.io"
OPERATOR_NAMESPACE: Final = "calico-system"
# Marks the objects that Podwire has created in a real API server, or taken over there.
BUILT_IN_LABEL: Final = "podwire.dev/built-in"
NOT_ENFORCED: Final = "enforcement of this kind is not emulated on this pod network"
POLICY_GROUPS: Final = (
    *("policy.networking.k8s.io", "cilium.io", "crd.antrea.io"),
    *("crd.projectcalico.org", "projectcalico.org"),
)


def is_unenforced_policy(group: str, kind: str, own_groups: Collection[str] = ()) -> bool:
    """Return whether a kind is a policy outside the API groups of the cluster's pod network."""
    return group in POLICY_GROUPS and group not in own_groups and kind.endswith("Policy")


def is_gateway_kind(group: str, kind: str) -> bool:
    """Return whether a kind is Gateway API's class or grant, has listeners or is a route."""
    suffixes = ("GatewayClass", "Gateway", "ListenerSet", "Route", "ReferenceGrant")
    return group == GATEWAY_GROUP and kind.endswith(suffixes)
