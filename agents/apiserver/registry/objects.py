"""The write pipeline of all kinds: defaulting, validation, admission and quotas.

``writer.py`` stores the result.  Behavior that depends on the kind is in its ``Strategy`` if it is
pure, and in its ``Hooks`` otherwise.
"""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING

from podwire.agents.apiserver.admission.core.request import AdmissionRequest
from podwire.agents.apiserver.admission.groups import GroupAdmission
from podwire.agents.apiserver.config import PATCH_RETRIES
from podwire.agents.apiserver.definitions import with_types
from podwire.agents.apiserver.registry import conversion
from podwire.agents.apiserver.registry.hooks import HookTable
from podwire.agents.apiserver.registry.quotas import NamespaceLimits
from podwire.agents.apiserver.registry.recorder import Recorder, as_recorded, as_stored
from podwire.agents.apiserver.registry.supplied import SuppliedObjects, is_managed_by_user
from podwire.agents.apiserver.registry.writer import Writer
from podwire.agents.apiserver.storage.lister import Lister
from podwire.agents.apiserver.storage.worker_pool import WorkerPool
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.deletion import finished, plan_delete, with_grace_period
from podwire.emulator.kube.apimachinery.kinds.core.namespace import KIND as NAMESPACE
from podwire.emulator.kube.apimachinery.lifecycle import (
    InvalidObjectError,
    check_namespace,
    prepare_create,
    prepare_update,
)
from podwire.emulator.kube.apimachinery.objects import (
    Object,
    copy_json,
    name_of,
)
from podwire.emulator.kube.apimachinery.patch import serverside
from podwire.emulator.kube.apimachinery.times import rfc3339
from podwire.emulator.kube.changes.protocol import run_of

if TYPE_CHECKING:
    import random
    from collections.abc import Callable, Mapping

    from podwire.agents.apiserver.admission.control import AdmissionControl
    from podwire.agents.apiserver.config import Admission
    from podwire.agents.apiserver.protocol.call import RequestInfo
    from podwire.agents.apiserver.registry.runs import Runs
    from podwire.agents.apiserver.storage.cache import Cache
    from podwire.agents.apiserver.storage.store import Store
    from podwire.emulator.kube.apimachinery.options import DeleteOptions
    from podwire.emulator.kube.apimachinery.resources import ResourceType


