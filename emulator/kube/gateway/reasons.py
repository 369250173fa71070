"""Explains why a Gateway, a route or a backend serves no requests, and how to repair it.

Each cause is a sentence without its period.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.phrases import listed
from podwire.emulator.base.text.typos import similar
from podwire.emulator.host.control.reasons import Reason
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.kube.client.addon_kinds import GATEWAY_GROUP
from podwire.emulator.kube.client.resource import SERVICES
from podwire.emulator.kube.counterfactuals import assign, kubectl, named, subject_of
from podwire.emulator.kube.gateway.attachment import parent_key
from podwire.emulator.kube.gateway.kinds import CLASSES, GATEWAYS, GRANTS, ROUTES
from podwire.emulator.kube.gateway.tables import table_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.counterfactuals import Path
    from podwire.emulator.kube.gateway.attachment import Listener, Parent, Table
    from podwire.emulator.kube.gateway.references import GatewaySnapshot

# The kinds of findings.
CONDITION: Final = "gateway-condition"
UNCLAIMED: Final = "gateway-unclaimed"
NO_RULE: Final = "gateway-no-rule"
MAX_LISTED: Final = 3


def about(finding: str, kind: str, obj: Object, predicate: str, remedy: str) -> Reason:
    """Return a reason about an object of Gateway API, whose command describes the object."""
    qualified = f"{kind}.{GATEWAY_GROUP}"
    commands = [kubectl("describe", qualified.lower(), obj)]
    cause, subject = f"{named(kind, obj)} {predicate}", subject_of(qualified, obj)
    return Reason(finding, cause, f"{remedy}; see", commands, subject=subject)


def _setting(reason: Reason, remedy: str, kind: str, obj: Object, path: Path, to: object) -> Reason:
    """Replace a remedy with the command that sets a field, if the value ``to`` is known."""
    command = assign(f"{kind.lower()}.{GATEWAY_GROUP}", obj, ("spec", *path), to)
    return reason._replace(remedy=remedy, commands=[command]) if to else reason


def _meant(name: str, names: Iterable[str]) -> str:
    """Return the name that is similar to a wrong one, or the only one, or ""."""
    known = [*names]
    return similar(name, known) or ("" if known[1:] else "".join(known))


def why_no_class(snapshot: GatewaySnapshot, gateway: Object) -> Reason | None:
    """Explain that a Gateway's class does not exist."""
    if snapshot.class_of(gateway) is not None:
        return None
    wanted = str(dig(gateway, "spec", "gatewayClassName"))
    known = [name_of(each) for each in snapshot.all(CLASSES)]
    text = f"is not claimed by any controller: its GatewayClass {wanted} does not exist"
    text += f"; the cluster has {listed(known, MAX_LISTED) or 'no GatewayClass'}"
    found = about(UNCLAIMED, "Gateway", gateway, text, "Name the class of a controller")
    choice = _meant(wanted, known)
    remedy = f"Set gatewayClassName to {choice}"
    return _setting(found, remedy, "Gateway", gateway, ("gatewayClassName",), choice)


def why_closed(
    snapshot: GatewaySnapshot, table: Table, listeners: Iterable[Listener]
) -> Reason | None:
    """Explain that a Gateway, or each of these listeners, accepts no requests."""
    gateway, own = table.gateway, [*listeners]
    if found := why_no_class(snapshot, gateway):
        return found
    if table.problem:
        text = f"is not accepted: {table.problem.message}"
        return about(CONDITION, "Gateway", gateway, text, "Correct the Gateway")
    if own and (problem := own[0].problem) and all(each.problem for each in own):
        text = f"cannot use its listener {own[0].name}: {problem.message}"
        return about(CONDITION, "Gateway", gateway, text, "Correct the listener")
    return None


