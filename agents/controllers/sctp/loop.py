"""Writes a Warning Event on each object with an SCTP port: one per object, not one per node."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.sctp.core import REASON, warning
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.kube.client.resource import NETWORKPOLICIES, PODS, SERVICES

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource

RESOURCES: Final = (SERVICES, PODS, NETWORKPOLICIES)


def start(context: ControllerContext) -> None:
    """Watch the kinds that can have SCTP ports."""

    def on_change(resource: Resource, event: str, old: Object | None, new: Object | None) -> None:
        if found := warning(resource, old, new):
            context.emit(found)

    for resource in RESOURCES:
        context.informer(resource).add_handler(functools.partial(on_change, resource))


CONTROLLER = ControllerRecord("sctp", start, informers=RESOURCES, events=(REASON,))
