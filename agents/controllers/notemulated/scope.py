"""The objects that ``core.py`` and ``kube/fields`` may warn about, for an admission webhook."""

from __future__ import annotations

from typing import Final

from podwire.emulator.kube.client.addon_kinds import OPERATOR_GROUP, POLICY_GROUPS
from podwire.emulator.kube.metallb import kinds as metallb
from podwire.emulator.userland.ingress.core.settings import CONFIG_MAP

# The plurals, by API group.
RESOURCES: Final[dict[str, tuple[str, ...]]] = {
    "": (
        "configmaps",
        "endpoints",
        "namespaces",
        "nodes",
        "persistentvolumeclaims",
        "pods",
        "replicationcontrollers",
        "services",
    ),
    "apps": ("daemonsets", "deployments", "replicasets", "statefulsets"),
    "batch": ("cronjobs", "jobs"),
    "discovery.k8s.io": ("endpointslices",),
    "networking.k8s.io": ("ingressclasses", "ingresses", "networkpolicies"),
    "policy": ("poddisruptionbudgets",),
    OPERATOR_GROUP: ("*",),
    metallb.GROUP: tuple(each.plural for each in metallb.RESOURCES),
    **dict.fromkeys(POLICY_GROUPS, ("*",)),
}
# A CEL expression that leaves out all other ConfigMaps, and what is no policy in a policy group.
CONDITION: Final = (
    f"request.kind.group in {list(POLICY_GROUPS)} ? request.kind.kind.endsWith('Policy') : "
    f"request.kind.kind != 'ConfigMap' || object.metadata.name.endsWith('{CONFIG_MAP}')"
)
