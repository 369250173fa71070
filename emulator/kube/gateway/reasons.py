"""Explains why a Gateway does not serve a route, and how to repair that.

Each function ``why_…`` returns a ``Reason``, or None if the fault that it looks for is absent.  If
the user's intention is evident, as with a misspelled name, the reason has the kubectl command that
corrects the object.  Otherwise its command describes the object.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.phrases import listed
from podwire.emulator.base.text.typos import similar
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.kube.counterfactuals import named
from podwire.emulator.kube.gateway.attachment import parent_key
from podwire.emulator.kube.gateway.backend_reasons import invalid_backends
from podwire.emulator.kube.gateway.findings import (
    CONDITION,
    MAX_LISTED,
    UNCLAIMED,
    about,
    describe_command,
    patch_command,
    with_remedy,
)
from podwire.emulator.kube.gateway.kinds import CLASSES, GATEWAYS
from podwire.emulator.kube.gateway.tables import table_of

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.host.control.reasons import Reason
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.gateway.attachment import Listener, Parent, Table
    from podwire.emulator.kube.gateway.references import GatewaySnapshot

# The label with a namespace's name, which the API server sets and users cannot change.
_NAMESPACE_NAME_LABEL: Final = "kubernetes.io/metadata.name"


def route_faults(snapshot: GatewaySnapshot, route: Object) -> Iterator[Reason]:
    """Yield the faults of a route's parents and backends."""
    for table, reason in parents_of(snapshot, route):
        if reason is not None:
            yield reason
        if table is not None:
            yield from invalid_backends(snapshot, table, route)


def parents_of(
    snapshot: GatewaySnapshot, route: Object
) -> Iterator[tuple[Table | None, Reason | None]]:
    """Yield a pair for each of a route's references to a Gateway.

    The pair has the Gateway's table, or None if it does not exist, and the reason why the Gateway
    does not serve the route, or None if it does.
    """
    for reference in items(route, "spec", "parentRefs"):
        key = parent_key(reference, route)
        if key is None:
            continue
        gateway = snapshot.get(GATEWAYS, *key)
        if gateway is None:
            yield None, why_no_parent(snapshot, route, reference)
            continue
        table = table_of(snapshot, gateway)
        for parent in table.parents_of(route):
            if parent.reference is reference:
                yield table, _why_not_served(snapshot, table, parent)
                break


def _why_not_served(snapshot: GatewaySnapshot, table: Table, parent: Parent) -> Reason | None:
    attached = [listener for listener in table.listeners if listener.name in parent.hostnames]
    return why_closed(snapshot, table, attached) or why_rejected(table, parent)


def why_no_class(snapshot: GatewaySnapshot, gateway: Object) -> Reason | None:
    """Explain that a Gateway's class does not exist."""
    if snapshot.class_of(gateway) is not None:
        return None
    missing = str(dig(gateway, "spec", "gatewayClassName"))
    existing = [name_of(gateway_class) for gateway_class in snapshot.all(CLASSES)]
    predicate = (
        f"is not claimed by any controller: its GatewayClass {missing} does not exist; "
        f"the cluster has {listed(existing, MAX_LISTED) or 'no GatewayClass'}"
    )
    reason = about(UNCLAIMED, "Gateway", gateway, predicate, "Name the class of a controller")
    intended = _intended_name(missing, existing)
    if not intended:
        return reason
    command = patch_command("Gateway", gateway, ("gatewayClassName",), intended)
    return with_remedy(reason, f"Set gatewayClassName to {intended}", command)


def why_closed(
    snapshot: GatewaySnapshot, table: Table, listeners: Sequence[Listener]
) -> Reason | None:
    """Explain that a whole Gateway, or every one of these listeners, accepts no requests."""
    gateway = table.gateway
    if reason := why_no_class(snapshot, gateway):
        return reason
    if table.problem:
        predicate = f"is not accepted: {table.problem.message}"
        return about(CONDITION, "Gateway", gateway, predicate, "Correct the Gateway")
    problems = [listener.problem for listener in listeners if listener.problem]
    if not problems or len(problems) < len(listeners):
        return None
    predicate = f"cannot use its listener {listeners[0].name}: {problems[0].message}"
    return about(CONDITION, "Gateway", gateway, predicate, "Correct the listener")


