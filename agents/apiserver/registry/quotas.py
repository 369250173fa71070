"""Enforces the LimitRanges and ResourceQuotas of a namespace."""

from __future__ import annotations

import asyncio
import contextlib
import weakref
from typing import TYPE_CHECKING

from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.kinds.core.limitrange import KIND as LIMIT_RANGE
from podwire.emulator.kube.apimachinery.kinds.core.resourcequota import KIND as RESOURCE_QUOTA
from podwire.emulator.kube.apimachinery.objects import copy_json, name_of
from podwire.emulator.kube.apimachinery.policy import limitranger, quota
from podwire.emulator.kube.apimachinery.qos import pod_qos_class

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable
    from contextlib import AbstractAsyncContextManager

    from podwire.agents.apiserver.storage.cache import Cache
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import ResourceType

# Kinds whose usage can grow in an update; other kinds are checked only on creation.
_CHANGING = ("persistentvolumeclaims", "services")


def _requested_name(obj: Object) -> str:
    """Return the name for an error message; upstream's admission precedes name generation."""
    name, base = name_of(obj), str(obj["metadata"].get("generateName") or "")
    return base if base and name.startswith(base) else name


class NamespaceLimits:
    """The admission plug-ins LimitRanger and ResourceQuota."""

    def __init__(self, cache: Cache, now: Callable[[], float]) -> None:
        self._cache = cache
        self._now = now
        # One write at a time in a namespace with a quota: each must see what the last one used.
        self._locks: weakref.WeakValueDictionary[str, asyncio.Lock] = weakref.WeakValueDictionary()

    def _stored(self, resource: ResourceType, namespace: str) -> list[Object]:
        entries = tuple(self._cache.bucket(resource.directory).entries.items())
        start = f"{namespace}/"
        return [entry.obj for key, entry in entries if key.startswith(start)]

    def _rules(self, resource: ResourceType, namespace: str) -> list[Object]:
        """Return a namespace's valid quotas or LimitRanges; before 0.2.0, any could be stored."""
        found = self._stored(resource, namespace)
        return [obj for obj in found if not resource.strategy.validate(obj)]

    def has_quota(self, namespace: str) -> bool:
        """Whether new objects of the namespace are counted."""
        return bool(self._rules(RESOURCE_QUOTA, namespace))

    def bound(self, resource: ResourceType, obj: Object, namespace: str) -> None:
        """Complete a new object in place by the namespace's LimitRanges; StatusError 403 or 422."""
        if resource.group_resource not in ("pods", "persistentvolumeclaims"):
            return
        ranges = [copy_json(each) for each in self._rules(LIMIT_RANGE, namespace)]
        if not ranges:
            return
        for each in sorted(ranges, key=name_of):
            LIMIT_RANGE.strategy.set_defaults(each)
            if resource.plural == "pods":
                limitranger.fill_in(obj, each)
        if resource.plural == "pods":
            obj["status"]["qosClass"] = pod_qos_class(obj["spec"])
            # A default may be less than what is asked for.
            found = resource.strategy.validate(obj)
            if found:
                raise errors.invalid(resource.kind, resource.group, name_of(obj), found)
        why = limitranger.violation(resource.group_resource, obj, ranges)
        if why:
            raise errors.forbidden(resource.plural, resource.group, _requested_name(obj), why)

    def within_quota(
        self, resource: ResourceType, namespace: str, new: Object, old: Object | None = None
    ) -> AbstractAsyncContextManager[None]:
        """Write the object within this context; StatusError 403 if a quota has no room for it."""
        changes = old is None or resource.group_resource in _CHANGING
        if not resource.namespaced or not changes or not self._rules(RESOURCE_QUOTA, namespace):
            return contextlib.nullcontext()
        return self._within_quotas(resource, namespace, new, old)

    @contextlib.asynccontextmanager
    async def _within_quotas(
        self, resource: ResourceType, namespace: str, new: Object, old: Object | None
    ) -> AsyncIterator[None]:
        gate = self._locks.setdefault(namespace, asyncio.Lock())
        async with gate:
            await self._cache.fresh()
            self._check(resource, namespace, new, old)
            yield

    def _check(
        self, resource: ResourceType, namespace: str, new: Object, old: Object | None
    ) -> None:
        kind, now = resource.original.group_resource, self._now()
        quotas = self._rules(RESOURCE_QUOTA, namespace)
        objects = [(kind, obj) for obj in self._stored(resource, namespace)]
        for each in sorted(quotas, key=name_of):
            if not quota.counted_kinds(each, (kind,)):
                continue
            used = quota.used_of(each, objects, now)
            why = quota.violation(each, used, kind, new, old, now)
            if why:
                raise errors.forbidden(resource.plural, resource.group, _requested_name(new), why)
