"""Finds the Gateways, listeners and routes that are not served, from the status of any controller.

An object is reported if its controller has set a standard condition to false, or if it is
*unclaimed*: no controller has written its status at all.  Only the status decides whether an object
is reported, because another controller may support what the built-in one rejects.  If ``reasons``
then finds the cause, it replaces the controller's message, since it comes with a remedy.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.text.phrases import quoted
from podwire.emulator.kube.apimachinery.objects import dig, items, namespace_of
from podwire.emulator.kube.client.addon_kinds import GATEWAY_GROUP
from podwire.emulator.kube.gateway.findings import (
    CONDITION,
    UNCLAIMED,
    about,
)
from podwire.emulator.kube.gateway.kinds import CLASSES, GATEWAYS, ROUTES
from podwire.emulator.kube.gateway.reasons import route_faults, why_no_class

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.emulator.host.control.reasons import Reason
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.gateway.references import GatewaySnapshot

# The conditions that indicate a failure when they are false.
_CONDITIONS: Final = ("Accepted", "Programmed", "ResolvedRefs")


class _ParentName(NamedTuple):
    """A reference to a parent with its defaults filled in, so that equal ones compare equal."""

    kind: str
    namespace: str
    name: str
    section: str

    def __str__(self) -> str:
        text = f"{self.kind} {self.namespace}/{self.name}"
        if self.section:
            text += f" (section {self.section})"
        return text


def reported(
    objects: Mapping[str, Sequence[Object]], snapshot: GatewaySnapshot
) -> Iterator[Reason]:
    """Yield a reason for each Gateway, listener and route with a false condition or no controller.

    The keys of ``objects`` are kinds with their groups, such as ``Gateway.example.com``.
    """
    for qualified_kind, objects_of_kind in objects.items():
        kind, _, group = qualified_kind.partition(".")
        if group != GATEWAY_GROUP:
            continue
        for obj in objects_of_kind:
            if kind in (GATEWAYS.kind, "ListenerSet"):
                yield from _gateway_reasons(snapshot, kind, obj)
                yield from _listener_reasons(kind, obj)
            elif kind.endswith("Route"):
                yield from _route_reasons(snapshot, kind, obj)


def _gateway_reasons(snapshot: GatewaySnapshot, kind: str, gateway: Object) -> Iterator[Reason]:
    """Yield the problem of a Gateway, or of a ListenerSet, which has a parent and no class."""
    if failures := _failures(gateway.get("status")):
        yield _rejected(kind, gateway, f"has {failures}")
        return
    if _is_claimed(gateway):
        return
    if kind == GATEWAYS.kind and (no_class := why_no_class(snapshot, gateway)):
        yield no_class
    elif reference := dig(gateway, "spec", "parentRef"):
        yield _unclaimed_for_parent(snapshot, kind, gateway, _parent_name(reference, gateway))
    else:
        class_state = _describe_class(snapshot, gateway)
        yield _unclaimed(kind, gateway, f"is not claimed by any controller: {class_state}")


def _describe_class(snapshot: GatewaySnapshot, gateway: Object) -> str:
    """Return the clause that explains an unclaimed Gateway by the status of its class."""
    name = str(dig(gateway, "spec", "gatewayClassName"))
    gateway_class = snapshot.get(CLASSES, "", name)
    if failures := _failures(dig(gateway_class, "status")):
        return f"its GatewayClass {name} has {failures}"
    controller = dig(gateway_class, "spec", "controllerName")
    return f"{controller} of its GatewayClass {name} has set no status"


def _listener_reasons(kind: str, gateway: Object) -> Iterator[Reason]:
    """Yield a reason for each listener that has a false condition or no status."""
    statuses = {
        str(dig(status, "name")): status for status in items(gateway, "status", "listeners")
    }
    # A controller that rejects a whole Gateway reports on no listener.
    if not statuses:
        return
    for listener in items(gateway, "spec", "listeners"):
        name = str(dig(listener, "name"))
        if name not in statuses:
            yield _unclaimed(
                kind, gateway, f"has the listener {name}, which no controller has claimed"
            )
        elif failures := _failures(statuses[name]):
            yield _rejected(kind, gateway, f"has the listener {name} with {failures}")


def _route_reasons(snapshot: GatewaySnapshot, kind: str, route: Object) -> list[Reason]:
    """Return what is wrong with a route; a known cause replaces the controller's report."""
    references = items(route, "spec", "parentRefs")
    if not references:
        return [_unclaimed(kind, route, "is not claimed by any controller: it has no parentRefs")]
    reasons: list[Reason] = []
    for parent in dict.fromkeys(_parent_name(reference, route) for reference in references):
        reasons += _reasons_for_parent(snapshot, kind, route, parent)
    if reasons and kind == ROUTES.kind:
        return [*route_faults(snapshot, route)] or reasons
    return reasons


