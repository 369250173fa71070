"""kubectl describe."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.go.pflags import Option
from podwire.emulator.kube.apimachinery.labels import format_label_selector, format_labels
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.resource import (
    ENDPOINTS,
    ENDPOINTSLICES,
    EVENTS,
    LEASES,
    PODS,
    REPLICASETS,
    SERVICES,
)
from podwire.emulator.userland.shell.commands.kubectl.core.describe.service import SERVICE_LABEL
from podwire.emulator.userland.shell.commands.kubectl.core.describe.table import (
    describe,
    is_built_in,
)
from podwire.emulator.userland.shell.commands.kubectl.core.describe.text import Related
from podwire.emulator.userland.shell.commands.kubectl.core.failures import describe_api_error
from podwire.emulator.userland.shell.commands.kubectl.objects import targets_of
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import (
    FILES,
    SELECTOR,
    SWITCH,
    Verb,
)

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.kinds import Kind
    from podwire.emulator.userland.shell.commands.kubectl.session import Session

LEASE_NAMESPACE: Final = "kube-node-lease"


async def run(kube: Session) -> int:
    """Describe each object, with what belongs to it."""
    args, status = kube.args, 0
    targets = await targets_of(kube, "You must specify the type of resource to describe.")
    found: list[tuple[Kind, Object]] = []
    for kind, namespace, names in targets:
        for name in names:
            try:
                obj = await kube.request("GET", kind.resource.path(namespace, name))
                found.append((kind, obj))
            except ApiError as error:
                kube.ctx.err(describe_api_error(error))
                status = 1
        if not names:
            selector = ",".join(args.all("selector"))
            listed = await kube.list_objects(kind.resource, namespace, labels=selector)
            found += [(kind, obj) for obj in listed]
    # Today events are only shown with a single object.
    with_events = args.on("show-events", default=len(found) == 1 or not kube.release.is_current)
    texts = [await _describe(kube, kind, obj, with_events=with_events) for kind, obj in found]
    if not texts and not status:
        where = f" in {kube.namespace} namespace" if kube.release.is_current else ""
        kube.ctx.err(f"No resources found{where}.\n")
    kube.ctx.out("\n\n".join(texts))
    return status


async def _describe(kube: Session, kind: Kind, obj: Object, *, with_events: bool) -> str:
    resource, metadata = kind.resource, obj["metadata"]
    name, namespace = metadata["name"], metadata.get("namespace", "")
    whole = {"apiVersion": resource.api_version, "kind": resource.kind, **obj}
    events: list[Object] | None = None
    if with_events:
        chosen = f"involvedObject.name={name},involvedObject.kind={resource.kind}"
        events = await kube.list_objects(EVENTS, namespace, fields=chosen)
        # Another object may have had the same name; events of nodes have their name as uid.
        uids = (metadata.get("uid"), name, None)
        events = [event for event in events if dig(event, "involvedObject", "uid") in uids]
    related = Related(events=events, now=kube.ctx.clock.time())
    return describe(kube.release, whole, await _complete(kube, whole, related))


async def _complete(kube: Session, obj: Object, related: Related) -> Related:
    """Add the other objects that a description includes."""
    metadata = obj["metadata"]
    name, namespace = metadata["name"], metadata.get("namespace", "")
    kind = obj["kind"]
    if not is_built_in(obj):
        return related
    if kind == "Ingress":
        slices = await kube.list_objects(ENDPOINTSLICES, namespace)
        services = await kube.list_objects(SERVICES, namespace)
        return related._replace(endpoints=slices, services=services)
    if kind == "Service":
        if kube.release.is_current:
            selector = f"{SERVICE_LABEL}={name}"
            slices = await kube.list_objects(ENDPOINTSLICES, namespace, labels=selector)
            return related._replace(endpoints=slices)
        chosen = f"metadata.name={name}"
        found = await kube.list_objects(ENDPOINTS, namespace, fields=chosen)
        return related._replace(endpoints=[{**each, "kind": "Endpoints"} for each in found])
    if kind == "Node":
        chosen = f"spec.nodeName={name},status.phase!=Succeeded,status.phase!=Failed"
        pods = await kube.list_objects(PODS, "", fields=chosen)
        leases = await kube.list_objects(LEASES, LEASE_NAMESPACE, fields=f"metadata.name={name}")
        return related._replace(pods=pods, lease=next(iter(leases), None))
    if kind not in ("Deployment", "ReplicaSet", "DaemonSet", "ReplicationController"):
        return related
    selector = obj["spec"].get("selector")
    write = format_labels if kind == "ReplicationController" else format_label_selector
    owned = await kube.list_objects(
        REPLICASETS if kind == "Deployment" else PODS,
        namespace,
        labels=write(selector).replace("<none>", ""),
    )
    owned = [
        each
        for each in owned
        if any(
            owner["uid"] == metadata["uid"]
            for owner in dig(each, "metadata", "ownerReferences") or ()
        )
    ]
    if kind == "Deployment":
        return related._replace(replica_sets=owned)
    return related._replace(pods=owned)


VERB: Final = Verb(
    run,
    {
        **FILES,
        "selector": SELECTOR,
        "all-namespaces": Option("A", switch=True),
        "show-events": SWITCH,
    },
    "kubectl describe (-f FILE | TYPE [NAME …] | TYPE/NAME) [options]",
)