def why_no_parent(snapshot: GatewaySnapshot, route: Object, reference: Object) -> Reason | None:
    """Explain that the Gateway of one of a route's ``parentRefs`` does not exist."""
    if (key := parent_key(reference, route)) is None or snapshot.get(GATEWAYS, *key):
        return None
    (namespace, name), gateways = key, [*snapshot.all(GATEWAYS)]
    text = f"names the parent Gateway {namespace}/{name}, which does not exist"
    meant = [each for each in gateways if name_of(each) == name]
    if not meant:
        near = _meant(name, (name_of(e) for e in gateways if namespace_of(e) == namespace))
        meant = [e for e in gateways if (namespace_of(e), name_of(e)) == (namespace, near)]
    text += f"; there is {listed(named('Gateway', e) for e in meant)}" if meant else ""
    found = about(UNCLAIMED, "HTTPRoute", route, text, "Create the Gateway, or correct parentRefs")
    if len(meant) != 1:
        return found
    field = "namespace" if name_of(meant[0]) == name else "name"
    path = "parentRefs", route["spec"]["parentRefs"].index(reference), field
    value = meant[0]["metadata"][field]
    return _setting(found, "Correct the parent", "HTTPRoute", route, path, value)


def why_rejected(table: Table, parent: Parent) -> Reason | None:
    """Explain why a Gateway does not accept a route."""
    if parent.problem is None:
        return None
    route, (reason, message) = parent.route, parent.problem
    text = f"is not accepted by {named('Gateway', table.gateway)} ({reason}): {message}"
    remedy = "Correct the route"
    if reason == "NoMatchingListenerHostname":
        text += f"; the route has {listed(items(route, 'spec', 'hostnames'), MAX_LISTED)}"
        remedy = "Give the route a host name that the listener serves, or add a listener"
    elif reason == "NoMatchingParent":
        has = listed((f"{each.name} (port {each.port})" for each in table.listeners), MAX_LISTED)
        text, remedy = f"{text}, only {has}", "Correct the parent's sectionName or port"
    found = about(CONDITION, "HTTPRoute", route, text, remedy)
    return _admitting(found, table, parent) if reason == "NotAllowedByListeners" else found


def _admitting(found: Reason, table: Table, parent: Parent) -> Reason:
    """Add the remedy that admits only a route's namespace to the first listener that it names."""
    gateway, namespace, wanted = table.gateway, namespace_of(parent.route), parent.reference
    remedy = f"Admit the namespace {namespace} in the listener's allowedRoutes"
    for index, each in enumerate(table.listeners):
        is_named = wanted.get("sectionName", each.name) == each.name
        if not (is_named and wanted.get("port", each.port) == each.port):
            continue
        allowed = each.spec.get("allowedRoutes") or {}
        selector = dig(allowed, "namespaces", "selector") or {}
        if each.admits_http_routes and dig(allowed, "namespaces", "from") != "Selector":
            names = [namespace_of(gateway), namespace]
            term = {"key": "kubernetes.io/metadata.name", "operator": "In", "values": names}
            value = {"namespaces": {"from": "Selector", "selector": {"matchExpressions": [term]}}}
            path = "listeners", index, "allowedRoutes"
            return _setting(found, remedy, "Gateway", gateway, path, allowed | value)
        labels = selector.get("matchLabels") or {}
        is_settable = labels and "kubernetes.io/metadata.name" not in labels
        if each.admits_http_routes and is_settable and not selector.get("matchExpressions"):
            pairs = (f"{key}={value}" for key, value in labels.items())
            command = ["kubectl", "label", "namespace", namespace, *pairs, "--overwrite"]
            remedy = f"Give the namespace the labels that the listener {each.name} selects"
            return found._replace(remedy=remedy, commands=[command])
    return found._replace(commands=about("", "Gateway", gateway, "", "").commands, remedy=remedy)


