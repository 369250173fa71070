"""Decides what a deletion does to an object: remove it, or mark it and wait.

Source: k8s.io/apiserver pkg/registry/rest/delete.go and pkg/registry/generic/registry/store.go.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.apimachinery.lifecycle import check_preconditions
from podwire.emulator.kube.apimachinery.objects import copy_json, items, name_of
from podwire.emulator.kube.apimachinery.times import parse_rfc3339, rfc3339

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.options import DeleteOptions
    from podwire.emulator.kube.apimachinery.resources import ResourceType

# The finalizer with which the garbage collector carries out a propagation policy.
_FINALIZERS: Final = {"Foreground": "foregroundDeletion", "Orphan": "orphan"}


class Deletion(NamedTuple):
    """The result of a DELETE; ``obj`` is what the response shows.

    Unless ``remove`` is set, ``obj`` is stored.  If it is the old object itself, nothing changes.
    """

    remove: bool
    obj: Object


def with_grace_period(resource: ResourceType, old: Object, options: DeleteOptions) -> DeleteOptions:
    """Return the options with the grace period that applies, if the kind has one."""
    if (period_s := resource.strategy.grace_period_s) is None:
        return options
    if old["metadata"].get("deletionGracePeriodSeconds") == 0:  # it waits only for finalizers
        return options
    return replace(options, grace_period_seconds=period_s(old, options.grace_period_seconds))


def plan_delete(
    resource: ResourceType, old: Object, options: DeleteOptions, now: float
) -> Deletion:
    """Decide what a DELETE does to an object.  Raises StatusError 409 for failed preconditions."""
    had, strategy = old["metadata"], resource.strategy
    check_preconditions(
        resource, name_of(old), had, uid=options.uid, resource_version=options.resource_version
    )
    period_s, before = strategy.grace_period_s, had.get("deletionGracePeriodSeconds")
    grace = 0 if period_s is None else period_s(old, options.grace_period_seconds)
    if before and grace >= before:  # while a grace period runs, a request can only shorten it
        return Deletion(False, old)
    meta = {key: value for key, value in had.items() if key != "finalizers"}
    # Upstream's namespaces read ``orphanDependents: false`` as the policy Foreground.
    is_foreground = strategy.has_spec_finalizers and options.orphan_dependents is False
    if finalizers := _finalizers(resource, had, "Foreground" if is_foreground else options.policy):
        meta["finalizers"] = finalizers
    if not had.get("deletionTimestamp"):
        meta |= {"deletionTimestamp": rfc3339(now + grace), "deletionGracePeriodSeconds": grace}
        if "generation" in meta:
            meta["generation"] += 1
    elif before:
        # The shorter period counts from the first request.
        ends_at = (parse_rfc3339(had["deletionTimestamp"]) or now) - before + grace
        meta["deletionTimestamp"] = rfc3339(max(ends_at, now))
        meta["deletionGracePeriodSeconds"] = grace if ends_at >= now else min(grace, 1)
    out = {**old, "metadata": meta}
    if finished(resource, out):
        return Deletion(True, old if period_s is None else out)
    strategy.prepare_for_delete(out := copy_json(out))
    return Deletion(False, old if out == old else out)


def _finalizers(resource: ResourceType, metadata: Object, policy: str) -> list[str]:
    """Return an object's finalizers, with that of the propagation policy in place of another's."""
    present: list[str] = metadata.get("finalizers") or []
    others = [each for each in present if each not in _FINALIZERS.values()]
    if not policy:
        is_first = others == present and not metadata.get("deletionTimestamp")
        if not (is_first and resource.strategy.orphans_by_default):
            return present
        policy = "Orphan"
    wanted = [*others, _FINALIZERS[policy]] if policy in _FINALIZERS else others
    return present if {*wanted} == {*present} else wanted


def finished(resource: ResourceType, obj: Object) -> bool:
    """Whether a terminating object can be removed: no finalizer or grace period is left."""
    meta = obj["metadata"]
    if not meta.get("deletionTimestamp") or meta.get("finalizers"):
        return False
    if resource.strategy.has_spec_finalizers and items(obj, "spec", "finalizers"):
        return False
    return meta.get("deletionGracePeriodSeconds") in (0, None)
