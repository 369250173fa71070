"""Many Events with one request, as the recorders of nodes and controllers send them.

A pod that starts has five Events, more than it has other writes.  Together they cost a third of the
time, in etcd, here and at the sender.  They get one revision: a watch that ends in the middle of
them goes on after the last.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.apiserver.protocol import body as bodies
from podwire.agents.apiserver.protocol.negotiate import JSON, respond
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.kinds.core.event import KIND as EVENT
from podwire.emulator.kube.apimachinery.objects import items

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.agents.apiserver.protocol.call import Call
    from podwire.agents.apiserver.registry.objects import Objects

# Events of one request; etcd allows as many operations in a transaction.
MAX_EVENTS = 128


async def create_events(objects: Objects, call: Call) -> web.StreamResponse:
    """POST of ``{"items": […]}``; StatusError if one of them is wrong."""
    resource = call.resource
    if resource is not EVENT:
        raise errors.unsupported_media_type(bodies.media_type(call.request), bodies.ACCEPTED)
    data = await bodies.read(call.request)
    found = items(bodies.decode(data, JSON, "", resource.kind), "items")
    if not 0 < len(found) <= MAX_EVENTS:
        raise errors.bad_request(
            f"a request must contain 1 to {MAX_EVENTS} events, got {len(found)}"
        )
    mode = bodies.validation_mode(call.query)
    events = [
        bodies.check_object(
            event,
            kind=resource.kind,
            group_version=resource.group_version,
            schema=resource.schema,
            mode=mode,
        )[0]
        for event in found
    ]
    await objects.create_events(events, call.namespace, call.asked("CreateOptions"))
    return respond(errors.status_object("Success", code=201), status=201)
