"""Small manifests that install flannel and Calico, with the names of upstream's objects."""

from __future__ import annotations

import json
from typing import Any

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
        "args": ["--ip-masq"],
        "volumeMounts": [{"name": "settings", "mountPath": "/etc/kube-flannel"}],
    }
    volumes = [{"name": "settings", "configMap": {"name": "kube-flannel-cfg"}}]
    data = {"net-conf.json": json.dumps({"Network": network, "Backend": {"Type": backend}})}
    return [
        _object("v1", "Namespace", namespace),
        _object("v1", "ConfigMap", "kube-flannel-cfg", namespace, data=data),
        _daemon_set("kube-flannel-ds", namespace, container, volumes=volumes),
    ]


def calico(**variables: str) -> list[Object]:
    schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    definition = {
        "group": "crd.projectcalico.org",
        "scope": "Cluster",
        "names": {"kind": "IPPool", "plural": "ippools", "singular": "ippool"},
        "versions": [version],
    }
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
        _object("v1", "ConfigMap", "calico-config", "kube-system", data={"calico_backend": "bird"}),
        _object(
            "apiextensions.k8s.io/v1",
            "CustomResourceDefinition",
            "ippools.crd.projectcalico.org",
            spec=definition,
        ),
        _daemon_set("calico-node", "kube-system", container),
    ]


MANIFESTS = {"flannel": flannel, "calico": calico}
