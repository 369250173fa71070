"""The verbs that delete stored resources: one object, or the objects of a list."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.apiserver.protocol.negotiate import respond
from podwire.agents.apiserver.registry.conversion import seen
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of

if TYPE_CHECKING:
    from collections.abc import Sequence

    from aiohttp import web

    from podwire.agents.apiserver.protocol.call import Call
    from podwire.agents.apiserver.registry.objects import Objects
    from podwire.agents.apiserver.storage.entries import Entry
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.options import DeleteOptions


async def delete(objects: Objects, call: Call, options: DeleteOptions) -> web.StreamResponse:
    """Delete one object, or begin its deletion."""
    form, resource, info = call.form(objects.now), call.resource, call.request_info(options)
    obj, is_removed = await objects.delete(resource, call.namespace, call.name, options, info)
    if is_removed and not resource.strategy.return_deleted_object:
        out = errors.deleted(resource.plural, resource.group, name_of(obj), obj["metadata"])
    else:
        out = form.one(await seen(resource, obj))
    status = 202 if not is_removed and options.orphan_dependents is False else 200
    return respond(out, status=status, media=form.content_type)


async def delete_all(
    objects: Objects, call: Call, options: DeleteOptions, page: tuple[Sequence[Entry], Object]
) -> web.StreamResponse:
    """Delete the objects of a list, and respond with that list."""
    form, info = call.form(objects.now, is_list=True), call.request_info(options)
    entries, metadata = page
    await form.prepare(entries)
    for entry in entries:
        try:
            place = namespace_of(entry.obj), name_of(entry.obj)
            await objects.delete(call.resource, *place, options, info, is_listed=True)
        except errors.StatusError as error:
            if error.code != 404:
                raise
    body = await form.many(entries, metadata)
    return respond(body, media=form.content_type)
