"""Serves ComponentStatus objects, which are computed instead of stored."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.handlers.health import reaches_etcd
from podwire.agents.apiserver.protocol.negotiate import respond
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.kinds.core.componentstatus import KIND as COMPONENTSTATUS
from podwire.emulator.kube.apimachinery.objects import Object, name_of
from podwire.emulator.kube.apimachinery.table import TableOptions, table

if TYPE_CHECKING:
    from collections.abc import Awaitable, Sequence

    from aiohttp import web

    from podwire.agents.apiserver.handlers.rest import Rest
    from podwire.agents.apiserver.protocol.call import Call

DEPRECATED: Final = "v1 ComponentStatus is deprecated in v1.19+"


class Computed:
    """Makes what is asked for at each request."""

    def __init__(self, rest: Rest) -> None:
        self._rest = rest

    def serve(self, call: Call) -> Awaitable[web.StreamResponse] | None:
        """The answer to a GET of such a kind; None for all other requests."""
        if call.request.method not in ("GET", "HEAD") or call.subresource:
            return None
        if call.query.get("watch") in ("true", "1"):
            return None
        return self._component_statuses(call) if call.resource is COMPONENTSTATUS else None

    async def _component_statuses(self, call: Call) -> web.StreamResponse:
        # Scheduler and controllers live and end with the API server.
        found = [_component(name, "") for name in ("controller-manager", "scheduler")]
        is_reachable = await reaches_etcd(self._rest.objects.store)
        found.append(_component("etcd-0", "" if is_reachable else "etcd is not responding"))
        return self._respond(call, found, (DEPRECATED,))

    def _respond(
        self, call: Call, found: Sequence[Object], warnings: Sequence[str] = ()
    ) -> web.StreamResponse:
        form, resource = self._rest.form(call), call.resource
        if call.name:
            for obj in found:
                if name_of(obj) == call.name:
                    return respond(form.one(obj), warnings=warnings)
            raise errors.not_found(resource.plural, resource.group, call.name)
        if form.accepted.kind == "Table":
            options = TableOptions(version=form.accepted.version)
            rows = table(resource.printer, found, self._rest.objects.now(), {}, options)
            return respond(rows, warnings=warnings)
        kind, version = f"{resource.kind}List", resource.group_version
        listed = {"kind": kind, "apiVersion": version, "metadata": {}, "items": [*found]}
        return respond(listed, warnings=warnings)


def _component(name: str, error: str) -> Object:
    health: Object = {"type": "Healthy", "status": "False" if error else "True"}
    health |= {"error": error} if error else {"message": "ok"}
    meta = {"name": name, "creationTimestamp": None}
    return {"apiVersion": "v1", "kind": "ComponentStatus", "metadata": meta, "conditions": [health]}
