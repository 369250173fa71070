"""Attaches HTTPRoutes to the listeners of a Gateway, with upstream's reasons for each rejection."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.apimachinery.labels import SelectorError, from_label_selector
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.kube.client.addon_kinds import GATEWAY_GROUP
from podwire.emulator.kube.client.resource import NAMESPACES
from podwire.emulator.kube.gateway import kinds, support
from podwire.emulator.kube.gateway.references import (
    Backend,
    GatewayProblem,
    certificate_problem,
    resolve_backend,
    target_of,
)

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.gateway.references import GatewaySnapshot

# The host name of a listener or route that has none.
ANY_HOST: Final = "*"
ROUTE_KIND: Final = {"group": GATEWAY_GROUP, "kind": kinds.ROUTES.kind}


class Listener(NamedTuple):
    """A listener, with the causes of its false conditions."""

    name: str
    port: int
    protocol: str
    hostname: str
    spec: Object
    admits_http_routes: bool
    # Accepted is false.
    rejected: GatewayProblem | None
    # ResolvedRefs is false with either of these.
    bad_certificate: GatewayProblem | None
    bad_kinds: GatewayProblem | None

    @property
    def problem(self) -> GatewayProblem | None:
        """Why it serves no requests, or None."""
        unusable = None if self.admits_http_routes else self.bad_kinds
        return self.rejected or self.bad_certificate or unusable


class Parent(NamedTuple):
    """The outcome of one of a route's ``parentRefs``."""

    route: Object
    reference: Object
    # Accepted is false.
    problem: GatewayProblem | None
    # By the name of each listener that it attaches to: the host names that they share.
    hostnames: dict[str, tuple[str, ...]]
    # For each rule.
    backends: tuple[tuple[Backend, ...], ...]

    @property
    def unresolved(self) -> GatewayProblem | None:
        """Why ResolvedRefs is false, or None."""
        return next((each.problem for rule in self.backends for each in rule if each.problem), None)


class Table(NamedTuple):
    """A Gateway with the routes that refer to it, oldest first and then by name."""

    gateway: Object
    problem: GatewayProblem | None
    listeners: tuple[Listener, ...]
    parents: tuple[Parent, ...]


def covers(pattern: str, name: str) -> bool:
    """Return whether a host name, or a wildcard for one or more labels, includes another."""
    if pattern.startswith("*."):
        return name.endswith(pattern[1:]) and name != pattern[1:]
    return pattern in (ANY_HOST, name)


def parent_key(reference: Object, route: Object) -> tuple[str, str] | None:
    """Return the namespace and name of a parent; None if it is not a Gateway."""
    kind = reference.get("group", GATEWAY_GROUP), reference.get("kind", "Gateway")
    return target_of(reference, route) if kind == (GATEWAY_GROUP, "Gateway") else None


def attach(snapshot: GatewaySnapshot, gateway: Object) -> Table:
    """Attach the routes to a Gateway; only the built-in one rejects what ``support`` lists."""
    is_built_in = snapshot.is_built_in(gateway)
    listeners = tuple(_listener(snapshot, gateway, e) for e in items(gateway, "spec", "listeners"))
    problem = None
    if is_built_in:
        problem = support.class_problem(snapshot.class_of(gateway)) or support.gateway_problem(
            gateway
        )
    table = Table(gateway, problem, listeners, ())
    parents = (
        _parent(snapshot, table, route, reference)
        for route in sorted(snapshot.all(kinds.ROUTES), key=_seniority)
        for reference in items(route, "spec", "parentRefs")
        if parent_key(reference, route) == (namespace_of(gateway), name_of(gateway))
    )
    return table._replace(parents=tuple(parents))


def _seniority(route: Object) -> tuple[str, str]:
    created = dig(route, "metadata", "creationTimestamp") or ""
    return created, f"{namespace_of(route)}/{name_of(route)}"


