"""The RBAC rules that a node needs to enforce NetworkPolicies."""

from __future__ import annotations

from typing import Final

POLICY_RULES: Final = tuple(
    {"apiGroups": [group], "resources": resources, "verbs": ["get", "list", "watch"]}
    for group, resources in (
        ("", ["pods", "namespaces"]),
        ("networking.k8s.io", ["networkpolicies"]),
    )
)
