"""Recognizes the custom resources of add-ons that no cluster has built in."""

from __future__ import annotations

from typing import Final

GATEWAY_GROUP: Final = "gateway.networking.k8s.io"
_POLICY_GROUPS: Final = ("policy.networking.k8s.io", "cilium.io", "crd.antrea.io")
_CALICO_GROUPS: Final = ("crd.projectcalico.org", "projectcalico.org")


def why_unenforced(group: str, kind: str, network: str = "") -> str:
    """Return why a pod network does not enforce a kind of policy; "" for all other kinds."""
    if not kind.endswith("Policy"):
        return ""
    if group in _CALICO_GROUPS and network != "calico":
        return "only the pod network calico enforces this kind"
    if group in _POLICY_GROUPS:
        return "enforcement of this kind is not emulated on any pod network"
    return ""


def is_gateway_kind(group: str, kind: str) -> bool:
    """Return whether a kind is Gateway API's GatewayClass, has listeners or is a route."""
    suffixes = ("GatewayClass", "Gateway", "ListenerSet", "Route")
    return group == GATEWAY_GROUP and kind.endswith(suffixes)
