"""Adds hints to errors in tests: which objects exist, what they lack, and what to try."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.text.phrases import abridged
from podwire.emulator.base.text.printable import printable
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.meta import resource_version
from podwire.emulator.kube.client.resource import EVENTS, PODS, SERVICES
from podwire.testing.conditions import describe_state, is_ready

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Mapping

    from podwire.testing.objects import Objects

# Names in a note; more would hide the error.
MAX_NAMES: Final = 10
# An API server that is down must not delay the error.
RESPONSE_TIMEOUT_S: Final = 2.0


@contextlib.asynccontextmanager
async def advised(objects: Objects, namespace: str) -> AsyncGenerator[None]:
    """Add a note to errors about names that do not exist, or that are taken."""
    try:
        yield
    except ApiError as error:
        async with _best_effort():
            if note := await _advice(error, objects, namespace):
                error.add_note(note)
        raise


async def _advice(error: ApiError, objects: Objects, namespace: str) -> str:
    kind, name = str(error.details.get("kind", "")), error.details.get("name")
    if not (kind and name):
        return ""
    resource = (await objects.kind(kind)).resource
    where = f" in namespace {namespace!r}" if resource.namespaced else ""
    if error.is_already_exists:
        option = f", namespace={namespace!r}" if where and namespace != "default" else ""
        return (
            f"(choose another name, or delete the existing object{where}: await "
            f"cluster.delete('{resource.plural}/{name}'{option}))"
        )
    if not error.is_not_found:
        return ""
    listed = await objects.client.list(resource, namespace if resource.namespaced else "")
    names = sorted(each["metadata"]["name"] for each in listed.items)
    there = abridged(names, MAX_NAMES) or "none"
    other = "; pass namespace='…' for another namespace" if resource.namespaced else ""
    return f"(available{where}: {there}{other})"


async def explain_state(objects: Objects, obj: Mapping[str, Any]) -> str:
    """Describe what an object lacks, with its last warning, and the same for one of its pods."""
    text = describe_state(obj) + await _last_warning(objects, obj)
    if pod := await _state_of_selected(objects, obj):
        text += f"; {pod}"
    return text


async def state_of_service(objects: Objects, namespace: str, name: str) -> str:
    """Describe the first pod of a Service that is not ready; empty if there is none."""
    service: Mapping[str, Any] = {}
    async with _best_effort():
        service = await objects.client.get(SERVICES, namespace, name)
    return await _state_of_selected(objects, {**service, "kind": "Service"})


async def _state_of_selected(objects: Objects, obj: Mapping[str, Any]) -> str:
    labels = (obj.get("spec") or {}).get("selector")
    if isinstance(labels, dict) and obj.get("kind") not in ("Service", "ReplicationController"):
        labels = labels.get("matchLabels")
    if not (labels and isinstance(labels, dict)):
        return ""
    text = ",".join(f"{key}={value}" for key, value in labels.items())
    return await state_of_pods(objects, obj["metadata"].get("namespace", ""), labels=text)


async def state_of_pods(
    objects: Objects, namespace: str, *, labels: str = "", name: str = ""
) -> str:
    """Describe the first selected pod that is not ready; empty if there is none."""
    pods: list[Mapping[str, Any]] = []
    async with _best_effort():
        fields = f"metadata.name={name}" if name else ""
        listed = await objects.client.list(
            PODS, namespace, label_selector=labels, field_selector=fields
        )
        pods = [{**each, "kind": "Pod"} for each in listed.items]
    for pod in pods:
        if not is_ready(pod):
            warning = await _last_warning(objects, pod)
            return f"pod/{pod['metadata']['name']}: {describe_state(pod)}{warning}"
    return ""


async def _last_warning(objects: Objects, obj: Mapping[str, Any]) -> str:
    """Return a clause with an object's most recent Event of the type Warning, if it has one."""
    metadata = obj["metadata"]
    fields = f"involvedObject.uid={metadata.get('uid')},type=Warning"
    async with _best_effort():
        namespace = metadata.get("namespace", "")
        listed = await objects.client.list(EVENTS, namespace, field_selector=fields)
        if event := max(listed.items, key=resource_version, default=None):
            message = " ".join(event.get("message", "").split())
            return printable(f"; last warning: {event.get('reason', '')}: {message}")
    return ""


@contextlib.asynccontextmanager
async def _best_effort() -> AsyncGenerator[None]:
    """Give up a hint if the API server fails or is slow, so that the error itself is raised."""
    with contextlib.suppress(PodwireError, OSError, TimeoutError):
        async with asyncio.timeout(RESPONSE_TIMEOUT_S):
            yield
