"""Reads objects from the cache, and changes them in etcd with optimistic concurrency."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Any, TypeVar

from podwire.agents.apiserver.admission.core.request import AdmissionRequest
from podwire.agents.apiserver.config import PATCH_RETRIES, Verdict
from podwire.agents.apiserver.definitions import with_types
from podwire.agents.apiserver.registry import conversion, crds, installed_dns
from podwire.agents.apiserver.registry.ip_addresses import IpAddresses
from podwire.agents.apiserver.registry.quotas import NamespaceLimits
from podwire.agents.apiserver.storage.cache import object_key
from podwire.agents.apiserver.storage.worker_pool import Threads
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.convert import from_storage, to_storage
from podwire.emulator.kube.apimachinery.fielderrors import ErrorKind, FieldError
from podwire.emulator.kube.apimachinery.kinds.apiextensions.customresourcedefinition import (
    KIND as CUSTOM_RESOURCE_DEFINITION,
)
from podwire.emulator.kube.apimachinery.kinds.core.event import KIND as EVENT
from podwire.emulator.kube.apimachinery.kinds.core.namespace import KIND as NAMESPACE
from podwire.emulator.kube.apimachinery.kinds.core.pod import KIND as POD
from podwire.emulator.kube.apimachinery.kinds.core.service import KIND as SERVICE
from podwire.emulator.kube.apimachinery.lifecycle import (
    DeleteOptions,
    Deletion,
    InvalidObjectError,
    check_namespace,
    finished,
    plan_delete,
    prepare_create,
    prepare_update,
)
from podwire.emulator.kube.apimachinery.objects import (
    Obj,
    copy_json,
    dig,
    dump_json,
    items,
    name_of,
)
from podwire.emulator.kube.apimachinery.patch import serverside
from podwire.emulator.kube.apimachinery.times import rfc3339

if TYPE_CHECKING:
    import random
    from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence

    from podwire.agents.apiserver.admission.control import AdmissionControl
    from podwire.agents.apiserver.admission.core.request import Asked
    from podwire.agents.apiserver.config import Admission, StorageRoot
    from podwire.agents.apiserver.protocol.call import Call
    from podwire.agents.apiserver.registry.services import Reservation, ServiceAddresses
    from podwire.agents.apiserver.storage.cache import Bucket, Cache, Entry
    from podwire.agents.apiserver.storage.store import Store, Stored, Written
    from podwire.emulator.kube.apimachinery.resources import ResourceType

    _Writing = Awaitable[Written]
    _T = TypeVar("_T")


class Look:
    """What admission may know of other objects; see ``Lookup``."""

    __slots__ = ("_objects",)

    def __init__(self, objects: Objects) -> None:
        self._objects = objects

    def __call__(self, resource: ResourceType, namespace: str, name: str) -> Obj | None:
        return self._objects.peek(resource, namespace, name)

    def all(self, resource: ResourceType) -> Iterator[Obj]:
        """Those of a kind, of all namespaces."""
        return (entry.obj for entry in self._objects.bucket(resource).entries.values())


class Objects:
    """Reads and writes the stored objects, for all verbs and subresources."""

    def __init__(
        self,
        cache: Cache,
        store: Store,
        addresses: ServiceAddresses,
        now: Callable[[], float],
        rng: random.Random,
        roots: Mapping[str, StorageRoot] | None = None,
        admissions: Mapping[str, Admission] | None = None,
        threads: Threads | None = None,
    ) -> None:
        self.cache = cache
        self._roots = roots or {}
        self._admissions = admissions or {}
        self.store = store
        self._addresses = addresses
        self.ip_addresses = IpAddresses(cache, store, now, rng)
        self.now = now
        self.rng = rng
        self.threads = threads or Threads()
        # Webhooks, policies and Pod Security Standards; None asks nobody.
        self.admission: AdmissionControl | None = None
        self._limits = NamespaceLimits(cache, now)
        self._look = Look(self)

    def bucket(self, resource: ResourceType) -> Bucket:
        return self.cache.bucket(resource.directory)

    async def current(self, resource: ResourceType, namespace: str, name: str) -> Obj:
        """The stored object (not to be changed); StatusError 404."""
        await self.cache.fresh()
        return self._entry(resource, namespace, name).obj

    def _entry(self, resource: ResourceType, namespace: str, name: str) -> Entry:
        key = f"{namespace}/{name}" if resource.namespaced else name
        entry = self.bucket(resource).entries.get(key)
        if entry is None:
            raise errors.not_found(resource.plural, resource.group, name)
        return entry

    def peek(self, resource: ResourceType, namespace: str, name: str) -> Obj | None:
        """The cached object, None if there is none."""
        key = f"{namespace}/{name}" if resource.namespaced else name
        entry = self.bucket(resource).entries.get(key)
        return None if entry is None else entry.obj

    async def create(
        self,
        resource: ResourceType,
        obj: Obj,
        namespace: str,
        *,
        dry_run: bool = False,
        manager: str = "",
        size: int = 0,
        asked: Asked | None = None,
    ) -> Obj:
        """Store a new object; return it as its client sees it.

        ``manager`` becomes the field manager in managedFields; "" leaves them out.  ``size`` is
        that of the request's body.  Without ``asked`` webhooks and policies are not.
        """
        await self.cache.fresh()
        definition = self.peek(CUSTOM_RESOURCE_DEFINITION, "", resource.group_resource)
        if definition is not None and dig(definition, "metadata", "deletionTimestamp"):
            text = "create not allowed while custom resource definition is terminating"
            raise errors.StatusError(405, "MethodNotAllowed", text)

        control = self._control(resource, namespace, asked)

        def note_manager() -> None:
            if manager:
                who = serverside.Manager(manager, "Update", resource.group_version)
                typed, types = with_types(resource)
                serverside.record_update(typed, None, obj, who, rfc3339(self.now()), types)

        def prepare() -> None:
            prepare_create(resource, obj, namespace=namespace, now=self.now(), rng=self.rng)
            note_manager()

        def request() -> AdmissionRequest:
            assert asked is not None
            name = name_of(obj)
            return AdmissionRequest("CREATE", resource, "", namespace, name, obj, None, asked)

        is_changed = False
        try:
            await self._check(resource, size, prepare, dry_run=dry_run)
        except errors.StatusError as error:
            if control is None or error.code != 422:
                raise
            # Upstream validates what policies and webhooks have completed.
            obj, is_changed = await control.mend(request(), error), True
            await self.threads.do(size, note_manager)
        name = name_of(obj)
        if resource.namespaced:
            check_namespace(resource, name, namespace, self.peek(NAMESPACE, "", namespace))

        def admit() -> None:
            self._limits.bound(resource, obj, namespace)
            resource.strategy.admit(obj, self._look, self.rng)
            self._judge(resource, obj, None)

        await self.threads.do(size, admit)
        if control is not None:
            obj = await control.create(request(), is_changed=is_changed)
        if resource is SERVICE and not dry_run:
            await self._replace_dns(obj, namespace)
        async with self._limits.room(resource, namespace, obj):
            return await self._write_new(
                resource, obj, namespace, dry_run=dry_run, size=size, asked=asked
            )

    async def _check(
        self, resource: ResourceType, size: int, work: Callable[[], _T], *, dry_run: bool
    ) -> _T:
        """Return ``work()``, which runs the checks of a resource on so many bytes."""
        if resource.strategy.is_programmable:
            return await self.threads.apart(work)
        try:
            return await self.threads.do(size, work)
        except InvalidObjectError as error:
            if resource is SERVICE:
                is_taken = self.ip_addresses.is_taken
                raise self._addresses.first_error(error, is_taken, dry_run=dry_run) from None
            raise

    def _control(
        self, resource: ResourceType, namespace: str, asked: Asked | None
    ) -> AdmissionControl | None:
        """Whom to ask about a change; None if there is nobody."""
        control = self.admission
        if asked is None or control is None or not control.concerns(resource, namespace):
            return None
        return control

    async def create_events(self, events: Sequence[Obj], namespace: str, asked: Asked) -> None:
        """Store new Events, with one write if possible; those whose names exist are left out."""
        await self.cache.fresh()
        check_namespace(EVENT, "", namespace, self.peek(NAMESPACE, "", namespace))
        if not (self._limits.has_quota(namespace) or self._control(EVENT, namespace, asked)):
            stored = []
            for event in events:
                prepare_create(EVENT, event, namespace=namespace, now=self.now(), rng=self.rng)
                key = object_key(EVENT.directory, namespace, name_of(event))
                stored.append((key, dump_json(to_storage(EVENT, event))))
            written = await self.store.create_all(stored, EVENT.strategy.ttl_s)
            if written.done:
                self.cache.wrote(written.revision)
                return
        for event in events:
            try:
                await self.create(EVENT, event, namespace, asked=asked)
            except errors.StatusError as error:
                if error.reason != "AlreadyExists":
                    raise

    async def _store(
        self, resource: ResourceType, key: bytes, value: bytes, document: Obj, writing: _Writing
    ) -> Written:
        """Write a document, which has no resourceVersion yet.

        Pods are written most often: what is known of them is neither decoded nor encoded again.
        """
        is_pod = resource.schema == POD.schema
        written = await (self.cache.write(key, value, document, writing) if is_pod else writing)
        if written.done:
            self.cache.wrote(written.revision)
        return written

    def written(self, resource: ResourceType, obj: Obj) -> Entry | None:
        """The stored form of a pod that was just written, if it is the newest."""
        revision = int(obj["metadata"].get("resourceVersion") or 0)
        if resource.schema != POD.schema or not revision:
            return None
        key = object_key(resource.directory, obj["metadata"]["namespace"], name_of(obj))
        entry = self.cache.written(key, revision)
        # A dry run has the revision of what it left as it is.
        return entry if entry is not None and entry.is_known_as(obj) else None

    async def _write_new(
        self,
        resource: ResourceType,
        obj: Obj,
        namespace: str,
        *,
        dry_run: bool,
        size: int,
        asked: Asked | None,
    ) -> Obj:
        name = name_of(obj)
        stored = to_storage(resource, obj)
        reservation = self._reserve(resource, stored, None, asked, dry_run=dry_run)
        kept = False
        try:
            key = object_key(resource.directory, namespace if resource.namespaced else "", name)
            if self.peek(resource, namespace, name) is not None:
                raise errors.already_exists(resource.plural, resource.group, name)
            if dry_run:
                return from_storage(resource, stored)
            value = await self.threads.do(size, lambda: dump_json(stored))
            if resource is SERVICE:
                writing = self.ip_addresses.create_service(key, value, stored)
            else:
                writing = self.store.create(key, value, resource.strategy.ttl_s)
            written = await self._store(resource, key, value, stored, writing)
            if not written.done:
                if written.current is not None:  # later reads are to see it
                    self.cache.wrote(written.current.revision)
                raise errors.already_exists(resource.plural, resource.group, name)
            kept = True
        finally:
            if reservation is not None:
                (reservation.keep if kept else reservation.undo)()
        stored["metadata"]["resourceVersion"] = str(written.revision)
        return from_storage(resource, stored)

    async def _replace_dns(self, new: Obj, namespace: str) -> None:
        """Remove the Service that came with the cluster if a user's takes its place."""
        installed = self.peek(SERVICE, installed_dns.NAMESPACE, installed_dns.NAME)
        if installed is not None and installed_dns.gives_way(installed, new, namespace):
            installed_dns.inherit_address(installed, new)
            await self.delete(SERVICE, installed_dns.NAMESPACE, installed_dns.NAME, DeleteOptions())
            # Else the new one would be refused as long as the watch has not reported this.
            await self.cache.fresh()

    def verdict(self, resource: ResourceType, new: Obj, old: Obj | None = None) -> Verdict:
        """The result of the admission that is configured for the resource's group."""
        admission = self._admissions.get(resource.group)
        if admission is None:
            return Verdict()
        others = (entry.obj for entry in tuple(self.bucket(resource).entries.values()))
        before = None if old is None else to_storage(resource, old)
        return admission(to_storage(resource, new), before, others)

    def _judge(self, resource: ResourceType, new: Obj, old: Obj | None) -> None:
        """Run the group's admission: remove unknown fields; StatusError 422 for invalid ones."""
        verdict = self.verdict(resource, new, old)
        for *way, field in verdict.unknown:
            holder: Any = new
            for step in way:
                holder = holder[step]
            del holder[field]
        found = [
            FieldError(name, ErrorKind.INVALID, value, reason)
            for name, value, reason in verdict.errors
        ]
        if found:
            raise errors.invalid(resource.kind, resource.group, name_of(new), found)

    def _reserve(
        self,
        resource: ResourceType,
        new: Obj,
        old: Obj | None,
        asked: Asked | None,
        *,
        dry_run: bool,
    ) -> Reservation | None:
        if resource is not SERVICE:
            return None
        warnings = asked.warnings if dry_run and asked is not None else None
        return self._addresses.reserve(new, old, self.ip_addresses.is_taken, warnings)

    async def modify(
        self,
        resource: ResourceType,
        namespace: str,
        name: str,
        change: Callable[[Obj], Obj],
        *,
        subresource: str = "",
        dry_run: bool = False,
        retry: bool = True,
        call: Call | None = None,
        size: int = 0,
        pure: bool = False,
        asked: Asked | None = None,
    ) -> Obj:
        """Read, change, prepare and write an object; repeat if it was changed by others meanwhile.

        ``change`` gets the object as its client sees it and returns the wanted one.  If it is
        ``pure``, it does not change its argument, of which the result may have members; all others
        are new.  With ``call`` the change is noted in the object's managedFields.  ``size`` is that
        of the request's body.  Without ``asked`` webhooks and policies are not.
        """

        def prepare(old: Obj, patched: Obj | None = None) -> Obj | None:
            wanted = patched or change(old if pure else copy_json(old))
            is_given = pure and patched is None
            new = prepare_update(resource, wanted, old, subresource=subresource, is_given=is_given)
            if new == old:
                return None
            if call is not None:
                self._note_manager(call, old, new)
            self._judge(resource, new, old)
            return new

        for _ in range(PATCH_RETRIES if retry else 1):
            await self.cache.fresh()
            entry = self._entry(resource, namespace, name)
            old = await conversion.seen(resource, entry.obj)
            both = size + len(entry.value)
            write = functools.partial(self._check, resource, both, dry_run=dry_run)
            if (control := self._control(resource, namespace, asked)) and asked is not None:
                part = asked.subresource or subresource
                request = AdmissionRequest(
                    "UPDATE", resource, part, namespace, name, old, old, asked
                )
                new = await control.update(request, prepare, change, write)
            else:
                new = await write(functools.partial(prepare, old))
            if new is None:
                return old
            if finished(resource, new) and not finished(resource, old):
                if dry_run or await self._remove(resource, namespace, old):
                    return new
                continue
            revision = int(old["metadata"]["resourceVersion"])
            async with self._limits.room(resource, namespace, new, old):
                out = await self._replace(
                    resource, namespace, new, old, revision, dry_run=dry_run, size=both, asked=asked
                )
            if out is not None:
                return out
        raise errors.conflict(resource.plural, resource.group, name, errors.MODIFIED)

    async def replace_valid(
        self, resource: ResourceType, namespace: str, name: str, change: Callable[[Obj], Obj | None]
    ) -> bool:
        """Store a change that cannot make an object invalid; False if it needs ``modify``.

        ``change`` leaves its argument as it is, and returns None for any other change.
        """
        await self.cache.fresh()
        old = self.peek(resource, namespace, name)
        if old is None or old["metadata"].get("managedFields"):
            return False
        if self.admission is not None and self.admission.concerns(resource, namespace):
            return False
        new, revision = change(old), int(old["metadata"]["resourceVersion"])
        if new is None or new == old:
            return False
        stored = await self._replace(resource, namespace, new, old, revision, dry_run=False)
        return stored is not None

    def _note_manager(self, call: Call, old: Obj, new: Obj) -> None:
        """Record the field manager.

        Objects that only agents write have no managedFields, which saves time and memory.
        """
        if not call.field_manager and not dig(old, "metadata", "managedFields"):
            return
        name = call.field_manager or call.user_agent
        gv = call.resource.group_version
        who = serverside.Manager(name, "Update", gv, call.subresource)
        typed, types = with_types(call.resource)
        serverside.record_update(typed, old, new, who, rfc3339(self.now()), types)

    async def _replace(
        self,
        resource: ResourceType,
        namespace: str,
        new: Obj,
        old: Obj,
        revision: int,
        *,
        dry_run: bool,
        size: int = 0,
        asked: Asked | None = None,
    ) -> Obj | None:
        """Write; None if the object is no longer at ``revision``."""
        name = name_of(old)
        stored = to_storage(resource, new)
        reservation = self._reserve(resource, stored, old, asked, dry_run=dry_run)
        kept = False
        try:
            if dry_run:
                return from_storage(resource, stored)
            metadata = {k: v for k, v in stored["metadata"].items() if k != "resourceVersion"}
            document = {**stored, "metadata": metadata}
            value = await self.threads.do(size, lambda: dump_json(document))
            key = object_key(resource.directory, namespace if resource.namespaced else "", name)
            writing = self.store.replace(key, value, revision, resource.strategy.ttl_s)
            written = await self._store(resource, key, value, document, writing)
            if not written.done:
                self._catch_up(resource, name, written.current)
                return None
            kept = True
        finally:
            if reservation is not None:
                (reservation.keep if kept else reservation.undo)()
        if resource is SERVICE:
            await self.ip_addresses.follow(old, stored)
        stored["metadata"]["resourceVersion"] = str(written.revision)
        return from_storage(resource, stored)

    def _catch_up(self, resource: ResourceType, name: str, current: Stored | None) -> None:
        """After a failed write: make later reads wait for the version that was found in etcd.

        For a deleted object, the revision of the deletion is unknown.  Etcd's newest revision may
        belong to a key that this server does not watch, so reads would wait for it in vain.
        """
        if current is None:
            raise errors.not_found(resource.plural, resource.group, name)
        self.cache.wrote(current.revision)

    async def delete(
        self,
        resource: ResourceType,
        namespace: str,
        name: str,
        options: DeleteOptions,
        asked: Asked | None = None,
    ) -> tuple[Obj, bool]:
        """Delete an object, or begin its deletion; return it and whether it is deleted.

        Without ``asked`` webhooks and policies are not.
        """
        if name in resource.strategy.immortal:
            why = f"this {resource.singular} may not be deleted"
            raise errors.forbidden(resource.plural, resource.group, name, why)
        if (control := self._control(resource, namespace, asked)) and asked is not None:
            shown = await conversion.seen(resource, await self.current(resource, namespace, name))
            request = AdmissionRequest("DELETE", resource, "", namespace, name, None, shown, asked)
            await control.mutate(request)
            await control.validate(request)
        for _ in range(PATCH_RETRIES):
            old = await self.current(resource, namespace, name)
            plan = plan_delete(resource, old, options, self.now())
            if plan.remove and resource is CUSTOM_RESOURCE_DEFINITION and not options.dry_run:
                await self._empty(old)
                if self._instances(old):
                    plan = Deletion(False, crds.terminating(old, self.now()))
            if plan.remove:
                if options.dry_run or await self._remove(resource, namespace, old):
                    return old, True
                continue
            if plan.obj is None or options.dry_run:
                return plan.obj or old, False
            revision = int(old["metadata"]["resourceVersion"])
            out = await self._replace(resource, namespace, plan.obj, old, revision, dry_run=False)
            if out is not None:
                return out, False
        raise errors.conflict(resource.plural, resource.group, name, errors.MODIFIED)

    def _instances(self, definition: Obj) -> list[tuple[ResourceType, str]]:
        """Every object of a custom resource, as (resource, key)."""
        # All versions share one directory.
        return [
            (resource, key)
            for resource in crds.resources_of(definition, self._roots)[:1]
            for key in self.bucket(resource).order()
        ]

    async def _empty(self, definition: Obj) -> None:
        """Delete all objects of a custom resource, before its definition is deleted."""
        for resource, key in self._instances(definition):
            namespace, _, name = key.rpartition("/")
            try:
                await self.delete(resource, namespace, name, DeleteOptions())
            except errors.StatusError as error:
                if error.code != 404:
                    raise
        await self.cache.fresh()

    async def end_definitions(self) -> None:
        """Finish the deletion of definitions that have no objects left."""
        await self.cache.fresh()
        bucket = self.bucket(CUSTOM_RESOURCE_DEFINITION)
        for key in list(bucket.order()):
            found = bucket.entries.get(key)
            if found is None or crds.CLEANUP not in items(found.obj, "metadata", "finalizers"):
                continue
            if found.obj["metadata"].get("deletionTimestamp") and not self._instances(found.obj):
                try:
                    await self.modify(CUSTOM_RESOURCE_DEFINITION, "", key, crds.released)
                except errors.StatusError as error:
                    if error.code != 404:  # another request has just finished it
                        raise

    async def _remove(self, resource: ResourceType, namespace: str, old: Obj) -> bool:
        name = name_of(old)
        key = object_key(resource.directory, namespace if resource.namespaced else "", name)
        written = await self.store.remove(key, int(old["metadata"]["resourceVersion"]))
        if not written.done:
            self._catch_up(resource, name, written.current)
            return False
        self.cache.wrote(written.revision)
        if resource is SERVICE:
            self._addresses.release(old)
            await self.ip_addresses.follow(old, None)
        if resource.group and not resource.schema:
            await self.end_definitions()
        return True
