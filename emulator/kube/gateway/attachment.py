"""Attaches HTTPRoutes to the listeners of a Gateway, with upstream's reasons for each rejection.

A route asks for a Gateway in its ``parentRefs``, and the Gateway's listeners decide whether they
take it.  Each reference narrows the listeners down in three steps.  If a step leaves none, the
route is rejected with that step's reason:

1. The reference's ``sectionName`` and ``port`` must name the listener (NoMatchingParent).
2. The listener's ``allowedRoutes`` must admit the route's namespace (NotAllowedByListeners).
3. Their hostnames must overlap (NoMatchingListenerHostname).  On a listener for ``*.shop.test``,
   a route for ``api.shop.test`` and ``blog.test`` serves only ``api.shop.test``.

An invalid backend does not reject a route: only that backend's share of the requests fails, and an
invalid mirror gets no copies.  The result for one Gateway is a ``Table``, from which both the
status and the routing are derived.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.apimachinery.labels import SelectorError, from_label_selector
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.kube.client.addon_kinds import GATEWAY_GROUP
from podwire.emulator.kube.client.resource import NAMESPACES, SERVICES
from podwire.emulator.kube.gateway import kinds, support
from podwire.emulator.kube.gateway.mirrors import Mirror, mirrors_of
from podwire.emulator.kube.gateway.references import (
    Backend,
    Dependency,
    GatewayProblem,
    certificate_problem,
    resolve_backend,
    target_of,
)
from podwire.emulator.kube.gateway.wellformed import form_problem

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.gateway.references import GatewaySnapshot

# The hostname of a listener or route that has none.
ANY_HOST: Final = "*"
# The only entry of a listener's ``allowedRoutes.kinds`` that is implemented.
ROUTE_KIND: Final = {"group": GATEWAY_GROUP, "kind": kinds.ROUTES.kind}


class Listener(NamedTuple):
    """A listener of a Gateway, with the causes of its false conditions."""

    name: str
    port: int
    protocol: str
    hostname: str
    # Its entry in the Gateway's ``spec.listeners``.
    spec: Object
    admits_http_routes: bool
    # Why its condition Accepted is false.
    rejected: GatewayProblem | None
    # Either of these makes its condition ResolvedRefs false.
    bad_certificate: GatewayProblem | None
    bad_kinds: GatewayProblem | None

    @property
    def problem(self) -> GatewayProblem | None:
        """Why the listener serves no requests, or None."""
        if problem := self.rejected or self.bad_certificate:
            return problem
        # Unsupported kinds do no harm as long as HTTPRoute is among the allowed ones.
        if self.admits_http_routes:
            return None
        return self.bad_kinds

    def is_named_by(self, reference: Object) -> bool:
        """Return whether the ``sectionName`` and ``port`` of a parent reference select it."""
        section, port = reference.get("sectionName"), reference.get("port")
        return section in (None, self.name) and port in (None, self.port)


class Parent(NamedTuple):
    """The outcome of one of a route's ``parentRefs``."""

    route: Object
    reference: Object
    # Why the route's condition Accepted is false for this parent.
    problem: GatewayProblem | None
    # By the name of each listener that the route attaches to: the hostnames that both serve.
    hostnames: dict[str, tuple[str, ...]]
    # The backends of each of the route's rules.
    backends: tuple[tuple[Backend, ...], ...]
    # The mirrors of each of the route's rules, including those of its backends.
    mirrors: tuple[tuple[Mirror, ...], ...]
    # Like ``hostnames``, for a route that is not accepted because of a filter that may reject
    # requests.  It keeps its requests from broader routes, and serves none of them.
    closed: dict[str, tuple[str, ...]] | None = None

    def all_backends(self) -> Iterator[Backend]:
        """Yield the backends of all rules, and then those of all mirrors."""
        for rule_backends in self.backends:
            yield from rule_backends
        for rule_mirrors in self.mirrors:
            for mirror in rule_mirrors:
                yield mirror.backend

    @property
    def unresolved(self) -> GatewayProblem | None:
        """The problem of the first invalid backend, which makes ResolvedRefs false, or None."""
        for backend in self.all_backends():
            if backend.problem:
                return backend.problem
        return None


class Table(NamedTuple):
    """A Gateway with its listeners, and with the routes that refer to it."""

    gateway: Object
    # Why the Gateway as a whole is not accepted.
    problem: GatewayProblem | None
    listeners: tuple[Listener, ...]
    # Ordered by the age of the route, oldest first, and then by its namespace and name.
    parents: tuple[Parent, ...]

    def listeners_at(self, port: int) -> list[Listener]:
        """Return the listeners that have a port."""
        return [listener for listener in self.listeners if listener.port == port]

    def parents_of(self, route: Object) -> list[Parent]:
        """Return the outcomes of one route's references to the Gateway."""
        return [parent for parent in self.parents if parent.route is route]


