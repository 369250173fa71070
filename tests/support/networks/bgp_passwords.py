"""The Role that Calico's manual prescribes for the Secrets of BGP passwords."""

from __future__ import annotations

from typing import Any

_GROUP = "rbac.authorization.k8s.io"


def password_role(*secrets: str, namespace: str = "kube-system") -> list[dict[str, Any]]:
    """Return a Role that lets calico-node read only these Secrets, and its binding."""
    common = {"apiVersion": f"{_GROUP}/v1", "metadata": {"name": "bgp", "namespace": namespace}}
    rule = {
        "apiGroups": [""],
        "resources": ["secrets"],
        "resourceNames": [*secrets],
        "verbs": ["get", "list", "watch"],
    }
    binding = {
        "roleRef": {"apiGroup": _GROUP, "kind": "Role", "name": "bgp"},
        "subjects": [{"kind": "ServiceAccount", "name": "calico-node", "namespace": "kube-system"}],
    }
    return [
        {**common, "kind": "Role", "rules": [rule]},
        {**common, "kind": "RoleBinding", **binding},
    ]
