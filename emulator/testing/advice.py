"""Adds hints to API server errors in tests: which objects exist, and what to try."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.text.phrases import abridged
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.resource import PODS
from podwire.emulator.testing.conditions import describe_state, is_ready

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Mapping

    from podwire.emulator.testing.objects import Objects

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
        with contextlib.suppress(PodwireError, OSError, TimeoutError):
            async with asyncio.timeout(RESPONSE_TIMEOUT_S):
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
        return (
            f"(choose another name, or delete the existing object{where}: await "
            f"cluster.delete('{resource.plural}/{name}'))"
        )
    if not error.is_not_found:
        return ""
    listed = await objects.client.list(resource, namespace if resource.namespaced else "")
    names = sorted(each["metadata"]["name"] for each in listed.items)
    there = abridged(names, MAX_NAMES) or "none"
    other = "; pass namespace='…' for another namespace" if resource.namespaced else ""
    return f"(available{where}: {there}{other})"


async def state_of_pods(objects: Objects, workload: Mapping[str, Any]) -> str:
    """What the first pod lacks that a workload waits for; empty if it has none that does."""
    selector = (workload.get("spec") or {}).get("selector") or {}
    labels = selector.get("matchLabels") if isinstance(selector, dict) else None
    if not labels:
        return ""
    text = ",".join(f"{key}={value}" for key, value in labels.items())
    with contextlib.suppress(PodwireError, OSError, TimeoutError):
        async with asyncio.timeout(RESPONSE_TIMEOUT_S):
            namespace = workload["metadata"]["namespace"]
            listed = await objects.client.list(PODS, namespace, label_selector=text)
            for pod in listed.items:
                if not is_ready({**pod, "kind": "Pod"}):
                    name = pod["metadata"]["name"]
                    return f"; pod/{name}: {describe_state({**pod, 'kind': 'Pod'})}"
    return ""
