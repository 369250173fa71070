"""Finds Gateways, listeners and routes that are not served, from the status of any controller."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.phrases import quoted
from podwire.emulator.kube.apimachinery.objects import dig, items, namespace_of
from podwire.emulator.kube.client.addon_kinds import GATEWAY_GROUP
from podwire.emulator.kube.gateway import reasons
from podwire.emulator.kube.gateway.kinds import CLASSES, GATEWAYS, ROUTES

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.emulator.host.control.reasons import Reason
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.gateway.references import GatewaySnapshot

_CONDITIONS: Final = ("Accepted", "Programmed", "ResolvedRefs")
# The kinds of findings, and their remedies.
_REJECTED: Final = (reasons.CONDITION, "Correct what the controller reports")
_UNCLAIMED: Final = (reasons.UNCLAIMED, "Run a Gateway API controller, or correct the reference")
_OTHER_KIND: Final = (reasons.UNCLAIMED, "Use an HTTPRoute, or the class of another controller")

_Problem = tuple[tuple[str, str], str]


def reported(
    objects: Mapping[str, Sequence[Object]], snapshot: GatewaySnapshot
) -> Iterator[Reason]:
    """Yield each Gateway, listener and route that has a false condition or no controller.

    ``objects`` are by kind and group.  A known cause replaces the controller's report.
    """
    for qualified, found in objects.items():
        kind, _, group = qualified.partition(".")
        has_listeners = kind in (GATEWAYS.kind, "ListenerSet")
        if group != GATEWAY_GROUP or not (has_listeners or kind.endswith("Route")):
            continue
        for obj in found:
            problems = (_of_gateway if has_listeners else _of_route)(obj, snapshot)
            own = [reasons.about(what, kind, obj, text, to) for (what, to), text in problems]
            if own and kind == ROUTES.kind:
                own = [*reasons.route_faults(snapshot, obj)] or own
            elif own and kind == GATEWAYS.kind and not _is_claimed(obj):
                own = [reasons.why_no_class(snapshot, obj) or own[0], *own[1:]]
            yield from own


def _of_gateway(gateway: Object, snapshot: GatewaySnapshot) -> Iterator[_Problem]:
    """Yield the problems of a Gateway, or of a ListenerSet, which has a parent and no class."""
    if failures := _failures(gateway.get("status")):
        yield _REJECTED, f"has {failures}"
    elif not _is_claimed(gateway) and (parent := dig(gateway, "spec", "parentRef")):
        yield _unclaimed_for(_parent(parent, gateway), snapshot)
    elif not _is_claimed(gateway):
        yield _UNCLAIMED, f"is not claimed by any controller: {_class_problem(gateway, snapshot)}"
    statuses = {str(dig(each, "name")): each for each in items(gateway, "status", "listeners")}
    # A controller that rejects a whole Gateway reports on no listener.
    if not statuses:
        return
    for listener in items(gateway, "spec", "listeners"):
        if (name := str(dig(listener, "name"))) not in statuses:
            yield _UNCLAIMED, f"has the listener {name}, which no controller has claimed"
        elif failures := _failures(statuses[name]):
            yield _REJECTED, f"has the listener {name} with {failures}"


def _class_problem(gateway: Object, snapshot: GatewaySnapshot) -> str:
    name = str(dig(gateway, "spec", "gatewayClassName"))
    found = snapshot.get(CLASSES, "", name)
    if failures := _failures(dig(found, "status")):
        return f"its GatewayClass {name} has {failures}"
    return f"{dig(found, 'spec', 'controllerName')} of its GatewayClass {name} has set no status"


def _of_route(route: Object, snapshot: GatewaySnapshot) -> Iterator[_Problem]:
    parents = [_parent(each, route) for each in items(route, "spec", "parentRefs")]
    if not parents:
        yield _UNCLAIMED, "is not claimed by any controller: it has no parentRefs"
    statuses = items(route, "status", "parents")
    for parent in dict.fromkeys(parents):
        own = [each for each in statuses if _parent(dig(each, "parentRef"), route) == parent]
        gateway = snapshot.get(GATEWAYS, *parent[1:3]) if parent[0] == GATEWAYS.kind else None
        if not own and gateway and snapshot.is_built_in(gateway) and route["kind"] != ROUTES.kind:
            yield _OTHER_KIND, f"has the parent {_describe(*parent)}, which serves only HTTPRoutes"
        elif not own:
            yield _unclaimed_for(parent, snapshot)
        for failures in filter(None, map(_failures, own)):
            yield _REJECTED, f"has, for its parent {_describe(*parent)}, {failures}"


def _unclaimed_for(parent: tuple[str, ...], snapshot: GatewaySnapshot) -> _Problem:
    kind, namespace, name, _ = parent
    is_missing = kind == "Gateway" and snapshot.get(GATEWAYS, namespace, name) is None
    why = ", which does not exist" if is_missing else ""
    return _UNCLAIMED, f"is not claimed by any controller for its parent {_describe(*parent)}{why}"


def _describe(kind: str, namespace: str, name: str, section: str) -> str:
    return f"{kind} {namespace}/{name}" + (f" (section {section})" if section else "")


def _parent(reference: object, child: Object) -> tuple[str, ...]:
    """Return the kind, namespace, name and section of an object's parent."""
    defaults = {"kind": "Gateway", "namespace": namespace_of(child), "name": "", "sectionName": ""}
    return tuple(str(dig(reference, key) or default) for key, default in defaults.items())


def _is_claimed(gateway: Object) -> bool:
    """Return False for the status that the definition sets by default: Unknown and Pending."""
    conditions = items(gateway, "status", "conditions")
    return any(dig(each, "status") in ("True", "False") for each in conditions)


def _failures(status: object) -> str:
    """Describe the false conditions of a status; "" if it has none."""
    found = []
    for each in items(status, "conditions"):
        if dig(each, "type") in _CONDITIONS and each.get("status") == "False":
            details = ": ".join(str(each[key]) for key in ("reason", "message") if each.get(key))
            found.append(f"{each['type']}=False ({quoted(details)})")
    return " and ".join(found)
