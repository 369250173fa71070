"""The table of descriptions."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.shell.commands.kubectl.core.describe import (
    ingress,
    network_policy,
    node,
    others,
    pod,
    service,
)
from podwire.emulator.userland.shell.commands.kubectl.core.describe import workloads as work
from podwire.emulator.userland.shell.commands.kubectl.core.describe.text import Lines

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.describe.text import Related
    from podwire.emulator.userland.shell.commands.kubectl.core.release import Release

    Describe = Callable[[Lines, Object, Related], None]

DESCRIPTIONS: Final[Mapping[str, Describe]] = {
    "Pod": pod.describe_pod,
    "Service": service.describe_service,
    "Endpoints": service.describe_endpoints,
    "EndpointSlice": service.describe_endpoint_slice,
    "Ingress": ingress.describe_ingress,
    "NetworkPolicy": network_policy.describe_network_policy,
    "Node": node.describe_node,
    "Namespace": others.describe_namespace,
    "ConfigMap": others.describe_config_map,
    "ServiceAccount": others.describe_service_account,
    "Secret": others.describe_secret,
    "Deployment": work.describe_deployment,
    "ReplicaSet": work.describe_replica_set,
    "ReplicationController": work.describe_replica_set,
    "DaemonSet": work.describe_daemon_set,
}
# The API groups of those kinds.
_GROUPS: Final = ("", "apps", "extensions", "discovery.k8s.io", "networking.k8s.io")


def is_built_in(obj: Object) -> bool:
    """Return False for a custom resource with a built-in kind's name, such as Calico's policy."""
    return str(obj.get("apiVersion", "")).rpartition("/")[0] in _GROUPS


def describe(release: Release, obj: Object, related: Related) -> str:
    """The description of an object, which has its ``kind``."""
    lines = Lines(release)
    dedicated = DESCRIPTIONS.get(obj["kind"]) if is_built_in(obj) else None
    (dedicated or others.describe_any)(lines, obj, related)
    return lines.text()
