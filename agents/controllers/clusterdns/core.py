"""The objects of cluster DNS; a reconciler that creates them once.

As kubeadm's add-on (k8s.io/kubernetes/cmd/kubeadm/app/phases/addons/dns).  Later changes are the
user's: nothing is corrected, and what was deleted stays deleted.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.shared.core.actions import Create, Patch, Plan
from podwire.emulator.kube.apimachinery.objects import is_true
from podwire.emulator.kube.client.resource import (
    CLUSTERROLEBINDINGS,
    CLUSTERROLES,
    CONFIGMAPS,
    DEPLOYMENTS,
    SERVICEACCOUNTS,
    SERVICES,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.kube.apimachinery.objects import Object

NAMESPACE: Final = "kube-system"
ACCOUNT: Final = "coredns"
IMAGE: Final = "registry.k8s.io/coredns/coredns:v1.11.3"
REPLICAS: Final = 2
# On the ServiceAccount, which comes first, until the other objects exist.
UNFINISHED: Final = "podwire/unfinished"
OS_LABEL: Final = "kubernetes.io/os"
# Nodes that are not Ready after this time are not waited for.
NODES_WAIT_S: Final = 3.0
COREFILE: Final = """\
.:53 {
    errors
    health {
       lameduck 5s
    }
    ready
    kubernetes cluster.local in-addr.arpa ip6.arpa {
       pods insecure
       fallthrough in-addr.arpa ip6.arpa
       ttl 30
    }
    prometheus :9153
    forward . /etc/resolv.conf {
       max_concurrent 1000
    }
    cache 30 {
       disable success cluster.local
       disable denial cluster.local
    }
    loop
    reload
    loadbalance
}
"""
_LABELS: Final = {"k8s-app": "kube-dns"}


def plan_dns(
    account: Object | None,
    nodes: Sequence[Object],
    address: str,
    waited_s: float,
    *,
    expects_network: bool = True,
) -> Plan:
    """Create the objects when the nodes are Ready, so that starting DNS delays no node.

    ``account`` is the ServiceAccount if there is one: DNS was installed before, unless it says that
    the control plane stopped midway.  Unless it ``expects_network``, the nodes only have to exist.
    """
    if account is not None and UNFINISHED not in (account["metadata"].get("annotations") or {}):
        return Plan()
    ready = [is_true(node, "Ready") or not expects_network for node in nodes]
    if not any(ready):
        return Plan()
    if not all(ready) and waited_s < NODES_WAIT_S:
        return Plan(again_s=NODES_WAIT_S - waited_s)
    # Nodes of before 2019 have only the label that was beta until then.
    labels = [(node["metadata"].get("labels") or {}) for node in nodes]
    is_old = not any(OS_LABEL in each for each in labels)
    objects = installed(address, f"beta.{OS_LABEL}" if is_old else OS_LABEL)
    finished = {"metadata": {"annotations": {UNFINISHED: None}}}
    return Plan((*objects, Patch(SERVICEACCOUNTS, NAMESPACE, ACCOUNT, finished)))


def installed(address: str, os_label: str = OS_LABEL) -> list[Create]:
    """Everything but the ServiceAccount can exist already: then it is the user's own."""
    account = _object("v1", "ServiceAccount", ACCOUNT)
    account["metadata"]["annotations"] = {UNFINISHED: "true"}
    subject = {"kind": "ServiceAccount", "name": ACCOUNT, "namespace": NAMESPACE}
    role = "system:coredns"
    return [
        Create(SERVICEACCOUNTS, account, unless_exists=True),
        Create(
            CLUSTERROLES,
            {
                "apiVersion": "rbac.authorization.k8s.io/v1",
                "kind": "ClusterRole",
                "metadata": {"name": role},
                "rules": [
                    {
                        "apiGroups": [""],
                        "resources": ["endpoints", "services", "pods", "namespaces"],
                        "verbs": ["list", "watch"],
                    },
                    {
                        "apiGroups": ["discovery.k8s.io"],
                        "resources": ["endpointslices"],
                        "verbs": ["list", "watch"],
                    },
                ],
            },
            unless_exists=True,
        ),
        Create(
            CLUSTERROLEBINDINGS,
            {
                "apiVersion": "rbac.authorization.k8s.io/v1",
                "kind": "ClusterRoleBinding",
                "metadata": {"name": role},
                "roleRef": {
                    "apiGroup": "rbac.authorization.k8s.io",
                    "kind": "ClusterRole",
                    "name": role,
                },
                "subjects": [subject],
            },
            unless_exists=True,
        ),
        Create(
            CONFIGMAPS,
            _object("v1", "ConfigMap", "coredns") | {"data": {"Corefile": COREFILE}},
            unless_exists=True,
        ),
        Create(SERVICES, _service(address), unless_exists=True),
        Create(DEPLOYMENTS, _deployment(os_label), unless_exists=True),
    ]


