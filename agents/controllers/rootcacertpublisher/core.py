"""The ConfigMap that pods verify the API server with; a reconciler.

Source: k8s.io/kubernetes/pkg/controller/certificates/rootcacertpublisher/publisher.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.shared.core.actions import Create, Patch, Plan, replacing
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.meta import is_deleting
from podwire.emulator.kube.client.resource import CONFIGMAPS

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

ROOT_CA = "kube-root-ca.crt"
ROOT_CA_DESCRIPTION = (
    "Contains a CA bundle that can be used to verify the kube-apiserver when using internal "
    "endpoints such as the internal service IP or kubernetes.default.svc. No other usage is "
    "guaranteed across distributions of Kubernetes clusters."
)


def plan_root_ca(namespace: Object | None, config_map: Object | None, ca_pem: str) -> Plan:
    """Create the ConfigMap if it is missing, and correct it if it differs."""
    if namespace is None or is_deleting(namespace):
        return Plan()
    name, data = name_of(namespace), {"ca.crt": ca_pem}
    if config_map is None:
        annotations = {"kubernetes.io/description": ROOT_CA_DESCRIPTION}
        obj = {
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": ROOT_CA, "namespace": name, "annotations": annotations},
            "data": data,
        }
        return Plan((Create(CONFIGMAPS, obj, unless_exists=True),))
    if (config_map.get("data") or {}) != data:
        body = {"data": replacing(config_map.get("data"), data)}
        return Plan((Patch(CONFIGMAPS, name, ROOT_CA, body),))
    return Plan()
