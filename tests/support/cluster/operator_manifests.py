"""A small manifest of Calico's operator, and its resources."""

from __future__ import annotations

from typing import Any

Object = dict[str, Any]

NAME = "tigera-operator"
_READ = ["get", "list", "watch"]
# No more than upstream's role grants.
_RULES = [
    ("apiextensions.k8s.io", "customresourcedefinitions", ["get", "create"]),
    ("", "namespaces configmaps serviceaccounts pods", [*_READ, "create", "update"]),
    ("apps", "daemonsets deployments", [*_READ, "create", "update", "delete"]),
    ("operator.tigera.io", "*", [*_READ, "update", "delete"]),
    ("operator.tigera.io", "tigerastatuses", ["create"]),
    ("crd.projectcalico.org", "ippools", _READ),
    (
        "rbac.authorization.k8s.io",
        "clusterroles clusterrolebindings",
        ["create", "bind", "escalate"],
    ),
    ("projectcalico.org", "ippools", ["create", "patch", "delete"]),
]


def operator_pod(*args: str) -> Object:
    container = {"name": NAME, "image": "quay.io/tigera/operator:v1.42.3", "args": [*args]}
    return {
        "hostNetwork": True,
        "serviceAccountName": NAME,
        "tolerations": [{"operator": "Exists"}],
        "containers": [container],
    }


def operator() -> list[Object]:
    rbac, meta = "rbac.authorization.k8s.io", {"name": NAME, "namespace": NAME}
    rules = [{"apiGroups": [x], "resources": y.split(), "verbs": z} for x, y, z in _RULES]
    binding = {
        "roleRef": {"apiGroup": rbac, "kind": "ClusterRole", "name": NAME},
        "subjects": [{"kind": "ServiceAccount", **meta}],
    }
    template = {"metadata": {"labels": {"name": NAME}}, "spec": operator_pod("-manage-crds=true")}
    spec = {"selector": {"matchLabels": {"name": NAME}}, "template": template}
    of_rbac = {"apiVersion": f"{rbac}/v1", "metadata": {"name": NAME}}
    return [
        {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAME}},
        {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": meta},
        {**of_rbac, "kind": "ClusterRole", "rules": rules},
        {**of_rbac, "kind": "ClusterRoleBinding", **binding},
        {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": meta, "spec": spec},
    ]


def resource(kind: str, name: str = "default", **spec: Any) -> Object:
    metadata = {"name": name}
    return {"apiVersion": "operator.tigera.io/v1", "kind": kind, "metadata": metadata, "spec": spec}


def installation(*pools: Object, **network: Any) -> Object:
    fields = {"ipPools": [*pools]} if pools else {}
    return resource("Installation", calicoNetwork=fields | network)
