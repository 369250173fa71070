"""The REST verbs of stored resources: get, list, watch, create, update, patch and delete."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from podwire.agents.apiserver.definitions import with_types
from podwire.agents.apiserver.handlers import watch_stream
from podwire.agents.apiserver.handlers.event_batches import create_events
from podwire.agents.apiserver.protocol import body as bodies
from podwire.agents.apiserver.protocol.forms import LIST_KINDS, OBJECT_KINDS, Form
from podwire.agents.apiserver.protocol.negotiate import YAML, accepted, respond
from podwire.agents.apiserver.protocol.patching import APPLY, PATCH_TYPES, apply_patch
from podwire.agents.apiserver.registry import supplied
from podwire.agents.apiserver.registry.conversion import seen
from podwire.agents.apiserver.registry.metallb_hooks import ambiguity_warnings
from podwire.agents.apiserver.storage.lists import ListPages, exact_revision
from podwire.agents.apiserver.storage.selection import select
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.fielderrors import Text, dotted, invalid, required
from podwire.emulator.kube.apimachinery.lifecycle import DeleteOptions, delete_options
from podwire.emulator.kube.apimachinery.objects import Object, apart, dig, dump_json, name_of
from podwire.emulator.kube.apimachinery.patch import serverside
from podwire.emulator.kube.apimachinery.times import rfc3339
from podwire.emulator.kube.changes.protocol import run_of
from podwire.emulator.kube.client.rest import EVENT_BATCH
from podwire.emulator.kube.fields.gaps import find_gaps

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from aiohttp import web

    from podwire.agents.apiserver.protocol.call import Call, RequestInfo
    from podwire.agents.apiserver.registry.objects import Objects
    from podwire.emulator.kube.apimachinery.resources import ResourceType


class Rest:
    """Parses requests, calls ``Objects`` and writes responses."""

    def __init__(
        self, objects: Objects, not_emulated: Callable[[str, Object], tuple[str, ...]]
    ) -> None:
        self.objects = objects
        self._not_emulated = not_emulated
        self._cache = objects.cache
        self._pages = ListPages(objects.rng)
        self._workers = objects.workers

    async def get(self, call: Call) -> web.StreamResponse:
        """GET of one object."""
        form = self.form(call)
        revision = watch_stream.parse_revision(call.query)
        if revision:
            await self._cache.reach(revision)
        obj = await self.objects.current(call.resource, call.namespace, call.name)
        out = await seen(call.resource, obj)
        if self.objects.supplied.gives_way(call.resource, obj):
            if (shown := supplied.as_shown(out, call.user_agent, call.kubectl_command)) is None:
                raise errors.not_found(call.resource.plural, call.resource.group, call.name)
            out = shown
        if call.query.get("export") in ("true", "1"):
            out = export(out)
        return respond(form.one(out), media=form.content_type, request=call.request)

    async def admit_subresource(
        self, call: Call, operation: str, obj: Object, old: Object | None = None
    ) -> RequestInfo | None:
        """Run admission for a subresource whose kind differs from its parent's.

        Admission may modify ``obj``.
        """
        control = self.objects.admission
        return (
            None if control is None else await control.admit_subresource(call, operation, obj, old)
        )

    def form(self, call: Call) -> Form:
        """The representation of a single object in the response."""
        wanted = accepted(call.accept, kinds=OBJECT_KINDS)
        return Form(call.resource, wanted, call.query, self.objects.now)

    async def collection(self, call: Call) -> web.StreamResponse:
        """GET of a collection."""
        wanted = accepted(call.accept, kinds=LIST_KINDS)
        form = Form(call.resource, wanted, call.query, self.objects.now)
        selection = call.selection()
        revision = watch_stream.parse_revision(call.query)
        exact = exact_revision(call.query, revision)
        if revision:
            await self._cache.reach(revision)
        await self._cache.fresh()
        bucket = self.objects.bucket(call.resource)
        if exact is not None:
            bucket = bucket.at(exact)
        entries, metadata = await self._pages.page(
            call.query, bucket, exact or self._cache.revision, selection
        )
        await form.prepare(entries)
        body = await form.many(entries, metadata)
        media, request = form.content_type, call.request
        warnings = () if entries else ambiguity_warnings(self.objects, call)
        return await self._workers.run_if_large(
            len(body), lambda: respond(body, media=media, request=request, warnings=warnings)
        )

    async def watch(self, call: Call) -> web.StreamResponse:
        """A watch of a collection or of one object."""
        wanted = accepted(call.accept, kinds=OBJECT_KINDS | LIST_KINDS, stream=True)
        form = Form(call.resource, wanted, call.query, self.objects.now)
        options = watch_stream.WatchRequest(call.query, self.objects.rng)
        selection = call.selection()
        return await watch_stream.serve(
            call.request.connection, self._cache, call.resource.directory, options, form, selection
        )

    async def read_object(self, call: Call) -> tuple[Object, list[str]]:
        """The request's body as an object of the resource's kind, and warnings."""
        resource = call.resource
        media = bodies.media_type(call.request)
        if media not in bodies.ACCEPTED:
            raise errors.unsupported_media_type(media, bodies.ACCEPTED)
        data = await call.request.read()

        def decode() -> tuple[Object, list[str]]:
            return self._checked(call, bodies.decode(data, media, resource.schema, resource.kind))

        return await self._workers.run_if_large(len(data), decode)

    def _checked(self, call: Call, decoded: Any) -> tuple[Object, list[str]]:
        """Return a decoded body as an object of the resource's kind, and warnings."""
        resource = call.resource
        return bodies.check_object(
            decoded,
            kind=resource.kind,
            group_version=resource.group_version,
            schema=resource.schema,
            mode=bodies.validation_mode(call.query),
            unknown=self._unknown(resource),
        )

    def _unknown(self, resource: ResourceType) -> Callable[[Object], tuple[str, ...]]:
        def paths(obj: Object) -> tuple[str, ...]:
            unknown = self.objects.group_admission.verdict(resource, obj).unknown
            return tuple(map(dotted, unknown or resource.strategy.unknown_fields(obj)))

        return paths

    def _advice(self, call: Call, obj: Object, *, is_new: bool = False) -> tuple[str, ...]:
        """Warnings about a written object, of its kind and of the group's admission."""
        if not call.request.wants_warnings:
            return ()
        strategy, found = (
            call.resource.strategy,
            self.objects.group_admission.verdict(call.resource, obj).warnings,
        )
        if not call.subresource:
            found += self._not_emulated(call.resource.kind, obj)
            gaps = find_gaps(call.resource.group, call.resource.kind, obj)
            # A group's admission may have reported the same field.
            found += tuple(gap.text for gap in gaps if gap.text not in found)
        repeats = strategy.advises_on_update
        if repeats is None:
            repeats = strategy.has_generation
        # The rules of a schema apply to the status too, and so do the warnings about them.
        is_covered = not call.subresource or (call.subresource == "status" and strategy.has_schema)
        if not is_new and not (is_covered and repeats):
            return found
        return (*strategy.advise(obj), *found)

    async def create(self, call: Call) -> web.StreamResponse:
        """POST to a collection."""
        if bodies.media_type(call.request) == EVENT_BATCH:
            return await create_events(self.objects, call)
        form = self.form(call)
        obj, warnings = await self.read_object(call)
        # A run's cleanup must see who else writes to its objects.
        manager = call.field_manager or (call.user_agent if run_of(call.user.groups) else "")
        out, advice = await self._create(call, obj, "CreateOptions", manager)
        return await self._respond(call, form, out, [*warnings, *advice], status=201)

    async def _create(
        self, call: Call, obj: Object, options: str, manager: str = ""
    ) -> tuple[Object, list[str]]:
        """Store a new object; return it and the warnings.  ``options`` is their kind."""
        request_info = call.request_info(options)
        out = await self.objects.create(
            call.resource,
            obj,
            call.namespace,
            dry_run=bodies.dry_run(call.query),
            manager=manager,
            size=call.body_bytes,
            request_info=request_info,
        )
        return out, [*request_info.warnings, *self._advice(call, out, is_new=True)]

    async def _create_applied(
        self, call: Call, obj: Object, manager: str = "", *, is_replacement: bool
    ) -> tuple[Object, list[str]] | None:
        """Like ``_create``; None if the manifest is to be merged into a stored object instead."""
        try:
            return await self._create(call, obj, "PatchOptions", manager)
        except errors.StatusError as error:
            # A manifest that is invalid by itself may name only the fields to change.
            is_partial = is_replacement and error.reason == "Invalid"
            if is_partial or error.reason == "AlreadyExists":  # another client has just made it
                return None
            raise

    async def _supplied(self, call: Call) -> Object | None:
        """Return the object that a request names if it gives way to the user's."""
        place = call.resource, call.namespace, call.name
        if call.subresource or not self.objects.supplied.has_name(*place) or not call.actor:
            return None
        await self._cache.fresh()
        return self.objects.peek_supplied(*place)

    async def _respond(
        self, call: Call, form: Form, out: Object, warnings: Iterable[str], status: int = 200
    ) -> web.StreamResponse:
        """Return the response to a write, with the stored object."""
        media = form.content_type
        entry = self.objects.writer.written(call.resource, out)
        stored = None if entry is None else form.stored(entry)
        return await self._workers.run_if_large(
            call.body_bytes,
            lambda: respond(stored or form.one(out), status=status, media=media, warnings=warnings),
        )

    async def update(self, call: Call) -> web.StreamResponse:
        """PUT of an object or of its status."""
        form = self.form(call)
        obj, warnings = await self.read_object(call)
        if name_of(obj) != call.name:
            raise errors.other_name(name_of(obj), call.name)
        dry, request_info = bodies.dry_run(call.query), call.request_info("UpdateOptions")
        await self._cache.fresh()
        if self.objects.peek(call.resource, call.namespace, call.name) is None:
            if call.resource.strategy.allow_create_on_update and not call.subresource:
                made = await self.objects.create(
                    call.resource, obj, call.namespace, dry_run=dry, size=call.body_bytes,
                    request_info=request_info,
                )  # fmt: skip
                warnings += request_info.warnings
                return await self._respond(call, form, made, warnings, status=201)
            raise errors.not_found(call.resource.plural, call.resource.group, call.name)

        def change(_: Object) -> Object:
            return obj

        pinned = bool(dig(obj, "metadata", "resourceVersion"))
        if not pinned and not call.resource.strategy.allow_unconditional_update:
            text = "must be specified for an update"
            missing = invalid("metadata.resourceVersion", Text("0x0"), text)
            raise errors.invalid(call.resource.plural, call.resource.group, call.name, [missing])
        out = await self.objects.modify(
            call.resource, call.namespace, call.name, change,
            subresource=call.subresource, dry_run=dry, retry=not pinned, call=call,
            size=call.body_bytes, request_info=request_info,
        )  # fmt: skip
        warnings += [*request_info.warnings, *self._advice(call, out)]
        return await self._respond(call, form, out, warnings)

    async def patch(self, call: Call) -> web.StreamResponse:
        """PATCH of an object or of its status."""
        form = self.form(call)
        media = bodies.media_type(call.request)
        if media not in PATCH_TYPES:
            raise errors.unsupported_media_type(media, PATCH_TYPES)
        if media == APPLY:
            return await self._apply(call, form)
        mode = bodies.validation_mode(call.query)
        data = await call.request.read()
        if (response := await self._apply_over_supplied(call, form, data)) is not None:
            return response
        warnings: list[str] = []
        resource = call.resource

        def change(old: Object) -> Object:
            new = apply_patch(media, data, old, resource)
            # What the patch leaves as it is was checked when it was written.
            same = {k: v for k, v in new.items() if resource.schema and v is old.get(k)}
            # Programs name the uid that they mean.
            if resource.schema and dump_json(new["metadata"]) == dump_json(old["metadata"]):
                same["metadata"] = old["metadata"]
            patched = {k: apart(v, old.get(k)) for k, v in new.items() if k not in same}
            warnings[:] = bodies.check_fields(
                patched,
                kind=resource.kind,
                group_version=resource.group_version,
                schema=resource.schema,
                mode=mode,
                unknown=self._unknown(resource),
            )
            return same | patched

        request_info = call.request_info("PatchOptions")
        out = await self.objects.modify(
            resource, call.namespace, call.name, change,
            subresource=call.subresource, dry_run=bodies.dry_run(call.query), call=call,
            size=len(data), pure=True, request_info=request_info,
        )  # fmt: skip
        warnings += [*request_info.warnings, *self._advice(call, out)]
        return await self._respond(call, form, out, warnings)

    async def _apply_over_supplied(
        self, call: Call, form: Form, patch: bytes
    ) -> web.StreamResponse | None:
        """Replace a supplied object by the manifest of a client-side apply; None for any other."""
        if (old := await self._supplied(call)) is None:
            return None

        def decode() -> tuple[Object, list[str]] | None:
            manifest = supplied.applied_manifest(patch, call.kubectl_command)
            return None if manifest is None else self._checked(call, manifest)

        if (decoded := await self._workers.run_if_large(len(patch), decode)) is None:
            return None
        manifest, warnings = decoded
        if not supplied.is_replacement(manifest, old, call.user_agent):
            return None
        made = await self._create_applied(call, manifest, call.field_manager, is_replacement=True)
        if made is None:
            return None
        return await self._respond(call, form, made[0], [*warnings, *made[1]])

    async def _apply(self, call: Call, form: Form) -> web.StreamResponse:
        """Server-side apply: PATCH with a manifest, which may create the object."""
        resource, manager = call.resource, call.field_manager
        if not manager:
            missing = required("fieldManager", "is required for apply patch")
            raise errors.invalid("PatchOptions", "meta.k8s.io", "", [missing])
        data = await call.request.read()

        def decode() -> tuple[Object, list[str]]:
            decoded = bodies.decode(data, YAML, resource.schema, resource.kind)
            manifest, warnings = self._checked(call, decoded)
            return serverside.clean_manifest(manifest), warnings

        manifest, warnings = await self._workers.run_if_large(len(data), decode)
        if name_of(manifest) not in ("", call.name):
            raise errors.other_name(name_of(manifest), call.name)
        manifest.setdefault("metadata", {})["name"] = call.name
        who = serverside.Manager(manager, "Apply", resource.group_version, call.subresource)
        force = call.query.get("force") in ("true", "1")
        now, (typed, types) = rfc3339(self.objects.now()), with_types(resource)
        dry, request_info = bodies.dry_run(call.query), call.request_info("PatchOptions")
        await self._cache.fresh()
        is_missing = self.objects.peek(resource, call.namespace, call.name) is None
        old = await self._supplied(call)
        replaces = old is not None and supplied.is_replacement(manifest, old, call.user_agent)
        if replaces or (is_missing and not call.subresource):
            new = await self._workers.run_if_large(
                len(data),
                lambda: serverside.apply(typed, None, manifest, who, now, types, force=force),
            )
            if made := await self._create_applied(call, new, is_replacement=replaces):
                status = 200 if replaces else 201
                return await self._respond(call, form, made[0], [*warnings, *made[1]], status)

        def change(old: Object) -> Object:
            return serverside.apply(typed, old, manifest, who, now, types, force=force)

        out = await self.objects.modify(
            resource, call.namespace, call.name, change,
            subresource=call.subresource, dry_run=dry, size=len(data), request_info=request_info,
        )  # fmt: skip
        warnings += [*request_info.warnings, *self._advice(call, out)]
        return await self._respond(call, form, out, warnings)

    async def read_delete_options(self, call: Call) -> DeleteOptions:
        """DeleteOptions from the body and the query."""
        data = await call.request.read()
        decoded: Any = None
        if data.strip():
            media = bodies.media_type(call.request)
            decoded = bodies.decode(data, media, "meta.v1.DeleteOptions", "DeleteOptions")
        query = call.query
        given: Object = dict(decoded) if isinstance(decoded, dict) else {}
        if query.get("gracePeriodSeconds"):
            try:
                given["gracePeriodSeconds"] = int(query["gracePeriodSeconds"])
            except ValueError:
                raise errors.bad_request("gracePeriodSeconds must be an integer") from None
        if query.get("propagationPolicy"):
            given["propagationPolicy"] = query["propagationPolicy"]
        options = delete_options(given)
        return options._replace(dry_run=options.dry_run or bodies.dry_run(query))

    async def delete(self, call: Call) -> web.StreamResponse:
        """DELETE of one object."""
        form = self.form(call)
        options = await self.read_delete_options(call)
        request_info = call.request_info("DeleteOptions")
        obj, removed = await self.objects.delete(
            call.resource, call.namespace, call.name, options, request_info
        )
        strategy = call.resource.strategy
        if strategy.orphan_warning and not options.policy:
            request_info.warnings.append(strategy.orphan_warning)
        if removed and not strategy.return_deleted_object:
            return respond(self._deleted_status(call.resource, obj), warnings=request_info.warnings)
        return respond(
            form.one(await seen(call.resource, obj)),
            media=form.content_type,
            warnings=request_info.warnings,
        )

    @staticmethod
    def _deleted_status(resource: ResourceType, obj: Object) -> Object:
        details: Object = {"name": name_of(obj)}
        if resource.group:
            details["group"] = resource.group
        details["kind"] = resource.plural
        details["uid"] = obj["metadata"].get("uid", "")
        return errors.status_object("Success", details=details)

    async def delete_collection(self, call: Call) -> web.StreamResponse:
        """DELETE of a collection: each object that is selected."""
        options = await self.read_delete_options(call)
        selection = call.selection()
        await self._cache.fresh()
        bucket = self.objects.bucket(call.resource)
        gone = await select(bucket.snapshot(), selection.matches)
        form = Form(
            call.resource, accepted(call.accept, kinds=LIST_KINDS), call.query, self.objects.now
        )
        await form.prepare(gone)
        for entry in gone:
            obj = entry.obj
            try:
                await self.objects.delete(
                    call.resource, str(dig(obj, "metadata", "namespace") or ""), name_of(obj),
                    options, call.request_info("DeleteOptions"),
                )  # fmt: skip
            except errors.StatusError as error:
                if error.code != 404:
                    raise
        metadata = {"resourceVersion": str(self._cache.revision)}
        return respond(await form.many(gone, metadata), media=form.content_type)


def export(obj: Object) -> Object:
    """``?export=true`` of servers up to 1.17: the object without what a cluster adds."""
    out: Object = json.loads(dump_json(obj))
    meta = out["metadata"]
    for key in ("uid", "resourceVersion", "selfLink", "namespace", "deletionTimestamp"):
        meta.pop(key, None)
    meta["creationTimestamp"] = None
    if "status" in out:
        out["status"] = {}
    return out
