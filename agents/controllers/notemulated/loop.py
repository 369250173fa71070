"""Writes a Warning Event on each object with fields or annotations that have no effect."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.notemulated.core import field_warnings, warning
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.kube.client.addon_kinds import is_unenforced_policy
from podwire.emulator.kube.client.resource import (
    CONFIGMAPS,
    CRONJOBS,
    DAEMONSETS,
    DEPLOYMENTS,
    INGRESSES,
    JOBS,
    NAMESPACES,
    NETWORKPOLICIES,
    NODES,
    PERSISTENTVOLUMECLAIMS,
    PODS,
    REPLICASETS,
    REPLICATIONCONTROLLERS,
    SERVICES,
    STATEFULSETS,
)
from podwire.emulator.kube.fields.common import SCTP
from podwire.emulator.kube.fields.entries import REASON

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource

# The kinds that configure the network, with their annotations or as a whole.
OF_NETWORK: Final = (SERVICES, PODS, NETWORKPOLICIES, NAMESPACES, NODES, INGRESSES, CONFIGMAPS)
# The built-in kinds that have fields which are not emulated.
WITH_GAPS: Final = (
    *(SERVICES, PODS, NETWORKPOLICIES, INGRESSES, PERSISTENTVOLUMECLAIMS),
    *(DEPLOYMENTS, REPLICASETS, REPLICATIONCONTROLLERS, STATEFULSETS, DAEMONSETS, JOBS, CRONJOBS),
)


def start(context: ControllerContext) -> None:
    """Watch the kinds that can have parts without an effect."""

    def on_change(resource: Resource, event: str, old: Object | None, new: Object | None) -> None:
        if found := warning(context.config.not_emulated, resource, old, new):
            context.emit(found)

    def on_fields(resource: Resource, event: str, old: Object | None, new: Object | None) -> None:
        for found in field_warnings(resource, old, new, upstream=context.config.upstream):
            context.emit(found)

    def on_kind(resource: Resource) -> None:
        if is_unenforced_policy(resource.group, resource.kind):
            context.kinds.metadata(resource).add_handler(functools.partial(on_change, resource))

    context.kinds.follow(on_kind, lambda _: None)
    for resource in OF_NETWORK:
        context.informer(resource).add_handler(functools.partial(on_change, resource))
    for resource in WITH_GAPS:
        context.informer(resource).add_handler(functools.partial(on_fields, resource))


CONTROLLER = ControllerRecord(
    "not-emulated",
    start,
    informers=tuple(dict.fromkeys((*OF_NETWORK, *WITH_GAPS))),
    events=(REASON, SCTP.reason),
)
