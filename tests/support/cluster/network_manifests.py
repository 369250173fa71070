"""Small manifests that install flannel and Calico, with the names of upstream's objects."""

from __future__ import annotations

import json
from ipaddress import ip_address, ip_network
from typing import Any

from tests.support.harness import Podwire, wait_for

Object = dict[str, Any]


def _object(version: str, kind: str, name: str, namespace: str = "", **fields: Any) -> Object:
    metadata = {"name": name, "namespace": namespace} if namespace else {"name": name}
    return {"apiVersion": version, "kind": kind, "metadata": metadata, **fields}


def _daemon_set(name: str, namespace: str, container: Object, **fields: Any) -> Object:
    pod = {"hostNetwork": True, "tolerations": [{"operator": "Exists"}], "containers": [container]}
    template = {"metadata": {"labels": {"app": name}}, "spec": pod | fields}
    spec = {"selector": {"matchLabels": {"app": name}}, "template": template}
    return _object("apps/v1", "DaemonSet", name, namespace, spec=spec)


def flannel(
    network: str = "10.244.0.0/16", backend: str = "vxlan", namespace: str = "kube-flannel"
) -> list[Object]:
    container = {
        "name": "kube-flannel",
        "image": "ghcr.io/flannel-io/flannel:v0.27.3",
        "command": ["/opt/bin/flanneld"],
        "args": ["--ip-masq", "--kube-subnet-mgr"],
        "volumeMounts": [{"name": "settings", "mountPath": "/etc/kube-flannel"}],
    }
    volumes = [{"name": "settings", "configMap": {"name": "kube-flannel-cfg"}}]
    data = {"net-conf.json": json.dumps({"Network": network, "Backend": {"Type": backend}})}
    return [
        _object("v1", "Namespace", namespace),
        _object("v1", "ConfigMap", "kube-flannel-cfg", namespace, data=data),
        _daemon_set("kube-flannel-ds", namespace, container, volumes=volumes),
    ]


def calico(backend_name: str = "bird", /, **variables: str) -> list[Object]:
    schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    definition = {
        "group": "crd.projectcalico.org",
        "scope": "Cluster",
        "names": {"kind": "IPPool", "plural": "ippools", "singular": "ippool"},
        "versions": [version],
    }
    settings = {"calico_backend": backend_name}
    backend = {"configMapKeyRef": {"name": "calico-config", "key": "calico_backend"}}
    container = {
        "name": "calico-node",
        "image": "docker.io/calico/node:v3.28.0",
        "env": [
            {"name": "CALICO_NETWORKING_BACKEND", "valueFrom": backend},
            *({"name": name, "value": value} for name, value in variables.items()),
        ],
        "readinessProbe": {"exec": {"command": ["/bin/calico-node", "-felix-ready"]}},
    }
    return [
        _object("v1", "ConfigMap", "calico-config", "kube-system", data=settings),
        _object(
            "apiextensions.k8s.io/v1",
            "CustomResourceDefinition",
            "ippools.crd.projectcalico.org",
            spec=definition,
        ),
        _daemon_set("calico-node", "kube-system", container),
    ]


MANIFESTS = {"flannel": flannel, "calico": calico}
RANGES = {"flannel": "10.244.0.0/16", "calico": "192.168.0.0/16"}


def conditions(podwire: Podwire) -> list[str]:
    """Return the status of each node's condition Ready."""
    path = 'jsonpath={.items[*].status.conditions[?(@.type=="Ready")].status}'
    return podwire.kubectl("get", "nodes", "-o", path).out.split()


def pod_cidrs(podwire: Podwire) -> list[str]:
    """Return the ``podCIDR`` of each node that has one."""
    return podwire.kubectl("get", "nodes", "-o", "jsonpath={.items[*].spec.podCIDR}").out.split()


def check_installation(podwire: Podwire, network: str) -> None:
    """Install the network of a cluster with two nodes, and check that this makes it work."""
    assert conditions(podwire) == ["False", "False"]
    base = {"flannel": "10.244", "calico": "192.168"}[network]
    subnets = [f"{base}.0.0/24", f"{base}.1.0/24"]
    wait_for("the nodes have podCIDRs", lambda: sorted(pod_cidrs(podwire)) == subnets)
    manifest = {"apiVersion": "v1", "kind": "List", "items": MANIFESTS[network]()}
    podwire.kubectl("create", "-f", "-", stdin=json.dumps(manifest))
    wait_for("the nodes are ready", lambda: conditions(podwire) == ["True", "True"])
    check_dns(podwire)


def replace_network(podwire: Podwire, old: str, new: str) -> None:
    """Delete one network's manifest and install the other network, as a user's script does."""
    installed = {"apiVersion": "v1", "kind": "List", "items": MANIFESTS[old]()}
    podwire.kubectl("delete", "-f", "-", stdin=json.dumps(installed))
    objects = MANIFESTS[new]()
    manifest = {"apiVersion": "v1", "kind": "List", "items": objects}
    podwire.kubectl("apply", "-f", "-", stdin=json.dumps(manifest))
    podwire.kubectl("rollout", "status", "--timeout=60s", "-f", "-", stdin=json.dumps(objects[-1]))
    check_network(podwire, new)


def check_network(podwire: Podwire, network: str) -> None:
    """Check that a cluster with two nodes runs a network, and its DNS pods have its addresses."""
    assert podwire.status()["network"] == network
    query = ("-n", "kube-system", "get", "pods", "-l", "k8s-app=kube-dns", "-o")

    def are_in_range() -> bool:
        addresses = podwire.kubectl(*query, "jsonpath={.items[*].status.podIP}").out.split()
        return [ip_address(x) in ip_network(RANGES[network]) for x in addresses] == [True, True]

    wait_for(f"the DNS pods have addresses of {network}", are_in_range)
    check_dns(podwire)


def check_dns(podwire: Podwire) -> None:
    query = ("dig", "+short", "+time=1", "@10.3.0.10", "kubernetes.default.svc.cluster.local")
    for node in ("node-0", "node-1"):
        wait_for(
            f"{node} reaches cluster DNS",
            lambda node=node: podwire.node(node, *query, check=False).out == "10.3.0.1\n",
        )
