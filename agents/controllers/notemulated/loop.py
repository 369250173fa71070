"""Writes a Warning Event on each object with parts that the cluster's network ignores."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.notemulated.core import REASON, warning
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.kube.client.addon_kinds import is_unenforced_policy
from podwire.emulator.kube.client.resource import (
    CONFIGMAPS,
    INGRESSES,
    NAMESPACES,
    NETWORKPOLICIES,
    NODES,
    PODS,
    SERVICES,
)

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource

RESOURCES: Final = (SERVICES, PODS, NETWORKPOLICIES, NAMESPACES, NODES, INGRESSES, CONFIGMAPS)


def start(context: ControllerContext) -> None:
    """Watch the kinds that configure the network."""

    def on_change(resource: Resource, event: str, old: Object | None, new: Object | None) -> None:
        if found := warning(context.config.not_emulated, resource, old, new):
            context.emit(found)

    def on_kind(resource: Resource) -> None:
        if is_unenforced_policy(resource.group, resource.kind):
            context.kinds.metadata(resource).add_handler(functools.partial(on_change, resource))

    context.kinds.follow(on_kind, lambda _: None)
    for resource in RESOURCES:
        context.informer(resource).add_handler(functools.partial(on_change, resource))


CONTROLLER = ControllerRecord("not-emulated", start, informers=RESOURCES, events=(REASON,))