def covers(pattern: str, name: str) -> bool:
    """Return whether a hostname, or a wildcard for one or more labels, includes another."""
    if pattern.startswith("*."):
        suffix = pattern.removeprefix("*")
        return name.endswith(suffix) and name != suffix
    return pattern in (ANY_HOST, name)


def names_host(route: Object, host: str) -> bool:
    """Return whether one of a route's own ``hostnames`` covers a host."""
    return any(covers(hostname, host) for hostname in items(route, "spec", "hostnames"))


def parent_key(reference: Object, route: Object) -> tuple[str, str] | None:
    """Return the namespace and name of a route's parent, or None if it is not a Gateway."""
    group, kind = reference.get("group", GATEWAY_GROUP), reference.get("kind", "Gateway")
    if group != GATEWAY_GROUP or kind != "Gateway":
        return None
    return target_of(reference, route)


def attach(snapshot: GatewaySnapshot, gateway: Object) -> Table:
    """Return the table of a Gateway; only a built-in one rejects what ``support`` lists."""
    return Attacher().attach(snapshot, gateway)


class _Outcome(NamedTuple):
    """A route's parents in one Gateway, and the other objects that they were computed from."""

    route: Object
    age_and_name: tuple[str, str]
    parents: tuple[Parent, ...]
    dependencies: frozenset[Dependency]


class Attacher:
    """Computes the tables of one Gateway from successive snapshots.

    It compares each snapshot with the previous one, and attaches a route again only if something
    that it depends on differs.  Otherwise, creating routes one by one would take quadratic time.
    """

    def __init__(self) -> None:
        self._snapshot: GatewaySnapshot | None = None
        # What all routes depend on.
        self._common: object = None
        # By the identity of the route; objects in snapshots never change.
        self._outcomes: dict[int, _Outcome] = {}

    def attach(self, snapshot: GatewaySnapshot, gateway: Object) -> Table:
        """Return the same as the function ``attach``."""
        is_built_in = snapshot.is_built_in(gateway)
        problem = None
        if is_built_in:
            class_problem = support.class_problem(snapshot.class_of(gateway))
            problem = class_problem or support.gateway_problem(gateway)
        specs = items(gateway, "spec", "listeners")
        listeners = tuple(_listener(snapshot, gateway, spec) for spec in specs)

        common = namespace_of(gateway), name_of(gateway), is_built_in, listeners
        valid = self._outcomes_valid_in(snapshot) if common == self._common else {}
        outcomes = {}
        for route in snapshot.all(kinds.ROUTES):
            key = id(route)
            outcomes[key] = valid.get(key) or _outcome(snapshot, gateway, listeners, route)
        self._snapshot, self._common, self._outcomes = snapshot, common, outcomes

        parents: list[Parent] = []
        for outcome in sorted(outcomes.values(), key=lambda outcome: outcome.age_and_name):
            parents += outcome.parents
        return Table(gateway, problem, listeners, tuple(parents))

    def _outcomes_valid_in(self, snapshot: GatewaySnapshot) -> dict[int, _Outcome]:
        assert self._snapshot is not None
        changes = snapshot.changes_since(self._snapshot)
        return {
            key: outcome
            for key, outcome in self._outcomes.items()
            if changes.isdisjoint(outcome.dependencies)
        }


def _outcome(
    snapshot: GatewaySnapshot, gateway: Object, listeners: Sequence[Listener], route: Object
) -> _Outcome:
    """Attach a route for each of its references to the Gateway."""
    gateway_key = namespace_of(gateway), name_of(gateway)
    parents = tuple(
        _parent(snapshot, gateway, listeners, route, reference)
        for reference in items(route, "spec", "parentRefs")
        if parent_key(reference, route) == gateway_key
    )
    dependencies = {Dependency(NAMESPACES.kind, namespace_of(route))}
    for parent in parents:
        for backend in parent.all_backends():
            dependencies.add(Dependency(SERVICES.kind, backend.namespace, backend.name))
            dependencies.add(Dependency(kinds.GRANTS.kind, backend.namespace))
    return _Outcome(route, _age_and_name(route), parents, frozenset(dependencies))


def _age_and_name(route: Object) -> tuple[str, str]:
    created = dig(route, "metadata", "creationTimestamp") or ""
    return created, f"{namespace_of(route)}/{name_of(route)}"


