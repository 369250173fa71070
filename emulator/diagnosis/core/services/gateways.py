"""Finds Gateways, listeners and routes that are not served, from the status of any controller."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind
from podwire.emulator.diagnosis.core.objects import kubectl, label, punctuated, quoted, subject
from podwire.emulator.kube.apimachinery.objects import dig, items, namespace_of
from podwire.emulator.kube.client.addon_kinds import GATEWAY_GROUP

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.diagnosis.core.evidence import Evidence, Object

_CONDITIONS: Final = ("Accepted", "Programmed", "ResolvedRefs")
_GATEWAY: Final = f"Gateway.{GATEWAY_GROUP}"
# The kinds of findings, and their remedies.
_REJECTED: Final = (FindingKind.GATEWAY_CONDITION, "Correct what the controller reports")
_UNCLAIMED: Final = (
    FindingKind.GATEWAY_UNCLAIMED,
    "Run a Gateway API controller, or correct the reference",
)

_Problem = tuple[tuple[FindingKind, str], str]


def check_gateways(evidence: Evidence) -> Iterator[Finding]:
    """Yield each Gateway, listener and route that has a false condition or no controller."""
    for qualified, objects in evidence.objects.items():
        has_listeners = qualified in (_GATEWAY, f"ListenerSet.{GATEWAY_GROUP}")
        if not has_listeners and not qualified.endswith(f"Route.{GATEWAY_GROUP}"):
            continue
        problems = _of_gateway if has_listeners else _of_route
        for obj in objects:
            for (kind, advice), predicate in problems(obj, evidence):
                cause = f"{qualified.partition('.')[0]} {label(obj)} {predicate}"
                remedy = f"{advice}: {kubectl('describe', obj, qualified.lower())}"
                about = subject(qualified, obj)
                yield punctuated(Finding(kind, Depth.SERVICE, cause, remedy, about))


def _of_gateway(gateway: Object, evidence: Evidence) -> Iterator[_Problem]:
    """Yield the problems of a Gateway, or of a ListenerSet, which has a parent and no class."""
    if failures := _failures(gateway.get("status")):
        yield _REJECTED, f"has {failures}"
    elif not _is_claimed(gateway) and (parent := dig(gateway, "spec", "parentRef")):
        yield _unclaimed_for(_parent(parent, gateway), evidence)
    elif not _is_claimed(gateway):
        yield _UNCLAIMED, f"is not claimed by any controller: {_class_problem(gateway, evidence)}"
    statuses = {str(dig(each, "name")): each for each in items(gateway, "status", "listeners")}
    # A controller that rejects a whole Gateway reports on no listener.
    if not statuses:
        return
    for listener in items(gateway, "spec", "listeners"):
        if (name := str(dig(listener, "name"))) not in statuses:
            yield _UNCLAIMED, f"has the listener {name}, which no controller has claimed"
        elif failures := _failures(statuses[name]):
            yield _REJECTED, f"has the listener {name} with {failures}"


def _class_problem(gateway: Object, evidence: Evidence) -> str:
    name = str(dig(gateway, "spec", "gatewayClassName"))
    if (found := evidence.get(f"GatewayClass.{GATEWAY_GROUP}", name)) is None:
        return f"its GatewayClass {name} does not exist"
    if failures := _failures(found.get("status")):
        return f"its GatewayClass {name} has {failures}"
    return f"{dig(found, 'spec', 'controllerName')} of its GatewayClass {name} has set no status"


def _of_route(route: Object, evidence: Evidence) -> Iterator[_Problem]:
    parents = [_parent(each, route) for each in items(route, "spec", "parentRefs")]
    if not parents:
        yield _UNCLAIMED, "is not claimed by any controller: it has no parentRefs"
    statuses = items(route, "status", "parents")
    for parent in dict.fromkeys(parents):
        own = [each for each in statuses if _parent(dig(each, "parentRef"), route) == parent]
        if not own:
            yield _unclaimed_for(parent, evidence)
        for failures in filter(None, map(_failures, own)):
            yield _REJECTED, f"has, for its parent {_describe(*parent)}, {failures}"


def _unclaimed_for(parent: tuple[str, ...], evidence: Evidence) -> _Problem:
    kind, namespace, name, _ = parent
    is_missing = kind == "Gateway" and evidence.get(_GATEWAY, name, namespace) is None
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
