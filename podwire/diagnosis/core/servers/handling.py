"""Computes what a Service, an Ingress or a Gateway does with a request, from the objects alone.

The result is a ``Handling``: the rule that applies, and the servers that get the request, or the
redirect that replaces it.  It does not depend on anything that controllers derive, such as the
EndpointSlices of a selector.  It can therefore be computed again for objects that were edited, and
shows where the request would go then.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.controllers.shared.core.backends import is_headless
from podwire.diagnosis.core.model.finding import Subject
from podwire.diagnosis.core.services.gateways import gateway_snapshot
from podwire.diagnosis.core.services.ingresses import served_routes
from podwire.diagnosis.core.services.manual_endpoints import is_manual
from podwire.diagnosis.core.services.pods import is_ready
from podwire.diagnosis.core.services.sockets import target_port
from podwire.diagnosis.core.views.objects import (
    is_endpoint_ready,
    label,
    port_key,
    ports_of,
    selected_pods,
    slices_of,
    subject,
)
from podwire.emulator.kube.apimachinery.objects import dig, items, namespace_of
from podwire.emulator.kube.client.addon_kinds import GATEWAY_GROUP
from podwire.emulator.kube.gateway.attachment import ANY_HOST, covers
from podwire.emulator.kube.gateway.filters import Redirect, apply_filters
from podwire.emulator.kube.gateway.matching import Match, Request
from podwire.emulator.kube.gateway.tracing import describe_match, select
from podwire.emulator.userland.ingress.core.prediction import predict
from podwire.emulator.userland.ingress.core.rules import external_name_of, external_port, options_of

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.attempt import Destination
    from podwire.diagnosis.core.model.evidence import Evidence, Object

Server = tuple[str, int]
ROUTE: Final = f"HTTPRoute.{GATEWAY_GROUP}"
# The ExternalName Services that are followed in a row; they can form a cycle.
MAX_ALIASES: Final = 8


class Upstream(NamedTuple):
    """A request as it is sent to the ``servers`` of the last of some ``services``.

    The others are ExternalName Services that lead to it.  The last one need not exist.
    """

    services: tuple[Subject, ...]
    servers: tuple[Server, ...]
    url: Destination


class Rule(NamedTuple):
    """The part of an object that applies to a request."""

    kind: str
    obj: Object
    # The rule's own host name, which may be a wildcard, or "" for any; and its other conditions.
    host: str = ""
    match: str = ""

    @property
    def scope(self) -> str:
        """The requests that the rule matches; two rules with the same scope conflict."""
        return f"{self.host or 'any host'} ({self.match})"

    def __str__(self) -> str:
        return f"{self.kind.partition('.')[0]} {label(self.obj)}"

    @property
    def subject(self) -> Subject:
        """The object that has the rule."""
        return subject(self.kind, self.obj)


class Handling(NamedTuple):
    """What becomes of a request; without a ``rule``, it gets 404."""

    rule: Rule | None = None
    upstreams: tuple[Upstream, ...] = ()
    location: str = ""  # the target of a redirect
    # The settings that limit how long the servers may take.
    timeouts: str = ""

    @property
    def effect(self) -> tuple[str, set[tuple[tuple[Server, ...], Destination]]]:
        """A value that is equal if the same servers get the same request."""
        return self.location, {(each.servers, each.url) for each in self.upstreams}

    @property
    def services(self) -> set[Subject]:
        """All Services on the way to the servers."""
        return {service for upstream in self.upstreams for service in upstream.services}

    @property
    def addresses(self) -> set[str]:
        """The addresses of all servers."""
        return {ip for upstream in self.upstreams for ip, _ in upstream.servers}


def at_service(name: Subject, port: int, url: Destination, evidence: Evidence) -> Handling:
    """Return where the connections to a port of a Service go."""
    service = evidence.get(*name)
    if service is None:
        return Handling()
    return Handling(
        Rule("Service", service), (_upstream(name, port, url, evidence, is_dialed=True),)
    )


def at_ingress(url: Destination, evidence: Evidence) -> Handling:
    """Return what ingress-nginx does with a request."""
    prediction = predict(evidence.derived(served_routes), url.scheme, url.host, url.path)
    if prediction is None:
        return Handling()
    route = prediction.route
    rule = Rule("Ingress", route.ingress, route.host, route.match)
    if prediction.location:
        return Handling(rule, location=prediction.location)
    sent = url._replace(scheme=prediction.scheme, host=prediction.host, path=prediction.target)
    name = Subject("Service", dig(route.backend, "service", "name"), namespace_of(route.ingress))
    if len(dig(route.backend, "service", "port") or ()) != 1:
        # A partial undo can leave a port with a name and a number, or with neither.
        return Handling(rule, (Upstream((name,), (), sent),))
    port = route.port
    service = evidence.get(*name)
    if service and external_name_of(service):
        port = external_port(service, port)
    timeout = options_of(route.ingress).get("proxy-read-timeout", "")
    return Handling(rule, (_upstream(name, port, sent, evidence),), timeouts=timeout)


def at_gateway(receiver: Server, url: Destination, evidence: Evidence) -> Handling:
    """Return what the Gateway whose proxy is at ``receiver`` does with a request."""
    request = Request(url.port, url.host, url.path, headers=url.headers)
    selection = select(evidence.derived(gateway_snapshot), request, receiver)
    if selection is None or not isinstance(selection.result, Match):
        return Handling()
    match = selection.result
    hostnames = items(match.route, "spec", "hostnames") or [match.listener.hostname]
    covering = [name for name in hostnames if name != ANY_HOST and covers(name, url.host)]
    host = max(covering, key=host_rank, default="")
    rule = Rule(ROUTE, match.route, host, describe_match(match.match))
    if isinstance(redirect := apply_filters(match, selection.request), Redirect):
        return Handling(rule, location=redirect.location)
    upstreams = []
    for index, backend in enumerate(match.backends):
        sent = apply_filters(match, selection.request, index)
        if not backend.weight or isinstance(sent, Redirect):
            continue
        name = Subject("Service", backend.name, backend.namespace)
        onward = url._replace(scheme="http", host=sent.host, path=sent.target, headers=sent.headers)
        upstream = _upstream(name, backend.port, onward, evidence)
        upstreams.append(upstream._replace(servers=()) if backend.problem else upstream)
    return Handling(rule, tuple(upstreams), timeouts=str(match.rule.get("timeouts", "")))


def host_rank(host: str) -> tuple[bool, int]:
    """Return how specific the host name of a rule is."""
    return bool(host) and "*" not in host, len(host)


def _upstream(
    name: Subject, port: object, url: Destination, evidence: Evidence, *, is_dialed: bool = False
) -> Upstream:
    """Follow ExternalNames to a Service's servers; ``is_dialed`` if its name is looked up."""
    names = [name]
    service = evidence.get(*name)
    while service and service["spec"].get("type") == "ExternalName" and len(names) <= MAX_ALIASES:
        labels = service["spec"]["externalName"].split(".")
        if labels[2:3] != ["svc"]:
            return Upstream(tuple(names), (), url)
        names.append(Subject("Service", *labels[:2]))
        service, is_dialed = evidence.get(*names[-1]), True
    servers: set[Server] = set()
    if service and is_dialed and is_headless(service) and isinstance(port, int):
        # The client connects to the pods' addresses, so nothing maps the port.
        servers = set(_servers(service, {"port": port}, evidence))
    elif service:
        for candidate in ports_of(service):
            if port in (candidate["port"], candidate.get("name")):
                servers.update(_servers(service, candidate, evidence))
    return Upstream(tuple(names), tuple(sorted(servers)), url)


def _servers(service: Object, port: Object, evidence: Evidence) -> list[Server]:
    """Return the endpoints that the selector and the users' own slices give a Service's port."""
    servers = []
    for pod in filter(is_ready, selected_pods(service, evidence)):
        if isinstance(number := target_port(pod, port), int):
            servers.append((pod["status"]["podIP"], number))
    for endpoint_slice in filter(is_manual, slices_of(service, evidence)):
        for slice_port in items(endpoint_slice, "ports"):
            if port_key(slice_port) != port_key(port) or not slice_port.get("port"):
                continue
            for entry in filter(is_endpoint_ready, items(endpoint_slice, "endpoints")):
                servers.append((entry["addresses"][0], slice_port["port"]))
    return servers
