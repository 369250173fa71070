"""Calico's resources as CustomResourceDefinitions, for ``kubectl get ippools`` (pure).

The API server stores the objects under Calico's own keys (``resources.ROOT``), so kubectl and
calicoctl see the same objects.  Source: projectcalico/calico
libcalico-go/config/crd/crd.projectcalico.org_*.yaml.
"""

from __future__ import annotations

from typing import Any, Final

from podwire.agents.calico.resources.kinds import KINDS

GROUP: Final = "crd.projectcalico.org"
VERSION: Final = "v1"
# The other kinds come from Kubernetes objects: Node, Pod (WorkloadEndpoint), Namespace (Profile).
SERVED: Final = (
    "BGPConfiguration",
    "BGPFilter",
    "BGPPeer",
    "ClusterInformation",
    "FelixConfiguration",
    "GlobalNetworkPolicy",
    "GlobalNetworkSet",
    "HostEndpoint",
    "IPPool",
    "IPReservation",
    "KubeControllersConfiguration",
    "NetworkPolicy",
    "NetworkSet",
    "Tier",
)


def definition(
    name: str, plural: str, *, namespaced: bool = False, group: str = GROUP
) -> dict[str, Any]:
    """The CustomResourceDefinition of a kind."""
    schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.{group}"},
        "spec": {
            "group": group,
            "names": {
                "kind": name,
                "listKind": f"{name}List",
                "plural": plural,
                "singular": name.lower(),
            },
            "scope": "Namespaced" if namespaced else "Cluster",
            "versions": [
                {
                    "name": VERSION,
                    "served": True,
                    "storage": True,
                    "schema": {
                        "openAPIV3Schema": {
                            "type": "object",
                            "properties": {
                                "apiVersion": {"type": "string"},
                                "kind": {"type": "string"},
                                "metadata": {"type": "object"},
                                "spec": schema,
                            },
                        }
                    },
                }
            ],
        },
    }


def definitions() -> tuple[dict[str, Any], ...]:
    """All of them, in the order of their names."""
    return tuple(
        definition(name, KINDS[name].plural, namespaced=KINDS[name].namespaced) for name in SERVED
    )