def _reasons_for_parent(
    snapshot: GatewaySnapshot, kind: str, route: Object, parent: _ParentName
) -> Iterator[Reason]:
    """Yield what a route's status reports for one parent, or that it has no entry for it."""
    has_status = False
    for status in items(route, "status", "parents"):
        if _parent_name(dig(status, "parentRef"), route) != parent:
            continue
        has_status = True
        if failures := _failures(status):
            yield _rejected(kind, route, f"has, for its parent {parent}, {failures}")
    if has_status:
        return
    if kind != ROUTES.kind and _is_built_in_gateway(snapshot, parent):
        predicate = f"has the parent {parent}, which serves only HTTPRoutes"
        remedy = "Use an HTTPRoute, or the class of another controller"
        yield about(UNCLAIMED, kind, route, predicate, remedy)
    else:
        yield _unclaimed_for_parent(snapshot, kind, route, parent)


def _is_built_in_gateway(snapshot: GatewaySnapshot, parent: _ParentName) -> bool:
    if parent.kind != GATEWAYS.kind:
        return False
    gateway = snapshot.get(GATEWAYS, parent.namespace, parent.name)
    return gateway is not None and snapshot.is_built_in(gateway)


def _parent_name(reference: object, child: Object) -> _ParentName:
    return _ParentName(
        kind=str(dig(reference, "kind") or GATEWAYS.kind),
        namespace=str(dig(reference, "namespace") or namespace_of(child)),
        name=str(dig(reference, "name") or ""),
        section=str(dig(reference, "sectionName") or ""),
    )


def _rejected(kind: str, obj: Object, predicate: str) -> Reason:
    return about(CONDITION, kind, obj, predicate, "Correct what the controller reports")


def _unclaimed(kind: str, obj: Object, predicate: str) -> Reason:
    return about(
        UNCLAIMED, kind, obj, predicate, "Run a Gateway API controller, or correct the reference"
    )


def _unclaimed_for_parent(
    snapshot: GatewaySnapshot, kind: str, obj: Object, parent: _ParentName
) -> Reason:
    predicate = f"is not claimed by any controller for its parent {parent}"
    if (
        parent.kind == GATEWAYS.kind
        and snapshot.get(GATEWAYS, parent.namespace, parent.name) is None
    ):
        predicate += ", which does not exist"
    return _unclaimed(kind, obj, predicate)


def _is_claimed(gateway: Object) -> bool:
    """Return whether a controller has replaced the default status, whose conditions are Unknown."""
    conditions = items(gateway, "status", "conditions")
    return any(dig(condition, "status") in ("True", "False") for condition in conditions)


def _failures(status: object) -> str:
    """Describe the false conditions of a status, as in "Accepted=False (Invalid: text)", or ""."""
    descriptions = []
    for condition in items(status, "conditions"):
        if dig(condition, "type") not in _CONDITIONS or condition.get("status") != "False":
            continue
        details = [str(condition[key]) for key in ("reason", "message") if condition.get(key)]
        descriptions.append(f"{condition['type']}=False ({quoted(': '.join(details))})")
    return " and ".join(descriptions)
