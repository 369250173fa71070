"""The objects that the operator keeps in the namespace calico-system."""

from __future__ import annotations

import dataclasses
import shlex
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.calico.operator.core.kinds import INSTALLATIONS
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.client.addon_kinds import OPERATOR_NAMESPACE
from podwire.emulator.kube.client.meta import owner_reference
from podwire.emulator.kube.client.resource import (
    CLUSTERROLEBINDINGS,
    CLUSTERROLES,
    CONFIGMAPS,
    DAEMONSETS,
    DEPLOYMENTS,
    NAMESPACES,
    SERVICEACCOUNTS,
)
from podwire.emulator.kube.counterfactuals import kubectl

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.agents.calico.operator.core.installation import NodeSettings
    from podwire.agents.node_base.core.system_pod import SystemPod
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource

TYPHA_PORT: Final = 5473
NODES_PER_TYPHA: Final = 200
# How the real API server records the creation of a supplied object; the built-in one records none.
_SUPPLIER: Final = ("podwire", "Update")
# A change of this annotation replaces the pods, which read their ConfigMap only when they start.
_CONFIG: Final = "hash.operator.tigera.io/calico-config"


def check_manifest(daemon_set: Object | None) -> None:
    """Raise UsageError if the calico-node outside the operator's namespace is the user's own."""
    writes = items(daemon_set, "metadata", "managedFields")
    writers = {(x.get("manager"), x.get("operation")) for x in writes if not x.get("subresource")}
    if daemon_set is not None and writers - {_SUPPLIER}:
        command = shlex.join(kubectl("delete", "daemonset", daemon_set))
        raise UsageError(
            f"the migration from a manifest is not emulated. Delete its DaemonSet: {command}"
        )


def workloads(
    installation: Object, settings: NodeSettings, system: SystemPod, nodes: int
) -> list[tuple[Resource, Object]]:
    """Return the objects in the order of their creation; the Installation owns them."""
    system = dataclasses.replace(system, namespace=OPERATOR_NAMESPACE)
    backend = "bird" if settings.has_bgp else "vxlan"
    data = {**system.data, "calico_backend": backend, "veth_mtu": str(settings.mtu)}
    labels = {"pod-security.kubernetes.io/enforce": "privileged"}
    namespace = {"name": OPERATOR_NAMESPACE, "labels": labels}
    port = {"name": "calico-typha", "containerPort": TYPHA_PORT}
    typha = _placeholder(system, "typha", typha_replicas(nodes), ports=[port])
    typha["spec"]["template"]["spec"] |= {
        "hostNetwork": True,
        "tolerations": [{"operator": "Exists"}],
    }
    found: list[tuple[Resource, Object]] = [
        (NAMESPACES, {"apiVersion": "v1", "kind": "Namespace", "metadata": namespace}),
        (SERVICEACCOUNTS, system.object("v1", "ServiceAccount", system.account)),
        (CONFIGMAPS, system.object("v1", "ConfigMap", system.config_map, data=data)),
        (DAEMONSETS, _calico_node(system, settings, f"{backend}-{settings.mtu}")),
        (DEPLOYMENTS, typha),
        (DEPLOYMENTS, _placeholder(system, "kube-controllers", 1)),
    ]
    for _, each in found:
        each["metadata"]["ownerReferences"] = [owner_reference(installation, INSTALLATIONS)]
    return found


def permissions(
    system: SystemPod, rules: Sequence[Mapping[str, Any]]
) -> list[tuple[Resource, Object]]:
    """Return the role and binding of the nodes' daemons, which deleting calico.yaml removes."""
    group, name = "rbac.authorization.k8s.io", system.account
    head = {"apiVersion": f"{group}/v1", "metadata": {"name": name}}
    role = {**head, "kind": "ClusterRole", "rules": [{**rule} for rule in rules]}
    binding = {
        **head,
        "kind": "ClusterRoleBinding",
        "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": name},
        "subjects": [{"kind": "ServiceAccount", "name": name, "namespace": system.namespace}],
    }
    return [(CLUSTERROLES, role), (CLUSTERROLEBINDINGS, binding)]


def typha_replicas(nodes: int) -> int:
    """Return upstream's number of Typha pods."""
    if nodes <= 4:
        return 1 if nodes <= 2 else 2
    return max(3, nodes // NODES_PER_TYPHA + 2)


def _calico_node(system: SystemPod, settings: NodeSettings, config: str) -> Object:
    daemon_set = system.daemon_set()
    template = daemon_set["spec"]["template"]
    template["metadata"]["annotations"] = {_CONFIG: config}
    (container,) = template["spec"]["containers"]
    del container["command"]  # only the supplied container has one
    own = {
        "CLUSTER_TYPE": "k8s,operator,bgp" if settings.has_bgp else "k8s,operator",
        "NAMESPACE": OPERATOR_NAMESPACE,
        "NO_DEFAULT_POOLS": "true",
        "IP_AUTODETECTION_METHOD": settings.autodetection,
    }
    if settings.autodetection6:
        own["IP6_AUTODETECTION_METHOD"] = settings.autodetection6
    kept = [x for x in container["env"] if x["name"] not in own and "POOL_" not in x["name"]]
    container["env"] = [*kept, *({"name": name, "value": value} for name, value in own.items())]
    if not settings.has_bgp:
        probe = container["readinessProbe"]
        command = [word for word in probe["exec"]["command"] if not word.startswith("-bird")]
        container["readinessProbe"] = {**probe, "exec": {"command": command}}
    return daemon_set


def _placeholder(system: SystemPod, program: str, replicas: int, **fields: object) -> Object:
    name = f"calico-{program}"
    labels = {"k8s-app": name}
    image = system.containers[0].image.replace("/node:", f"/{program}:")
    pod = {
        "automountServiceAccountToken": False,
        "tolerations": [{"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"}],
        "containers": [{"name": name, "image": image, **fields}],
    }
    spec = {
        "replicas": replicas,
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": pod},
    }
    metadata = {"name": name, "namespace": OPERATOR_NAMESPACE, "labels": labels}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec}


def restored(found: Object, wanted: Object) -> Object:
    """Return an object without its edits, except for annotations such as that of a restart."""
    result = {**found, **wanted, "metadata": found["metadata"]}
    if template := dig(wanted, "spec", "template"):
        annotations = {
            **(dig(found, "spec", "template", "metadata", "annotations") or {}),
            **template["metadata"].get("annotations", {}),
        }
        template = {**template, "metadata": {**template["metadata"], "annotations": annotations}}
        result["spec"] = {**wanted["spec"], "template": template}
    return result
