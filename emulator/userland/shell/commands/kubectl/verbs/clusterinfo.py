"""kubectl cluster-info."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.client.resource import SERVICES
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import Verb

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.commands.kubectl.session import Session

LABEL: Final = "kubernetes.io/cluster-service=true"


async def cluster_info(kube: Session) -> int:
    """Print the addresses of the API server and of the cluster's own Services."""
    server, is_current = kube.config.server, kube.release.is_current
    services = await kube.list_objects(SERVICES, "kube-system", labels=LABEL)
    plane = "control plane" if is_current else "master"
    kube.ctx.out(f"Kubernetes {plane} is running at {server}\n")
    for service in services:
        metadata, ports = service["metadata"], service["spec"].get("ports") or ()
        name = metadata["name"]
        if ports and ports[0].get("name"):
            name += f":{ports[0]['name']}"
        title = (metadata.get("labels") or {}).get("kubernetes.io/name") or metadata["name"]
        path = SERVICES.path(metadata["namespace"]) + f"/{name}/proxy"
        if kube.release.has_proxy_prefix:
            path = f"/api/v1/proxy/namespaces/{metadata['namespace']}/services/{metadata['name']}"
        kube.ctx.out(f"{title} is running at {server}{path}\n")
    kube.ctx.out(
        "\nTo further debug and diagnose cluster problems, use 'kubectl cluster-info dump'.\n"
    )
    return 0


VERB: Final = Verb(cluster_info, {}, "kubectl cluster-info")
