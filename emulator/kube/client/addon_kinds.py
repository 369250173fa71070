"""Recognizes the custom resources of add-ons that no cluster has built in."""

from __future__ import annotations

from typing import Final

GATEWAY_GROUP: Final = "gateway.networking.k8s.io"
NOT_ENFORCED: Final = "enforcement of this kind is not emulated on any pod network"
_POLICY_GROUPS: Final = ("policy.networking.k8s.io", "cilium.io", "crd.antrea.io")


def is_unenforced_policy(group: str, kind: str) -> bool:
    """Return whether a kind is a policy that no emulated pod network enforces."""
    return group in _POLICY_GROUPS and kind.endswith("Policy")


def is_gateway_kind(group: str, kind: str) -> bool:
    """Return whether a kind is Gateway API's GatewayClass, has listeners or is a route."""
    suffixes = ("GatewayClass", "Gateway", "ListenerSet", "Route")
    return group == GATEWAY_GROUP and kind.endswith(suffixes)