def _object(version: str, kind: str, name: str) -> Object:
    return {
        "apiVersion": version,
        "kind": kind,
        "metadata": {"name": name, "namespace": NAMESPACE},
    }


def _service(address: str) -> Object:
    service = _object("v1", "Service", "kube-dns")
    service["metadata"]["labels"] = {
        **_LABELS,
        "kubernetes.io/cluster-service": "true",
        "kubernetes.io/name": "CoreDNS",
    }
    service["metadata"]["annotations"] = {
        "prometheus.io/port": "9153",
        "prometheus.io/scrape": "true",
    }
    service["spec"] = {
        "clusterIP": address,
        "selector": dict(_LABELS),
        "ports": [
            {"name": "dns", "port": 53, "protocol": "UDP", "targetPort": 53},
            {"name": "dns-tcp", "port": 53, "protocol": "TCP", "targetPort": 53},
            {"name": "metrics", "port": 9153, "protocol": "TCP", "targetPort": 9153},
        ],
    }
    return service


def _deployment(os_label: str) -> Object:
    deployment = _object("apps/v1", "Deployment", "coredns")
    deployment["metadata"]["labels"] = dict(_LABELS)
    deployment["spec"] = {
        "replicas": REPLICAS,
        "strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": 1}},
        "selector": {"matchLabels": dict(_LABELS)},
        "template": {
            "metadata": {"labels": dict(_LABELS)},
            "spec": {
                "priorityClassName": "system-cluster-critical",
                "serviceAccountName": ACCOUNT,
                "dnsPolicy": "Default",
                "nodeSelector": {os_label: "linux"},
                "tolerations": [
                    {"key": "CriticalAddonsOnly", "operator": "Exists"},
                    {"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"},
                    {"key": "node-role.kubernetes.io/master", "effect": "NoSchedule"},
                ],
                "containers": [_container()],
                "volumes": [
                    {
                        "name": "config-volume",
                        "configMap": {
                            "name": "coredns",
                            "items": [{"key": "Corefile", "path": "Corefile"}],
                        },
                    }
                ],
            },
        },
    }
    return deployment


def _container() -> Object:
    return {
        "name": "coredns",
        "image": IMAGE,
        "imagePullPolicy": "IfNotPresent",
        "args": ["-conf", "/etc/coredns/Corefile"],
        "resources": {
            "limits": {"memory": "170Mi"},
            "requests": {"cpu": "100m", "memory": "70Mi"},
        },
        "ports": [
            {"name": "dns", "containerPort": 53, "protocol": "UDP"},
            {"name": "dns-tcp", "containerPort": 53, "protocol": "TCP"},
            {"name": "metrics", "containerPort": 9153, "protocol": "TCP"},
        ],
        "livenessProbe": {
            "httpGet": {"path": "/health", "port": 8080, "scheme": "HTTP"},
            "initialDelaySeconds": 60,
            "timeoutSeconds": 5,
            "successThreshold": 1,
            "failureThreshold": 5,
        },
        "readinessProbe": {"httpGet": {"path": "/ready", "port": 8181, "scheme": "HTTP"}},
        "volumeMounts": [{"name": "config-volume", "mountPath": "/etc/coredns", "readOnly": True}],
        "securityContext": {
            "allowPrivilegeEscalation": False,
            "capabilities": {"add": ["NET_BIND_SERVICE"], "drop": ["ALL"]},
            "readOnlyRootFilesystem": True,
        },
    }
