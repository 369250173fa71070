"""Serves the kinds that are computed for each request instead of stored."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.handlers.health import reaches_etcd
from podwire.agents.apiserver.protocol.negotiate import respond
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.objects import Object, name_of

if TYPE_CHECKING:
    from aiohttp import web

    from podwire.agents.apiserver.protocol.call import Call
    from podwire.agents.apiserver.registry.objects import Objects

DEPRECATED: Final = "v1 ComponentStatus is deprecated in v1.19+"


def respond_with(objects: Objects, call: Call, found: list[Object]) -> web.StreamResponse:
    """Return the response to a get or a list of the given objects."""
    form = call.form(objects.now, is_list=not call.name)
    if not call.name:
        return respond(form.listed(found), media=form.content_type)
    for obj in found:
        if name_of(obj) == call.name:
            return respond(form.one(obj), media=form.content_type)
    raise errors.not_found(call.resource.plural, call.resource.group, call.name)


async def component_statuses(objects: Objects, call: Call) -> web.StreamResponse:
    """Serve ComponentStatus; the scheduler and the controllers run in the API server's process."""
    found = [_component(name, "") for name in ("controller-manager", "scheduler")]
    is_reachable = await reaches_etcd(objects.store)
    found.append(_component("etcd-0", "" if is_reachable else "etcd is not responding"))
    call.request.warnings.append(DEPRECATED)
    return respond_with(objects, call, found)


def _component(name: str, error: str) -> Object:
    health: Object = {"type": "Healthy", "status": "False" if error else "True"}
    health |= {"error": error} if error else {"message": "ok"}
    meta = {"name": name, "creationTimestamp": None}
    return {"apiVersion": "v1", "kind": "ComponentStatus", "metadata": meta, "conditions": [health]}
