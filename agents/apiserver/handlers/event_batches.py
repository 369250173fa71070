"""Creates many Events in one request, for the recorders of nodes and controllers.

Starting a pod creates five Events, more than all its other writes; batching cuts their cost to a
third.  They share one revision, so a watch that is interrupted among them resumes after the last.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.apiserver.protocol import body as bodies
from podwire.agents.apiserver.protocol.negotiate import JSON, respond
from podwire.agents.apiserver.storage.cache import object_key
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.convert import to_storage
from podwire.emulator.kube.apimachinery.kinds.core.event import KIND as EVENT
from podwire.emulator.kube.apimachinery.kinds.core.namespace import KIND as NAMESPACE
from podwire.emulator.kube.apimachinery.lifecycle import check_namespace, prepare_create
from podwire.emulator.kube.apimachinery.objects import Object, dump_json, items, name_of

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.agents.apiserver.protocol.call import Call, RequestInfo
    from podwire.agents.apiserver.registry.objects import Objects
    from podwire.emulator.kube.apimachinery.options import WriteOptions

# Events of one request; etcd allows 128 comparisons in a transaction, and the lock needs one.
MAX_EVENTS = 127


async def create_events(objects: Objects, call: Call, options: WriteOptions) -> web.StreamResponse:
    """POST of ``{"items": […]}``; StatusError if one of them is wrong."""
    resource = call.resource
    if resource is not EVENT:
        raise errors.unsupported_media_type(bodies.ACCEPTED)
    data = await call.request.read()
    found = items(bodies.decode(data, JSON, resource), "items")
    if not 0 < len(found) <= MAX_EVENTS:
        raise errors.bad_request(
            f"a request must contain 1 to {MAX_EVENTS} events, got {len(found)}"
        )
    for event in found:
        bodies.check_object(event, resource, options.field_validation)
    await _store(objects, found, call.namespace, call.request_info(options))
    return respond(errors.status_object("Success", code=201), status=201)


async def _store(
    objects: Objects, events: list[Object], namespace: str, request_info: RequestInfo
) -> None:
    """Store Events, in one transaction if possible; skip those that already exist."""
    await objects.cache.fresh()
    check_namespace(EVENT, "", namespace, objects.peek(NAMESPACE, "", namespace))
    is_checked = objects.limits.has_quota(namespace) or objects.has_admission(EVENT, namespace)
    if not (is_checked or request_info.dry_run):
        stored = []
        for event in events:
            prepare_create(EVENT, event, namespace=namespace, now=objects.now(), rng=objects.rng)
            key = object_key(EVENT.directory, namespace, name_of(event))
            stored.append((key, dump_json(to_storage(EVENT, event))))
        written = await objects.store.create_all(stored, EVENT.strategy.ttl_s)
        if written.done:
            objects.cache.wrote(written.revision)
            return
    for event in events:
        try:
            await objects.create(EVENT, event, namespace, request_info)
        except errors.StatusError as error:
            if error.reason != "AlreadyExists":
                raise
