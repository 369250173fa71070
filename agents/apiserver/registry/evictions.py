"""Evicts a pod if its PodDisruptionBudget allows it."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.kinds.core.pod import KIND as POD
from podwire.emulator.kube.apimachinery.kinds.policy.poddisruptionbudget import KIND as BUDGET
from podwire.emulator.kube.apimachinery.lifecycle import check_preconditions
from podwire.emulator.kube.apimachinery.objects import Object, dig, items, name_of, sub
from podwire.emulator.kube.apimachinery.policy import disruptions
from podwire.emulator.kube.apimachinery.times import rfc3339

if TYPE_CHECKING:
    from podwire.agents.apiserver.protocol.call import RequestInfo
    from podwire.agents.apiserver.registry.objects import Objects
    from podwire.emulator.kube.apimachinery.options import DeleteOptions

# Attempts while others change the pod or its budget, and the pause after one (EvictionsRetry).
TRIES: Final = 20
PAUSE_S: Final = 0.5
_REASON: Final = "EvictionByEvictionAPI"


async def evict(
    objects: Objects,
    namespace: str,
    name: str,
    options: DeleteOptions,
    request_info: RequestInfo | None = None,
) -> None:
    """Delete the pod gracefully; StatusError 429 if that would break its budget."""
    pod = await objects.current(POD, namespace, name)
    _check(pod, options)  # before the budget is charged
    for _ in range(TRIES):
        if not disruptions.needs_no_budget(pod):
            break
        # A pending pod may start to run meanwhile.
        try:
            return await _delete(objects, pod, options, request_info, unchanged=not _has_ended(pod))
        except errors.StatusError as error:
            if error.code != 409 or options.resource_version:
                raise
        pod = await objects.current(POD, namespace, name)
    start = f"{namespace}/"
    entries = tuple(objects.bucket(BUDGET).entries.items())
    budget = disruptions.budget_of(pod, (e.obj for key, e in entries if key.startswith(start)))
    if budget is None:
        return await _delete(objects, pod, options, request_info)
    if disruptions.lets_go_unready(budget, pod):
        try:
            return await _delete(objects, pod, options, request_info, unchanged=True)
        except errors.StatusError as error:
            if error.code != 409 or options.resource_version:
                raise
            raise disruptions.still_processed(name_of(budget)) from None

    def take(current: Object) -> Object:
        return disruptions.take(current, name, objects.now())

    for left in reversed(range(TRIES)):
        try:
            await objects.modify(
                *(BUDGET, namespace, name_of(budget), take),
                subresource="status",
                dry_run=bool(options.dry_run),
            )
            break
        except errors.StatusError as error:
            if error.code != 409 or not left:
                raise
        await asyncio.sleep(PAUSE_S)
    return await _delete(objects, pod, options, request_info)


def _check(pod: Object, options: DeleteOptions) -> None:
    uid, version = options.uid, options.resource_version
    check_preconditions(POD, name_of(pod), pod["metadata"], uid=uid, resource_version=version)


def _has_ended(pod: Object) -> bool:
    phase = dig(pod, "status", "phase")
    return phase in ("Succeeded", "Failed") or bool(pod["metadata"].get("deletionTimestamp"))


async def _delete(
    objects: Objects,
    pod: Object,
    options: DeleteOptions,
    request_info: RequestInfo | None,
    *,
    unchanged: bool = False,
) -> None:
    """Set the DisruptionTarget condition and delete a pod; with ``unchanged`` only this version."""
    meta = pod["metadata"]
    if unchanged and options.resource_version is None:
        options = options.of_version(meta["resourceVersion"])
    if not options.dry_run:

        def mark(current: Object) -> Object:
            _check(current, options)
            return _marked(current, objects.now())

        marked = await objects.modify(
            POD, meta["namespace"], name_of(pod), mark, subresource="status"
        )
        if options.resource_version is not None:
            options = options.of_version(marked["metadata"]["resourceVersion"])
    await objects.delete(POD, meta["namespace"], name_of(pod), options, request_info)


def _marked(pod: Object, now: float) -> Object:
    conditions = items(pod, "status", "conditions")
    kept = [c for c in conditions if c.get("type") != "DisruptionTarget"]
    if any(c.get("reason") == _REASON and c.get("status") == "True" for c in conditions):
        return pod
    condition = {
        "type": "DisruptionTarget",
        "status": "True",
        "lastProbeTime": None,
        "lastTransitionTime": rfc3339(now),
        "reason": _REASON,
        "message": "Eviction API: evicting",
    }
    sub(pod, "status")["conditions"] = [*kept, condition]
    return pod