def why_no_parent(snapshot: GatewaySnapshot, route: Object, reference: Object) -> Reason | None:
    """Explain that the Gateway of one of a route's ``parentRefs`` does not exist."""
    key = parent_key(reference, route)
    if key is None or snapshot.get(GATEWAYS, *key):
        return None
    namespace, name = key
    predicate = f"names the parent Gateway {namespace}/{name}, which does not exist"
    candidates = _intended_gateways(snapshot, namespace, name)
    if candidates:
        predicate += f"; there is {listed(named('Gateway', gateway) for gateway in candidates)}"
    reason = about(
        UNCLAIMED, "HTTPRoute", route, predicate, "Create the Gateway, or correct parentRefs"
    )
    if len(candidates) != 1:
        return reason

    (intended,) = candidates
    wrong_field = "namespace" if name_of(intended) == name else "name"
    path = "parentRefs", route["spec"]["parentRefs"].index(reference), wrong_field
    command = patch_command("HTTPRoute", route, path, intended["metadata"][wrong_field])
    return with_remedy(reason, "Correct the parent", command)


def _intended_gateways(snapshot: GatewaySnapshot, namespace: str, name: str) -> list[Object]:
    """Return the Gateways that a reference to a missing one may mean.

    These are the Gateways of that name in other namespaces, or else a likely one in the namespace.
    """
    namesakes = []
    in_namespace = {}
    for gateway in snapshot.all(GATEWAYS):
        if name_of(gateway) == name:
            namesakes.append(gateway)
        elif namespace_of(gateway) == namespace:
            in_namespace[name_of(gateway)] = gateway
    if namesakes:
        return namesakes
    if intended := _intended_name(name, [*in_namespace]):
        return [in_namespace[intended]]
    return []


def _intended_name(wrong: str, existing: Sequence[str]) -> str:
    """Return the only existing name, or one that is similar to a wrong name, or ""."""
    if len(existing) == 1:
        return existing[0]
    return similar(wrong, existing)


def why_rejected(table: Table, parent: Parent) -> Reason | None:
    """Explain why a Gateway does not accept a route."""
    route, problem = parent.route, parent.problem
    if problem is None:
        return None
    gateway_name = named("Gateway", table.gateway)
    predicate = f"is not accepted by {gateway_name} ({problem.reason}): {problem.message}"
    remedy = "Correct the route"
    if problem.reason == "NoMatchingListenerHostname":
        predicate += f"; the route has {listed(items(route, 'spec', 'hostnames'), MAX_LISTED)}"
        remedy = "Give the route a host name that the listener serves, or add a listener"
    elif problem.reason == "NoMatchingParent":
        listeners = [f"{listener.name} (port {listener.port})" for listener in table.listeners]
        predicate += f", only {listed(listeners, MAX_LISTED)}"
        remedy = "Correct the parent's sectionName or port"
    reason = about(CONDITION, "HTTPRoute", route, predicate, remedy)
    if problem.reason == "NotAllowedByListeners":
        return _with_admission(reason, table, parent)
    return reason


def _with_admission(reason: Reason, table: Table, parent: Parent) -> Reason:
    """Add the remedy that lets the first suitable listener admit a route's namespace.

    The remedy opens the listener to no other namespace.
    """
    gateway, namespace = table.gateway, namespace_of(parent.route)
    opened = f"{named('Gateway', gateway)} to all routes of the namespace {namespace}"
    reason = reason._replace(opens=opened)
    remedy = "Admit the namespace in the listener's allowedRoutes"
    for index, listener in enumerate(table.listeners):
        if not (listener.is_named_by(parent.reference) and listener.admits_http_routes):
            continue
        allowed = listener.spec.get("allowedRoutes") or {}
        if dig(allowed, "namespaces", "from") != "Selector":
            widened = allowed | {"namespaces": _selecting(namespace_of(gateway), namespace)}
            path = "listeners", index, "allowedRoutes"
            return with_remedy(reason, remedy, patch_command("Gateway", gateway, path, widened))
        if labels := _labels_that_satisfy(dig(allowed, "namespaces", "selector") or {}):
            remedy = f"Give the namespace the labels that the listener {listener.name} selects"
            command = ["kubectl", "label", "namespace", namespace, *labels, "--overwrite"]
            cause = (
                f"{reason.cause.removesuffix('.')}; the listener {listener.name} admits only "
                f"namespaces labeled {','.join(labels)}."
            )
            return with_remedy(reason._replace(cause=cause), remedy, command)
    return with_remedy(reason, remedy, describe_command("Gateway", gateway))


def _selecting(*namespaces: str) -> Object:
    """Return the value of ``allowedRoutes.namespaces`` that admits exactly these namespaces."""
    term = {"key": _NAMESPACE_NAME_LABEL, "operator": "In", "values": [*namespaces]}
    return {"from": "Selector", "selector": {"matchExpressions": [term]}}


def _labels_that_satisfy(selector: Object) -> list[str]:
    """Return the "key=value" labels with which any namespace meets a selector, if there are any."""
    labels = selector.get("matchLabels") or {}
    if _NAMESPACE_NAME_LABEL in labels or selector.get("matchExpressions"):
        return []
    return [f"{key}={value}" for key, value in labels.items()]