def _listener(snapshot: GatewaySnapshot, gateway: Object, spec: Object) -> Listener:
    port, protocol = spec["port"], spec["protocol"]
    is_http = protocol in ("HTTP", "HTTPS")
    rejected = support.listener_problem(spec) if snapshot.is_built_in(gateway) else None
    sharing = {e["protocol"] for e in items(gateway, "spec", "listeners") if e["port"] == port}
    if is_http and sharing >= {"HTTP", "HTTPS"}:
        rejected = GatewayProblem(
            "ProtocolConflict", f"port {port} has both HTTP and HTTPS listeners"
        )
    wanted = [{"group": GATEWAY_GROUP} | each for each in items(spec, "allowedRoutes", "kinds")]
    bad_kinds = None
    if others := ", ".join(each["kind"] for each in wanted if each != ROUTE_KIND):
        bad_kinds = GatewayProblem(
            "InvalidRouteKinds", f"allowedRoutes.kinds has unsupported {others}"
        )
    return Listener(
        name=spec["name"],
        port=port,
        protocol=protocol,
        hostname=spec.get("hostname") or ANY_HOST,
        spec=spec,
        admits_http_routes=is_http and (not wanted or ROUTE_KIND in wanted),
        rejected=rejected,
        bad_certificate=certificate_problem(snapshot, gateway, spec)
        if protocol == "HTTPS"
        else None,
        bad_kinds=bad_kinds,
    )


def _parent(snapshot: GatewaySnapshot, table: Table, route: Object, reference: Object) -> Parent:
    section, port = reference.get("sectionName"), reference.get("port")
    named = [e for e in table.listeners if section in (None, e.name) and port in (None, e.port)]
    admitting = [each for each in named if _admits(snapshot, table.gateway, each, route)]
    hostnames = {each.name: found for each in admitting if (found := _shared(each, route))}
    problem = None
    if not named:
        wanted = (f" named {section}" if section else "") + (f" on port {port}" if port else "")
        problem = GatewayProblem("NoMatchingParent", f"the Gateway has no listener{wanted}")
    elif not admitting:
        text = (
            f"no listener's allowedRoutes admit HTTPRoutes of the namespace {namespace_of(route)}"
        )
        problem = GatewayProblem("NotAllowedByListeners", text)
    elif not hostnames:
        served = ", ".join(dict.fromkeys(each.hostname for each in admitting))
        text = f"none of the route's hostnames matches the listeners' {served}"
        problem = GatewayProblem("NoMatchingListenerHostname", text)
    elif snapshot.is_built_in(table.gateway):
        problem = support.route_problem(route)
    unsupported = support.OTHER_APP_PROTOCOLS if snapshot.is_built_in(table.gateway) else ()
    backends = tuple(
        tuple(resolve_backend(snapshot, route, e, unsupported) for e in items(rule, "backendRefs"))
        for rule in items(route, "spec", "rules")
    )
    return Parent(route, reference, problem, {} if problem else hostnames, backends)


def _admits(snapshot: GatewaySnapshot, gateway: Object, listener: Listener, route: Object) -> bool:
    allowed = dig(listener.spec, "allowedRoutes", "namespaces") or {}
    if not listener.admits_http_routes:
        return False
    if allowed.get("from") != "Selector":
        return allowed.get("from") == "All" or namespace_of(route) == namespace_of(gateway)
    try:
        selector = from_label_selector(allowed.get("selector"))
    except SelectorError:
        return False
    labels = dig(snapshot.get(NAMESPACES, "", namespace_of(route)), "metadata", "labels")
    return selector is not None and selector.matches(labels or {})


def _shared(listener: Listener, route: Object) -> tuple[str, ...]:
    """Return the intersection of a listener's host name with a route's."""
    own = listener.hostname
    names = items(route, "spec", "hostnames") or [ANY_HOST]
    return tuple(e if covers(own, e) else own for e in names if covers(own, e) or covers(e, own))