class Objects(Lister):
    """Reads and writes the stored objects, for all verbs and subresources.

    A write without ``request_info`` is the server's own, and skips webhooks and policies.
    """

    def __init__(
        self,
        cache: Cache,
        store: Store,
        now: Callable[[], float],
        rng: random.Random,
        admissions: Mapping[str, Admission] | None = None,
        workers: WorkerPool | None = None,
    ) -> None:
        super().__init__(cache)
        self.store = store
        self.now = now
        self.rng = rng
        self.workers = workers or WorkerPool()
        self.hooks = HookTable()
        self.writer = Writer(self, store, self.hooks, self.workers)
        self.recorder = Recorder(self, now)
        self.limits = NamespaceLimits(cache, now)
        self.group_admission = GroupAdmission(cache, admissions or {})
        # Webhooks, policies and Pod Security Standards; None disables them.
        self.admission: AdmissionControl | None = None
        self.supplied = SuppliedObjects()

    @functools.cached_property
    def runs(self) -> Runs:
        """What attached tests have written."""
        from podwire.agents.apiserver.registry.runs import Runs

        return Runs(self.store, self.now)

    async def _record(
        self,
        request: RequestInfo | None,
        resource: ResourceType,
        old: Object | None,
        new: Object,
    ) -> None:
        """Record a write in the journal, and for the run that has sent it."""
        if request is None:
            return
        if new is not old:
            self.recorder.written(request.actor, resource, old, new)
        if run := run_of(request.user.groups):
            before = None if old is None else as_recorded(resource, old)
            await self.runs.written(run, resource.plural, before, as_recorded(resource, new))

    async def _check_run(
        self,
        request: RequestInfo | None,
        resource: ResourceType,
        old: Object | None,
        new: Object,
    ) -> None:
        """Reject the write of a run if controllers may then delete somebody else's object."""
        if request is not None and (run := run_of(request.user.groups)):
            before = None if old is None else as_recorded(resource, old)
            await self.runs.check_write(run, before, as_recorded(resource, new), self._in_namespace)

    async def _in_namespace(self, namespace: str) -> list[Object]:
        """Return the objects in a namespace, or all for "", except events."""
        await self.cache.fresh()
        start = f"{namespace}/" if namespace else ""
        return [
            entry.obj
            for directory in self.cache.directories()
            if directory != "events"
            for key, entry in self.cache.bucket(directory).entries.items()
            if key.startswith(start) and {"apiVersion", "kind"} <= entry.obj.keys()
        ]

    def peek_supplied(self, resource: ResourceType, namespace: str, name: str) -> Object | None:
        """Return the cached object of this name if it gives way to a user's."""
        if not self.supplied.has_name(resource, namespace, name):
            return None
        stored = self.peek(resource, namespace, name)
        return stored if stored and self.supplied.gives_way(resource, stored) else None

    def has_admission(self, resource: ResourceType, namespace: str) -> bool:
        """Return whether a webhook, a policy or a Pod Security Standard may apply to a write."""
        return self.admission is not None and self.admission.concerns(resource, namespace)

    async def create(
        self,
        resource: ResourceType,
        obj: Object,
        namespace: str,
        request_info: RequestInfo | None = None,
        *,
        size: int = 0,
        is_managed: bool = False,
    ) -> Object:
        """Store a new object; return it as its client sees it.

        ``size`` is that of the request's body.  An object that ``is_managed`` has its managedFields
        from an apply.  A user's object replaces a supplied one of its name.
        """
        dry_run = request_info is not None and request_info.dry_run
        await self.cache.fresh()
        hooks = self.hooks.of(resource)
        hooks.check_create(resource)
        control = self._control(resource, namespace, request_info)

        def track() -> None:
            if request_info is not None and not is_managed:
                self._track(request_info, resource, None, obj)

        def prepare() -> None:
            now = self.now()
            prepare_create(resource, obj, namespace=namespace, now=now, rng=self.rng, track=track)

        def request() -> AdmissionRequest:
            assert request_info is not None
            name = name_of(obj)
            return AdmissionRequest(
                "CREATE", resource, "", namespace, name, obj, None, request_info
            )

        is_changed = False
        try:
            await self._check(resource, size, prepare, dry_run=dry_run)
        except errors.StatusError as error:
            if control is None or error.code != 422:
                raise
            # Upstream validates what policies and webhooks have completed.
            obj, is_changed = await control.mutate_invalid(request(), error), True
        name = name_of(obj)
        hooks.validate(obj, None)
        if resource.namespaced and not await hooks.provide_namespace(namespace, dry_run=dry_run):
            check_namespace(resource, name, namespace, self.peek(NAMESPACE, "", namespace))

        def admit() -> None:
            self.limits.bound(resource, obj, namespace)
            resource.strategy.admit(obj, self, self.rng)
            self.group_admission.enforce(resource, obj, None)

        await self.workers.run_if_large(size, admit)
        if control is not None:
            obj = await control.create(request(), is_changed=is_changed)
        await self._check_run(request_info, resource, None, obj)
        if not dry_run:
            await hooks.before_create(obj, namespace)
        if request_info is not None and request_info.actor:
            self.supplied.claim(resource, obj)
            replacement = await self._replace_supplied(resource, namespace, obj, request_info, size)
            if replacement is not None:
                return replacement
        async with self.limits.within_quota(resource, namespace, obj):
            created = await self.writer.create(
                resource, namespace, obj, dry_run=dry_run, size=size, request_info=request_info
            )
        if not dry_run:
            await self._record(request_info, resource, None, created)
        return created

    async def _replace_supplied(
        self,
        resource: ResourceType,
        namespace: str,
        obj: Object,
        request_info: RequestInfo,
        size: int,
    ) -> Object | None:
        """Store an admitted object in place of a supplied one; None if it is still to be created.

        It keeps the identity if it can, so that what depends on the supplied one is not disturbed.
        """
        name, dry_run = name_of(obj), request_info.dry_run
        metadata = {key: value for key, value in obj["metadata"].items() if key != "uid"}
        for _ in range(PATCH_RETRIES):
            if (stored := self.peek_supplied(resource, namespace, name)) is None:
                return None
            old = await conversion.seen(resource, stored)
            prepare = functools.partial(prepare_update, resource, obj | {"metadata": metadata}, old)
            try:
                new = await self._check(resource, size, prepare, dry_run=dry_run)
            except InvalidObjectError:
                # An immutable field differs, such as the selector of a DaemonSet.
                if dry_run:
                    return obj
                await self.writer.remove(resource, namespace, old)
            else:
                out = await self.writer.replace(
                    resource, namespace, new, old, dry_run=dry_run, size=size
                )
                if out is not None:
                    if not dry_run:
                        await self._record(request_info, resource, old, out)
                    return out
            await self.cache.fresh()
        raise errors.conflict(resource.plural, resource.group, name, errors.MODIFIED)

    async def _check[T](
        self, resource: ResourceType, size: int, work: Callable[[], T], *, dry_run: bool
    ) -> T:
        """Return ``work()``, which validates ``size`` bytes, in a worker if it may take long."""
        if resource.strategy.is_programmable:
            return await self.workers.run(work)
        try:
            return await self.workers.run_if_large(size, work)
        except InvalidObjectError as error:
            raise self.hooks.of(resource).validation_error(error, dry_run=dry_run) from None

    def _control(
        self, resource: ResourceType, namespace: str, request_info: RequestInfo | None
    ) -> AdmissionControl | None:
        """Return the admission chain of a write, or None if nothing applies to it."""
        applies = request_info is not None and self.has_admission(resource, namespace)
        return self.admission if applies else None

    async def modify(
        self,
        resource: ResourceType,
        namespace: str,
        name: str,
        change: Callable[[Object], Object],
        request_info: RequestInfo | None = None,
        *,
        subresource: str = "",
        dry_run: bool = False,
        size: int = 0,
        pure: bool = False,
        is_managed: bool = False,
    ) -> Object:
        """Read, change, prepare and write an object; retry after a concurrent write.

        ``change`` gets the object as its client sees it and returns the wanted one, or the wanted
        subresource.  If it is ``pure``, it does not change its argument, of which the result may
        have members; all others are new.  See ``create`` for ``size`` and ``is_managed``.
        """
        dry_run = dry_run or (request_info is not None and request_info.dry_run)
        show = part.show if subresource and (part := resource.subresource(subresource)) else None

        def prepare(old: Object, patched: Object | None = None) -> Object | None:
            wanted = patched or change(old if pure else copy_json(old))
            is_given = pure and patched is None
            new = prepare_update(
                resource, wanted, old, subresource=subresource, is_given=is_given, now=self.now()
            )
            if new == old:
                return None
            if request_info is not None and not is_managed:
                self._track(request_info, resource, old, new)
            if request_info is not None and request_info.actor:
                self.supplied.claim(resource, new)
            resource.strategy.admit_update(new, old, self)
            self.group_admission.enforce(resource, new, old)
            self.hooks.of(resource).validate(new, old)
            return new

        # Of the subresources, only a view such as ``scale`` is an edit for the journal and a run.
        recorded = None if dry_run or (subresource and show is None) else request_info
        for _ in range(PATCH_RETRIES):
            entry = await self.entry(resource, namespace, name)
            old = await conversion.seen(resource, entry.obj)
            both = size + len(entry.value)
            write = functools.partial(self._check, resource, both, dry_run=dry_run)
            if (
                control := self._control(resource, namespace, request_info)
            ) and request_info is not None:
                request = AdmissionRequest(
                    "UPDATE", resource, subresource, namespace, name, old, old, request_info
                )
                new = await control.update(request, prepare, change, write, show)
            else:
                new = await write(functools.partial(prepare, old))
            if new is None:
                await self._record(recorded, resource, old, old)  # a run now relies on it
                return old
            await self._check_run(request_info, resource, old, new)
            # An update that removes the last finalizer of a terminating object deletes it.
            if finished(resource, new) and not finished(resource, old):
                if dry_run or await self.writer.remove(resource, namespace, old):
                    return new
                continue
            async with self.limits.within_quota(resource, namespace, new, old):
                out = await self.writer.replace(
                    resource,
                    namespace,
                    new,
                    old,
                    dry_run=dry_run,
                    size=both,
                    request_info=request_info,
                )
            if out is not None:
                await self._record(recorded, resource, old, out)
                return out
        raise errors.conflict(resource.plural, resource.group, name, errors.MODIFIED)

    def _track(
        self, request: RequestInfo, resource: ResourceType, old: Object | None, new: Object
    ) -> None:
        """Record the field manager of a write that is no apply, in place."""
        if name := request.manager(is_tracked=old is not None and is_managed_by_user(old)):
            who = serverside.Manager(name, "Update", resource.group_version, request.subresource)
            typed, types = with_types(resource)
            serverside.record_update(typed, old, new, who, rfc3339(self.now()), types)

    async def delete(
        self,
        resource: ResourceType,
        namespace: str,
        name: str,
        options: DeleteOptions,
        request_info: RequestInfo | None = None,
        *,
        is_listed: bool = False,
    ) -> tuple[Object, bool]:
        """Delete an object, or begin its deletion; return it and whether it is deleted.

        One that ``is_listed`` is deleted together with its collection.
        """
        if name in resource.strategy.immortal:
            why = f"this {resource.singular} may not be deleted"
            raise errors.forbidden(resource.plural, resource.group, name, why)
        control = self._control(resource, namespace, request_info)
        # An eviction has passed admission as the creation of a subresource.
        if control and request_info is not None and not request_info.subresource:
            shown = await conversion.seen(resource, await self.current(resource, namespace, name))
            request = AdmissionRequest(
                "DELETE", resource, "", namespace, name, None, shown, request_info
            )
            await control.mutate(request)
            plan = plan_delete(resource, shown, options, self.now())
            if plan.obj is not shown or not shown["metadata"].get("deletionGracePeriodSeconds"):
                # As upstream, plug-ins see the effective grace period only of a single object.
                told = options if is_listed else with_grace_period(resource, shown, options)
                info = request_info._replace(options=told)
                await control.validate(request._replace(request_info=info))
        for _ in range(PATCH_RETRIES):
            old = await self.current(resource, namespace, name)
            if request_info is not None and (run := run_of(request_info.user.groups)):
                await self.runs.check_deletion(
                    *(run, resource.plural, as_stored(resource, old), self._in_namespace),
                    orphans=options.policy == "Orphan",
                )
            remove, new = plan_delete(resource, old, options, self.now())
            if request_info and resource.strategy.orphan_warning and not options.policy:
                request_info.warnings.append(resource.strategy.orphan_warning)
            if options.dry_run or (new is old and not remove):
                return new, remove
            # A CustomResourceDefinition stays terminating while finalizers keep its objects.
            if remove and (terminating := await self.hooks.of(resource).before_remove(old)):
                remove, new = False, terminating
            if not remove:
                out = await self.writer.replace(resource.original, namespace, new, old)
            elif revision := await self.writer.remove(resource, namespace, old):
                out = new | {"metadata": new["metadata"] | {"resourceVersion": str(revision)}}
            else:
                out = None
            if out is not None:
                self.recorder.deleted(request_info, resource, old)
                return out, remove
        raise errors.conflict(resource.plural, resource.group, name, errors.MODIFIED)
