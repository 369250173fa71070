"""Resolves kubectl's pod references: ``pod/web-1``, or ``deploy/web`` for a workload's pod."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.labels import format_label_selector, format_labels, parse
from podwire.emulator.kube.apimachinery.objects import is_true
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.resource import (
    DAEMONSETS,
    DEPLOYMENTS,
    JOBS,
    PODS,
    REPLICASETS,
    REPLICATIONCONTROLLERS,
    SERVICES,
    STATEFULSETS,
)

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.client.rest import RestClient

# By the singular and the short name; plurals and groups are understood, too.
KINDS: Final[dict[str, Resource]] = {
    "pod": PODS,
    "po": PODS,
    "deployment": DEPLOYMENTS,
    "deploy": DEPLOYMENTS,
    "replicaset": REPLICASETS,
    "rs": REPLICASETS,
    "statefulset": STATEFULSETS,
    "sts": STATEFULSETS,
    "daemonset": DAEMONSETS,
    "ds": DAEMONSETS,
    "job": JOBS,
    "replicationcontroller": REPLICATIONCONTROLLERS,
    "rc": REPLICATIONCONTROLLERS,
    "service": SERVICES,
    "svc": SERVICES,
}


def kind_called(name: str) -> Resource | None:
    """The kind in ``KIND/NAME``; None for a name alone.  Raises UsageError for an unknown one."""
    word, slash, _ = name.partition("/")
    if not slash:
        return None
    singular = word.lower().partition(".")[0]
    kind = KINDS.get(singular) or KINDS.get(singular.removesuffix("s"))
    if kind is None:
        raise UsageError(f"{name!r}: {word!r} is not a kind that has pods, such as pod or deploy")
    return kind


async def locate_pod(client: RestClient, name: str, namespace: str) -> tuple[str, str]:
    """Like ``find_pod``, but allow ``NAMESPACE/`` before a name, and return the namespace too."""
    first, _, rest = name.partition("/")
    if rest and not _is_selector(first) and "." not in first:
        is_kind = first.lower() in KINDS or first.lower().removesuffix("s") in KINDS
        if not is_kind or ("/" in rest and not _is_selector(rest)):
            namespace, name = first, rest
    return namespace, await find_pod(client, name, namespace)


def _is_selector(name: str) -> bool:
    return any(each in name for each in "=!(")


async def find_pod(client: RestClient, name: str, namespace: str) -> str:
    """The name of the pod that is meant: of a workload's, one that is ready if there is any.

    Raises UsageError if a workload does not exist or has none.
    """
    if _is_selector(name):
        selected = (await client.list(PODS, namespace, label_selector=str(parse(name)))).items
        if not selected:
            raise UsageError(f"no pod matches the selector {name!r} in namespace {namespace!r}")
        return str(min(selected, key=rank)["metadata"]["name"])
    kind, own = kind_called(name), name.partition("/")[2]
    if kind is None or kind == PODS:
        return own or name
    return str(min(await pods_of(client, kind, name, namespace), key=rank)["metadata"]["name"])


async def pods_of(
    client: RestClient, kind: Resource, name: str, namespace: str
) -> Sequence[Object]:
    """Return the pods of the workload ``KIND/NAME``; raises UsageError if there are none."""
    try:
        found = await client.get(kind, namespace, name.partition("/")[2])
    except ApiError as error:
        if error.status != 404:
            raise
        raise UsageError(f"{name!r} not found in namespace {namespace!r}") from None
    selector = found["spec"].get("selector")
    is_map = kind in (SERVICES, REPLICATIONCONTROLLERS)
    text = format_labels(selector) if is_map else format_label_selector(selector)
    pods = (await client.list(PODS, namespace, label_selector=text)).items if selector else ()
    if not pods:
        raise UsageError(f"{name!r} has no pods")
    return pods


def rank(pod: Mapping[str, Any]) -> tuple[bool, bool, bool, str]:
    """Ready pods first, and always the same one."""
    ready = is_true(pod, "Ready")
    is_running = (pod.get("status") or {}).get("phase") == "Running"
    return (
        "deletionTimestamp" in pod["metadata"],
        not is_running,
        not ready,
        pod["metadata"]["name"],
    )
