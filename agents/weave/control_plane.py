"""Weave in the control plane: the RBAC rules of its pods, as in its manifest."""

from __future__ import annotations

from podwire.agents.pod_network import ControlPlaneNetwork


class WeaveControlPlane(ControlPlaneNetwork):
    """See ``ControlPlaneNetwork``."""

    enforces_policies = True
    rules = (
        {
            "apiGroups": [""],
            "resources": ["pods", "namespaces", "nodes"],
            "verbs": ["get", "list", "watch"],
        },
        {
            "apiGroups": ["networking.k8s.io"],
            "resources": ["networkpolicies"],
            "verbs": ["get", "list", "watch"],
        },
        # The list of peers.
        {
            "apiGroups": [""],
            "resources": ["configmaps"],
            "resourceNames": ["weave-net"],
            "verbs": ["get", "update"],
        },
        {"apiGroups": [""], "resources": ["configmaps"], "verbs": ["create"]},
    )
