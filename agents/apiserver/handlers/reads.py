"""The verbs that read stored resources: get, list and watch."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.apiserver.handlers import watch_stream
from podwire.agents.apiserver.protocol.negotiate import respond
from podwire.agents.apiserver.registry import supplied
from podwire.agents.apiserver.registry.conversion import seen
from podwire.agents.apiserver.registry.metallb_hooks import ambiguity_warnings
from podwire.agents.apiserver.storage.lists import ListPages
from podwire.emulator.kube.apimachinery import status as errors

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.agents.apiserver.protocol.call import Call
    from podwire.agents.apiserver.registry.objects import Objects
    from podwire.agents.apiserver.storage.entries import Entry
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.options import GetOptions, ListOptions


class Reads:
    """Serves objects from the watch cache."""

    def __init__(self, objects: Objects) -> None:
        self._objects = objects
        self._cache = objects.cache
        self._pages = ListPages()

    async def get(self, call: Call, options: GetOptions) -> web.StreamResponse:
        """Serve one object, or a subresource of it."""
        form, resource = call.form(self._objects.now), call.resource
        if revision := options.revision:
            await self._cache.reach(revision)
        obj = await self._objects.current(resource, call.namespace, call.name)
        out = await seen(resource, obj)
        if (part := call.part) and part.show:
            if "spec" not in (out := part.show(out)):
                raise errors.bad_request(f"{call.name} does not set the field for its {part.name}")
        elif self._objects.supplied.gives_way(resource, obj):
            if (shown := supplied.as_shown(out, call.user_agent, call.kubectl_command)) is None:
                raise errors.not_found(resource.plural, resource.group, call.name)
            out = shown
        return respond(form.one(out), media=form.content_type, request=call.request)

    async def page(self, call: Call, options: ListOptions) -> tuple[list[Entry], Object]:
        """Return the entries and the metadata of a list."""
        selection = call.selection(options)
        if revision := options.revision:
            await self._cache.reach(revision)
        await self._cache.fresh()
        bucket = self._objects.bucket(call.resource)
        return await self._pages.page(options, bucket, self._cache.revision, selection)

    async def collection(self, call: Call, options: ListOptions) -> web.StreamResponse:
        """Serve a list."""
        form = call.form(self._objects.now, is_list=True)
        entries, metadata = await self.page(call, options)
        await form.prepare(entries)
        body = await form.many(entries, metadata)
        media, request = form.content_type, call.request
        if not entries:
            request.warnings += ambiguity_warnings(self._objects, call)
        return await self._objects.workers.run_if_large(
            len(body), lambda: respond(body, media=media, request=request)
        )

    async def watch(self, call: Call, options: ListOptions) -> web.StreamResponse:
        """Serve a watch of a collection or of one object."""
        form = call.form(self._objects.now, stream=True)
        watch = watch_stream.Watch.of(options, call.selection(options), form, self._objects.rng)
        return await watch_stream.serve(call.request.connection, self._cache, watch)
