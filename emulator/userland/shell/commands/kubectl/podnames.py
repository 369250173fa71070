"""Finds the target pod of ``logs`` and ``exec``, by its name or its workload."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.labels import format_label_selector, format_labels
from podwire.emulator.kube.client.resource import PODS
from podwire.emulator.userland.shell.commands.kubectl.objects import read_selected

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.session import Session


async def pod_named(kube: Session, name: str) -> tuple[Object, int]:
    """The pod, and of how many it was chosen.

    Raises ApiError if it does not exist, UsageError for a kind without pods.
    """
    if "/" not in name:
        return await kube.request("GET", PODS.path(kube.namespace, name)), 1
    ((kind, obj),) = await read_selected(kube, [name])
    if kind.resource.kind == "Pod":
        return obj, 1
    selector = (obj.get("spec") or {}).get("selector")
    is_map = kind.resource.kind in ("Service", "ReplicationController")
    text = format_labels(selector) if is_map else format_label_selector(selector)
    if not selector or text == "<none>":
        raise UsageError(f"cannot get the logs from {kind.resource.api_version}: selector is empty")
    pods = await kube.list_objects(PODS, kube.namespace, labels=text)
    if not pods:
        raise UsageError("timed out waiting for the condition")
    return min(pods, key=_rank), len(pods)


def _rank(pod: Object) -> tuple[bool, bool, str]:
    """Running and ready pods first, then the oldest."""
    status = pod.get("status") or {}
    conditions = {each["type"]: each["status"] for each in status.get("conditions") or ()}
    created = pod["metadata"].get("creationTimestamp") or ""
    return status.get("phase") != "Running", conditions.get("Ready") != "True", created


def container_of(kube: Session, pod: Object) -> str:
    """The target container; defaults to the first, with a notice if there are several."""
    given = kube.args.text("container")
    names = [each["name"] for each in pod["spec"]["containers"]]
    names += [f"{each['name']} (ephem)" for each in pod["spec"].get("ephemeralContainers") or ()]
    if not given and len(names) > 1:
        kube.ctx.err(f'Defaulted container "{names[0]}" out of: {", ".join(names)}\n')
    return given or str(names[0])
