"""Decides which objects get the warning that SCTP packets are not emulated; pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.shared.core.actions import Emit
from podwire.emulator.kube.apimachinery.hostports import host_ports
from podwire.emulator.kube.client.meta import object_reference, uid_of
from podwire.emulator.kube.client.resource import PODS, SERVICES

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource

REASON: Final = "SCTPNotEmulated"
MESSAGE: Final = (
    "SCTP packets are not emulated: nodes have the rules for SCTP ports, but no traffic reaches"
    " them. Use TCP or UDP to test connectivity."
)


def uses_sctp(resource: Resource, obj: Object) -> bool:
    """Return whether a Service, a pod's hostPort or a NetworkPolicy has an SCTP port."""
    spec = obj.get("spec") or {}
    if resource == PODS:
        return any(port.protocol == "SCTP" for port in host_ports(spec))
    rules = (*(spec.get("ingress") or ()), *(spec.get("egress") or ()))
    holders = (spec,) if resource == SERVICES else rules
    return any(
        port.get("protocol") == "SCTP" for each in holders for port in each.get("ports") or ()
    )


def warning(resource: Resource, old: Object | None, new: Object | None) -> Emit | None:
    """Return the Event for an object that begins to use SCTP with this change."""
    if new is None or not uses_sctp(resource, new):
        return None
    if old is not None and uid_of(old) == uid_of(new) and uses_sctp(resource, old):
        return None
    return Emit(object_reference(new, resource), "Warning", REASON, MESSAGE)
