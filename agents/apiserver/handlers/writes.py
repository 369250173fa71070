"""The verbs that write stored resources and their subresources: create, update and patch.

Each verb turns its body into a new object, or into a function from the stored object to the wanted
one.  ``Objects`` does the rest, in the same way for all of them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.agents.apiserver.definitions import with_types
from podwire.agents.apiserver.handlers.event_batches import create_events
from podwire.agents.apiserver.protocol import body as bodies
from podwire.agents.apiserver.protocol.negotiate import YAML, respond
from podwire.agents.apiserver.protocol.patching import APPLY, STRATEGIC, apply_patch
from podwire.agents.apiserver.registry import supplied
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.fielderrors import Text, dotted, invalid
from podwire.emulator.kube.apimachinery.lifecycle import check_identity, check_preconditions
from podwire.emulator.kube.apimachinery.objects import apart, copy_json, dig, dump_json, sub
from podwire.emulator.kube.apimachinery.options import CreateOptions, UpdateOptions, parse_revision
from podwire.emulator.kube.apimachinery.patch import serverside
from podwire.emulator.kube.apimachinery.times import rfc3339
from podwire.emulator.kube.client.rest import EVENT_BATCH
from podwire.emulator.kube.fields.gaps import find_gaps

if TYPE_CHECKING:
    from collections.abc import Callable

    from aiohttp import web

    from podwire.agents.apiserver.protocol.call import Call
    from podwire.agents.apiserver.rbac.gate import Gate
    from podwire.agents.apiserver.registry.objects import Objects
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.options import PatchOptions, WriteOptions

    NotEmulated = Callable[[str, Object], tuple[str, ...]]


def _without_version(obj: Object) -> Object:
    """Return an object to create; the version that an update names does not apply to it."""
    obj["metadata"].pop("resourceVersion", None)
    return obj


class Write:
    """One request with an object or a patch in its body."""

    def __init__(
        self,
        objects: Objects,
        gate: Gate,
        not_emulated: NotEmulated,
        call: Call,
        options: WriteOptions,
    ) -> None:
        self._objects, self._gate, self._not_emulated = objects, gate, not_emulated
        self._call, self._options = call, options
        self._form = call.form(objects.now)

    async def create(self) -> web.StreamResponse:
        """Serve a POST to a collection."""
        if bodies.media_type(self._call.request) == EVENT_BATCH:
            return await create_events(self._objects, self._call, self._options)
        return await self._create(await self._read())

    async def update(self) -> web.StreamResponse:
        """Serve a PUT."""
        call, resource = self._call, self._call.resource
        obj = await self._read()
        check_identity(resource, obj, call.namespace, call.name)
        if await self._is_missing():
            if call.subresource or not resource.strategy.allow_create_on_update:
                raise errors.not_found(resource.plural, resource.group, call.name)
            self._allow_creation(obj)
            return await self._create(_without_version(obj))

        def change(old: Object) -> Object:
            uid = obj["metadata"].get("uid") or None
            check_preconditions(resource, call.name, old["metadata"], uid=uid)
            self._require_version(obj)
            new: Object = copy_json(obj)
            return new

        return await self._modify(change, call.body_bytes)

    async def patch(self, media: str, options: PatchOptions) -> web.StreamResponse:
        """Serve a PATCH of any type."""
        call, data = self._call, await self._call.request.read()
        if media == APPLY:
            return await self._apply(data, force=bool(options.force))
        if (response := await self._apply_over_supplied(data)) is not None:
            return response
        kind, show = call.body_type, part.show if (part := call.part) else None

        def change(stored: Object) -> Object:
            old = show(stored) if show else stored
            return self._decoded(apply_patch(media, data, old, kind), old, media)

        return await self._modify(change, len(data))

    async def _apply(self, data: bytes, *, force: bool) -> web.StreamResponse:
        """Serve a server-side apply: merge the manifest into the object, or create the object.

        The manifest of a supplied object can replace it instead; see ``registry/supplied.py``.
        """
        call, resource, workers = self._call, self._call.resource, self._objects.workers
        manifest = await workers.run_if_large(len(data), lambda: self._manifest(data))
        name, group_version = self._options.field_manager, resource.group_version
        who = serverside.Manager(name, "Apply", group_version, call.subresource)
        now, (typed, types) = rfc3339(self._objects.now()), with_types(resource)

        def change(old: Object | None) -> Object:
            return serverside.apply(typed, old, manifest, who, now, types, force=force)

        is_missing, old = await self._is_missing(), await self._supplied()
        replaces = old is not None and supplied.is_replacement(manifest, old, call.user_agent)
        if replaces or (is_missing and not call.subresource):
            if is_missing:
                self._allow_creation(manifest)
            new = await workers.run_if_large(len(data), lambda: change(None))
            if response := await self._create_applied(
                _without_version(new), replaces=replaces, is_managed=True
            ):
                return response
        return await self._modify(change, len(data), is_managed=True)

    def _require_version(self, obj: Object) -> None:
        """Raise StatusError 422 if a kind's updates must name the version that they replace."""
        call, resource = self._call, self._call.resource
        is_pinned = dig(obj, "metadata", "resourceVersion") not in (None, "", "0")
        if not (is_pinned or call.body_type.strategy.allow_unconditional_update):
            text = "must be specified for an update"
            missing = invalid("metadata.resourceVersion", Text("0x0"), text)
            raise errors.invalid(resource.plural, resource.group, call.name, [missing])

    def _allow_creation(self, obj: Object) -> None:
        """Raise StatusError unless an update or an apply may create its missing object."""
        call, metadata = self._call, obj["metadata"]
        check_preconditions(call.resource, call.name, {}, uid=metadata.get("uid") or None)
        parse_revision(metadata.get("resourceVersion") or "")
        self._gate.require_create(call)

    def _manifest(self, data: bytes) -> Object:
        """Return the body of an apply as sent; of a Scale, the fields that it sets in its owner."""
        call = self._call
        checked = bodies.decode(data, YAML, call.body_type)
        manifest: Object = copy_json(checked)
        self._check(checked)
        sub(manifest, "metadata").setdefault("name", call.name)
        check_identity(call.resource, manifest, call.namespace, call.name)
        if (part := call.part) and part.show and part.store:
            if not call.resource.schema:
                raise errors.bad_request(
                    f"Kubernetes cannot apply to the {part.name} of a custom resource; "
                    "use a merge patch"
                )
            bodies.check_fields(copy_json(manifest), call.body_type, "Strict")
            identity = ("name", "uid", "resourceVersion")
            metadata = {
                key: value for key, value in manifest["metadata"].items() if key in identity
            }
            kind = {"apiVersion": call.resource.group_version, "kind": call.resource.kind}
            parent = {**kind, "metadata": metadata}
            return part.store(manifest, parent) if manifest.get("spec") else parent
        return serverside.clean_manifest(manifest)

    async def _apply_over_supplied(self, patch: bytes) -> web.StreamResponse | None:
        """Replace a supplied object by the manifest of a client-side apply; None for any other."""
        if (old := await self._supplied()) is None:
            return None

        def decode() -> Object | None:
            if manifest := supplied.applied_manifest(patch, self._call.kubectl_command):
                self._check(manifest)
            return manifest

        manifest = await self._objects.workers.run_if_large(len(patch), decode)
        if manifest is None or not supplied.is_replacement(manifest, old, self._call.user_agent):
            return None
        return await self._create_applied(manifest, replaces=True, is_managed=False)

    async def _supplied(self) -> Object | None:
        """Return the object that the request names if it gives way to the user's."""
        call = self._call
        place = call.resource, call.namespace, call.name
        if call.subresource or not self._objects.supplied.has_name(*place) or not call.actor:
            return None
        await self._objects.cache.fresh()
        return self._objects.peek_supplied(*place)

    async def _is_missing(self) -> bool:
        """Return whether the object does not exist, after the cache has caught up with etcd."""
        call = self._call
        await self._objects.cache.fresh()
        return self._objects.peek(call.resource, call.namespace, call.name) is None

    async def _read(self) -> Object:
        return await bodies.read(self._call, self._options, self._objects.workers, self._unknown)

    def _check(self, obj: Any) -> None:
        call, mode = self._call, self._options.field_validation
        call.request.warnings += bodies.check_object(obj, call.body_type, mode, self._unknown)

    def _decoded(self, new: Object, old: Object, media: str) -> Object:
        """Return a patched object as its type decodes it."""
        call, kind = self._call, self._call.body_type
        # What the patch leaves as it is was checked when it was written.
        same = {k: v for k, v in new.items() if kind.schema and k in old and v is old[k]}
        # Programs name the uid that they mean.
        if kind.schema and dump_json(new.get("metadata")) == dump_json(old["metadata"]):
            same["metadata"] = old["metadata"]
        if media == STRATEGIC:  # whose result is of the patched type, whatever it claims
            same |= {"kind": kind.kind, "apiVersion": kind.group_version}
        patched = {key: apart(value, old.get(key)) for key, value in new.items() if key not in same}
        try:
            self._check(patched)
        except errors.StatusError as error:
            raise errors.invalid("", "", "", [invalid("patch", "", error.message)]) from None
        check_identity(call.resource, new := same | patched, call.namespace, call.name)
        self._require_version(new)
        return new

    def _unknown(self, obj: Object) -> tuple[str, ...]:
        """Return the paths of the unknown fields that the group's admission or the kind reports."""
        kind = self._call.body_type
        unknown = self._objects.group_admission.verdict(kind, obj).unknown
        return tuple(map(dotted, unknown or kind.strategy.unknown_fields(obj)))

    async def _create(
        self, obj: Object, status: int = 201, *, is_managed: bool = False
    ) -> web.StreamResponse:
        call = self._call
        info = call.request_info(self._options.converted(CreateOptions))
        out = await self._objects.create(
            call.resource, obj, call.namespace, info, size=call.body_bytes, is_managed=is_managed
        )
        return await self._respond(out, status, is_new=True)

    async def _create_applied(
        self, obj: Object, *, replaces: bool, is_managed: bool
    ) -> web.StreamResponse | None:
        """Like ``_create``; None if the manifest is to be merged into a stored object instead."""
        try:
            return await self._create(obj, 200 if replaces else 201, is_managed=is_managed)
        except errors.StatusError as error:
            # A manifest that is invalid by itself may name only the fields to change.
            is_partial = replaces and error.reason == "Invalid"
            if is_partial or error.reason == "AlreadyExists":  # another client has just made it
                return None
            raise

    async def _modify(
        self, change: Callable[[Object], Object], size: int, *, is_managed: bool = False
    ) -> web.StreamResponse:
        call = self._call
        info = call.request_info(self._options.converted(UpdateOptions))
        out = await self._objects.modify(
            *(call.resource, call.namespace, call.name, change, info),
            subresource=call.subresource, size=size, pure=True, is_managed=is_managed,
        )  # fmt: skip
        return await self._respond(out, 200, is_new=False)

    async def _respond(self, out: Object, status: int, *, is_new: bool) -> web.StreamResponse:
        call, form = self._call, self._form
        call.request.warnings += self._advice(out, is_new=is_new)
        if (part := call.part) and part.show:
            out, stored = part.show(out), None
        else:
            entry = self._objects.writer.written(call.resource, out)
            stored = None if entry is None else form.stored(entry)
        media = form.content_type
        return await self._objects.workers.run_if_large(
            call.body_bytes,
            lambda: respond(stored or form.one(out), status=status, media=media),
        )

    def _advice(self, obj: Object, *, is_new: bool) -> tuple[str, ...]:
        """Return the warnings about a written object, of its kind and of the group's admission."""
        call, resource, strategy = self._call, self._call.resource, self._call.resource.strategy
        if not call.request.wants_warnings:
            return ()
        found = self._objects.group_admission.verdict(resource, obj).warnings
        if not call.subresource:
            found += self._not_emulated(resource.kind, obj)
            gaps = find_gaps(resource.group, resource.kind, obj)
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