def _listener(snapshot: GatewaySnapshot, gateway: Object, spec: Object) -> Listener:
    """Check one entry of a Gateway's ``spec.listeners``."""
    port, protocol = spec["port"], spec["protocol"]
    is_http = protocol in ("HTTP", "HTTPS")

    rejected = None
    if is_http and _has_http_and_https(gateway, port):
        message = f"port {port} has both HTTP and HTTPS listeners"
        rejected = GatewayProblem("ProtocolConflict", message)
    elif snapshot.is_built_in(gateway):
        rejected = support.listener_problem(spec)

    bad_certificate = None
    if protocol == "HTTPS":
        bad_certificate = certificate_problem(snapshot, gateway, spec)

    allowed_kinds = [
        {"group": GATEWAY_GROUP} | kind for kind in items(spec, "allowedRoutes", "kinds")
    ]
    return Listener(
        name=spec["name"],
        port=port,
        protocol=protocol,
        hostname=spec.get("hostname") or ANY_HOST,
        spec=spec,
        admits_http_routes=is_http and (not allowed_kinds or ROUTE_KIND in allowed_kinds),
        rejected=rejected,
        bad_certificate=bad_certificate,
        bad_kinds=_kinds_problem(allowed_kinds),
    )


def _has_http_and_https(gateway: Object, port: int) -> bool:
    specs = items(gateway, "spec", "listeners")
    protocols = {spec["protocol"] for spec in specs if spec["port"] == port}
    return "HTTP" in protocols and "HTTPS" in protocols


def _kinds_problem(allowed_kinds: Sequence[Object]) -> GatewayProblem | None:
    unsupported = ", ".join(kind["kind"] for kind in allowed_kinds if kind != ROUTE_KIND)
    if not unsupported:
        return None
    return GatewayProblem("InvalidRouteKinds", f"allowedRoutes.kinds has unsupported {unsupported}")


def _parent(
    snapshot: GatewaySnapshot,
    gateway: Object,
    listeners: Sequence[Listener],
    route: Object,
    reference: Object,
) -> Parent:
    """Attach a route to the listeners that one of its ``parentRefs`` names."""
    is_built_in = snapshot.is_built_in(gateway)
    malformed = form_problem(route)

    def resolve(backend_reference: Object) -> Backend:
        app_protocols = support.OTHER_APP_PROTOCOLS if is_built_in else ()
        return resolve_backend(snapshot, route, backend_reference, unsupported=app_protocols)

    rules = items(route, "spec", "rules")
    backends = tuple(tuple(map(resolve, items(rule, "backendRefs"))) for rule in rules)
    mirrors = tuple(() if malformed else mirrors_of(rule, resolve) for rule in rules)

    def rejected(problem: GatewayProblem) -> Parent:
        return Parent(route, reference, problem, hostnames={}, backends=backends, mirrors=mirrors)

    named = [listener for listener in listeners if listener.is_named_by(reference)]
    if not named:
        return rejected(_no_matching_parent(reference))

    admitting = [listener for listener in named if _admits(snapshot, gateway, listener, route)]
    if not admitting:
        namespace = namespace_of(route)
        message = f"no listener's allowedRoutes admit HTTPRoutes of the namespace {namespace}"
        return rejected(GatewayProblem("NotAllowedByListeners", message))

    hostnames = {}
    for listener in admitting:
        if shared := _shared_hostnames(listener, route):
            hostnames[listener.name] = shared
    if not hostnames:
        served = ", ".join(dict.fromkeys(listener.hostname for listener in admitting))
        message = f"none of the route's hostnames matches the listeners' {served}"
        return rejected(GatewayProblem("NoMatchingListenerHostname", message))

    if malformed:
        return rejected(malformed)
    if is_built_in and (unsupported := support.route_problem(route)):
        parent = rejected(unsupported)
        return parent._replace(closed=hostnames) if support.may_restrict(route) else parent
    return Parent(route, reference, None, hostnames=hostnames, backends=backends, mirrors=mirrors)


def _no_matching_parent(reference: Object) -> GatewayProblem:
    message = "the Gateway has no listener"
    if section := reference.get("sectionName"):
        message += f" named {section}"
    if port := reference.get("port"):
        message += f" on port {port}"
    return GatewayProblem("NoMatchingParent", message)


def _admits(snapshot: GatewaySnapshot, gateway: Object, listener: Listener, route: Object) -> bool:
    """Return whether a listener's ``allowedRoutes`` include a route's kind and namespace."""
    if not listener.admits_http_routes:
        return False
    allowed = dig(listener.spec, "allowedRoutes", "namespaces") or {}
    if allowed.get("from") == "All":
        return True
    if allowed.get("from") != "Selector":
        return namespace_of(route) == namespace_of(gateway)
    try:
        selector = from_label_selector(allowed.get("selector"))
    except SelectorError:
        return False
    labels = dig(snapshot.get(NAMESPACES, "", namespace_of(route)), "metadata", "labels")
    return selector is not None and selector.matches(labels or {})


def _shared_hostnames(listener: Listener, route: Object) -> tuple[str, ...]:
    """Return the narrower name of each pair in which the listener's and the route's overlap."""
    shared = []
    for hostname in items(route, "spec", "hostnames") or [ANY_HOST]:
        if covers(listener.hostname, hostname):
            shared.append(hostname)
        elif covers(hostname, listener.hostname):
            shared.append(listener.hostname)
    return tuple(shared)
