"""Explains why a backend of a route is invalid, and proposes the name, port or grant it needs."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.base.text.phrases import listed
from podwire.emulator.base.text.typos import similar
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.kube.client.addon_kinds import GATEWAY_GROUP
from podwire.emulator.kube.client.resource import SERVICES
from podwire.emulator.kube.counterfactuals import named
from podwire.emulator.kube.gateway.findings import (
    CONDITION,
    MAX_LISTED,
    about,
    patch_command,
    with_remedy,
)
from podwire.emulator.kube.gateway.kinds import GRANTS, ROUTES

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.host.control.reasons import Reason
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.gateway.attachment import Table
    from podwire.emulator.kube.gateway.mirrors import Mirror
    from podwire.emulator.kube.gateway.references import Backend, GatewaySnapshot


class _Reference(NamedTuple):
    """A route's reference to a backend, at ``path`` below its spec."""

    backend: Backend
    path: tuple[str | int, ...]
    # What the route has if the backend is invalid, such as "an invalid backend in rules[0]".
    fault: str


class _Hint(NamedTuple):
    """What is known about the backend that the author of a route meant."""

    # The end of the cause, such as "; there is a Service web".
    remark: str = ""
    # If the correction is evident: the field of the reference to change, and its new value.
    field: str = ""
    value: str | int = ""


def invalid_backends(snapshot: GatewaySnapshot, table: Table, route: Object) -> Iterator[Reason]:
    """Yield a reason for each invalid backend or mirror of a route of the table's Gateway."""
    for rule_index, rule in enumerate(items(route, "spec", "rules")):
        for backend_index in range(len(items(rule, "backendRefs"))):
            if reason := why_invalid(snapshot, table, route, rule_index, backend_index):
                yield reason
        for mirror in table.parents_of(route)[0].mirrors[rule_index]:
            if reason := why_invalid_mirror(snapshot, table, route, rule_index, mirror):
                yield reason


def why_invalid(
    snapshot: GatewaySnapshot, table: Table, route: Object, rule_index: int, backend_index: int
) -> Reason | None:
    """Explain why one backend of a route's rule is invalid; return None if it may be valid."""
    # A route has the same backends in all its references to one Gateway.
    backend = table.parents_of(route)[0].backends[rule_index][backend_index]
    path = "rules", rule_index, "backendRefs", backend_index
    reference = _Reference(backend, path, f"an invalid backend in rules[{rule_index}]")
    return _explain(snapshot, table, route, reference)


def why_invalid_mirror(
    snapshot: GatewaySnapshot, table: Table, route: Object, rule_index: int, mirror: Mirror
) -> Reason | None:
    """Explain why the backend of a mirror is invalid; return None if it may be valid."""
    path = "rules", rule_index, *mirror.place.path, "requestMirror", "backendRef"
    fault = f"a mirror that gets no copies in rules[{rule_index}].{mirror.place}"
    return _explain(snapshot, table, route, _Reference(mirror.backend, path, fault))


def _explain(
    snapshot: GatewaySnapshot, table: Table, route: Object, reference: _Reference
) -> Reason | None:
    backend = reference.backend
    problem = backend.problem
    if problem is None:
        return None
    service = snapshot.get(SERVICES, backend.namespace, backend.name)
    is_not_found = problem.reason == "BackendNotFound"
    is_external_name = is_not_found and dig(service, "spec", "type") == "ExternalName"
    may_work_elsewhere = is_external_name or problem.reason == "InvalidKind"
    if may_work_elsewhere and not snapshot.is_built_in(table.gateway):
        return None

    hint = _Hint()
    if is_not_found and service is None:
        hint = _name_hint(snapshot, backend)
    elif is_not_found and not is_external_name:
        hint = _port_hint(items(service, "spec", "ports"), backend.port)
    predicate = f"has {reference.fault} ({problem.reason}): {problem.message}{hint.remark}"
    reason = about(
        CONDITION, "HTTPRoute", route, predicate, "Create the Service, or correct the backend"
    )

    if problem.reason == "RefNotPermitted":
        opened = f"Service {backend.namespace}/{backend.name} to another namespace's routes"
        reason = reason._replace(opens=opened)
        return with_remedy(reason, "Create the grant", _grant_command(route, backend))
    if hint.field:
        command = patch_command("HTTPRoute", route, (*reference.path, hint.field), hint.value)
        return with_remedy(reason, "Correct the backend", command)
    return reason


def _name_hint(snapshot: GatewaySnapshot, backend: Backend) -> _Hint:
    """Look for a missing Service in other namespaces, and then under a similar name."""
    namesakes = []
    names_in_namespace = []
    for service in snapshot.all(SERVICES):
        if name_of(service) == backend.name:
            namesakes.append(named("Service", service))
        elif namespace_of(service) == backend.namespace:
            names_in_namespace.append(name_of(service))
    if namesakes:
        # Changing the namespace would not be enough, because the reference would need a grant.
        return _Hint(remark=f"; there is {listed(namesakes, MAX_LISTED)}")
    if intended := similar(backend.name, names_in_namespace):
        return _Hint(remark=f"; there is a Service {intended}", field="name", value=intended)
    return _Hint()


def _port_hint(ports: Sequence[Object], wrong_port: int) -> _Hint:
    """List a Service's ports, and propose the only one, or the one with that ``targetPort``."""
    if not ports:
        return _Hint()
    numbers = [port["port"] for port in ports]
    remark = f", only {listed(numbers, MAX_LISTED)}"
    candidates = numbers
    if len(ports) > 1:
        candidates = [port["port"] for port in ports if port.get("targetPort") == wrong_port]
    # The number can be the right one, with a protocol other than TCP.
    if len(candidates) != 1 or candidates[0] == wrong_port:
        return _Hint(remark)
    return _Hint(remark, field="port", value=candidates[0])


def _grant_command(route: Object, backend: Backend) -> list[str]:
    """Return the command that lets the routes of a route's namespace refer to one Service."""
    route_namespace = namespace_of(route)
    source = {"group": GATEWAY_GROUP, "kind": ROUTES.kind, "namespace": route_namespace}
    target = {"group": "", "kind": "Service", "name": backend.name}
    name = f"{backend.name}-from-{route_namespace}"
    grant = {
        "apiVersion": GRANTS.api_version,
        "kind": GRANTS.kind,
        "metadata": {"name": name, "namespace": backend.namespace},
        "spec": {"from": [source], "to": [target]},
    }
    manifest = json.dumps(grant, separators=(",", ":"))
    return ["sh", "-c", 'echo "$0" | kubectl create -f -', manifest]
