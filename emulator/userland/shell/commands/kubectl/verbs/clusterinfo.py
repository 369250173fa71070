"""kubectl cluster-info."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.go.pflags import Option
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.resource import (
    DAEMONSETS,
    DEPLOYMENTS,
    EVENTS,
    NAMESPACES,
    NODES,
    PODS,
    REPLICASETS,
    REPLICATIONCONTROLLERS,
    SERVICES,
)
from podwire.emulator.userland.shell.commands.kubectl.core.documents import without_managed_fields
from podwire.emulator.userland.shell.commands.kubectl.core.output import (
    render_document,
)
from podwire.emulator.userland.shell.commands.kubectl.verbs.debugging.logs import print_log
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import OUTPUT, SELECTING, Verb

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.userland.shell.commands.kubectl.session import Session

LABEL: Final = "kubernetes.io/cluster-service=true"
# What a dump has of each namespace, before its pods.
DUMPED: Final = (EVENTS, REPLICATIONCONTROLLERS, SERVICES, DAEMONSETS, DEPLOYMENTS, REPLICASETS)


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


async def dump(kube: Session) -> int:
    """Print the nodes, and the events, Services, workloads, pods and logs of some namespaces."""
    await _print_list(kube, NODES, "")
    for namespace in await _dumped_namespaces(kube):
        for resource in DUMPED:
            await _print_list(kube, resource, namespace)
        for pod in await _print_list(kube, PODS, namespace):
            for container in (*pod["spec"].get("initContainers", ()), *pod["spec"]["containers"]):
                await _print_framed_log(kube, pod, container["name"])
    return 0


async def _dumped_namespaces(kube: Session) -> list[str]:
    if kube.args.on("all-namespaces"):
        return [each["metadata"]["name"] for each in await kube.list_objects(NAMESPACES, "")]
    named = [name for names in kube.args.all("namespaces") for name in names.split(",") if name]
    return named or ["kube-system", kube.namespace]


async def _print_list(kube: Session, resource: Resource, namespace: str) -> list[Object]:
    """Print the objects of a kind as the server lists them, and return them."""
    listed = await kube.request("GET", resource.path(namespace))
    listed["items"] = found = [*map(without_managed_fields, listed.get("items") or ())]
    output = kube.args.text("output", "json")
    separator = "---\n" if output == "yaml" and kube.has_printed_object else ""
    kube.ctx.out(separator + render_document(output, listed, kube.release))
    kube.has_printed_object = True
    await kube.ctx.stdout.drain()
    return found


async def _print_framed_log(kube: Session, pod: Object, container: str) -> None:
    """Print a container's log, or why it has none, between two lines that name it."""
    metadata = pod["metadata"]
    title = f"logs for container {container} of pod {metadata['namespace']}/{metadata['name']}"
    kube.ctx.out(f"==== START {title} ====\n")
    try:
        await print_log(kube, pod, container, {})
    except ApiError as error:
        kube.ctx.out(f"Request log error: {error.message}\n")
    kube.ctx.out(f"==== END {title} ====\n")


_DUMP: Final = Verb(
    dump,
    {"namespaces": Option(), "all-namespaces": SELECTING["all-namespaces"], "output": OUTPUT},
    "kubectl cluster-info dump [options]",
)
VERB: Final = Verb(cluster_info, {}, "kubectl cluster-info [dump]", subcommands={"dump": _DUMP})