def why_invalid(
    snapshot: GatewaySnapshot, table: Table, route: Object, at: tuple[int, int]
) -> Reason | None:
    """Explain why a backend is invalid; ``at`` has the indexes of the rule and of the backend."""
    backend = next(each for each in table.parents if each.route is route).backends[at[0]][at[1]]
    if backend.problem is None:
        return None
    (reason, message), (namespace, name, *_) = backend.problem, backend
    service = snapshot.get(SERVICES, namespace, name)
    is_alias = reason == "BackendNotFound" and dig(service, "spec", "type") == "ExternalName"
    # Other controllers may support these.
    if (is_alias or reason == "InvalidKind") and not snapshot.is_built_in(table.gateway):
        return None
    text = f"has an invalid backend in rules[{at[0]}] ({reason}): {message}"
    field, value = "port" if service else "name", None
    if reason == "BackendNotFound" and service is None:
        value, others = _similar_service(snapshot, namespace, name)
        text += f"; there is {others}" if others else ""
    elif reason == "BackendNotFound" and not is_alias:
        ports = items(service, "spec", "ports")
        meant = [e["port"] for e in ports if e.get("targetPort") == backend.port or not ports[1:]]
        text += f", only {listed((each['port'] for each in ports), MAX_LISTED)}" if ports else ""
        value = meant[0] if len(meant) == 1 and meant[0] != backend.port else None
    found = about(CONDITION, "HTTPRoute", route, text, "Create the Service, or correct the backend")
    if reason == "RefNotPermitted":
        remedy = f"If the namespace {namespace} agrees, create the grant"
        return found._replace(remedy=remedy, commands=[_grant(route, namespace, name)])
    path = "rules", at[0], "backendRefs", at[1], field
    return _setting(found, "Correct the backend", "HTTPRoute", route, path, value)


def _similar_service(snapshot: GatewaySnapshot, namespace: str, name: str) -> tuple[str, str]:
    """Return the correction of a misspelled name, or "", and the Services it may mean."""
    if others := [
        named("Service", each) for each in snapshot.all(SERVICES) if name_of(each) == name
    ]:
        return "", listed(others, MAX_LISTED)
    near = similar(
        name, (name_of(e) for e in snapshot.all(SERVICES) if namespace_of(e) == namespace)
    )
    return near, near and f"a Service {near}"


def _grant(route: Object, namespace: str, service: str) -> list[str]:
    """Return the command that lets the routes of a route's namespace refer to one Service."""
    source = {"group": GATEWAY_GROUP, "kind": ROUTES.kind, "namespace": namespace_of(route)}
    grant = {
        "apiVersion": GRANTS.api_version,
        "kind": GRANTS.kind,
        "metadata": {"name": f"{service}-from-{namespace_of(route)}", "namespace": namespace},
        "spec": {"from": [source], "to": [{"group": "", "kind": "Service", "name": service}]},
    }
    text = json.dumps(grant, separators=(",", ":"))
    return ["sh", "-c", 'echo "$0" | kubectl create -f -', text]


def parents_of(
    snapshot: GatewaySnapshot, route: Object
) -> Iterator[tuple[Table | None, Reason | None]]:
    """Yield each Gateway that a route names, if it exists, and why it does not serve the route."""
    for reference in items(route, "spec", "parentRefs"):
        if (key := parent_key(reference, route)) is None:
            continue
        if (gateway := snapshot.get(GATEWAYS, *key)) is None:
            yield None, why_no_parent(snapshot, route, reference)
            continue
        table = table_of(snapshot, gateway)
        parent = next(e for e in table.parents if e.route is route and e.reference is reference)
        attached = (each for each in table.listeners if each.name in parent.hostnames)
        yield table, why_closed(snapshot, table, attached) or why_rejected(table, parent)


def route_faults(snapshot: GatewaySnapshot, route: Object) -> Iterator[Reason]:
    """Yield the faults of a route's parents and backends."""
    for table, reason in parents_of(snapshot, route):
        yield from filter(None, [reason])
        for number, rule in enumerate(items(route, "spec", "rules")):
            places = ((number, at) for at in range(len(items(rule, "backendRefs"))))
            yield from filter(
                None, (table and why_invalid(snapshot, table, route, e) for e in places)
            )
