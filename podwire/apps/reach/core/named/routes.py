"""Finds the backends of Ingresses and Gateway API routes, and recognizes their controllers.

Routes may be invalid, so any field may have any type.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.userland.ingress.core.routes import routes_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.kube.apimachinery.objects import Object

GATEWAY_GROUP: Final = "gateway.networking.k8s.io"
GATEWAY_ROUTES: Final = ("HTTPRoute", "GRPCRoute", "TLSRoute", "TCPRoute", "UDPRoute")
# A part of the image of each Ingress controller that is its own proxy, and its usual class.
_CONTROLLERS: Final = {
    "ingress-nginx/controller": "nginx",
    "nginx-ingress": "nginx",
    "/traefik:": "traefik",
    "haproxy-ingress": "haproxy",
    "haproxytech/kubernetes-ingress": "haproxy",
}
_CLASS_OPTION: Final = re.compile(r"[-.]ingress[-.]?class[= ](\w[\w.-]*)")
# The labels with which the pods of a Gateway name it.
_GATEWAY_LABELS: Final = (
    "gateway.networking.k8s.io/gateway-name",
    "gateway.envoyproxy.io/owning-gateway-name",
    "istio.io/gateway-name",
)
# With this port, an annotation for AWS's load balancer replaces the backend.
_NO_SERVICE: Final = "use-annotation"


class RouteBackend(NamedTuple):
    """The port of a Service, by number or name, to which a rule of a route sends."""

    route: Object
    # Such as ``spec.rules[0].backendRefs[1]``.
    rule: str
    namespace: str
    service: str
    port: int | str

    @property
    def protocol(self) -> str:
        """The protocol of the port, in lower case."""
        return "udp" if self.route["kind"] == "UDPRoute" else "tcp"

    @property
    def route_name(self) -> str:
        """A name such as ``Ingress shop/web``."""
        return f"{self.route['kind']} {namespace_of(self.route)}/{name_of(self.route)}"


def backends(route: Object) -> Iterator[RouteBackend]:
    """Yield the backends of a route that are Services and get traffic."""
    references = _of_ingress(route) if route["kind"] == "Ingress" else _of_gateway_route(route)
    for rule, namespace, service, port in references:
        if isinstance(service, str) and isinstance(port, int | str) and port != _NO_SERVICE:
            yield RouteBackend(route, rule, str(namespace or namespace_of(route)), service, port)


def _of_ingress(ingress: Object) -> Iterator[tuple[str, object, object, object]]:
    for route in routes_of(ingress):
        steps = (f"[{step}]" if isinstance(step, int) else f".{step}" for step in route.field)
        rule = "".join(steps).removeprefix(".").removesuffix(".backend")
        yield rule, None, dig(route.backend, "service", "name"), route.port


def _of_gateway_route(route: Object) -> Iterator[tuple[str, object, object, object]]:
    for rule_index, rule in enumerate(items(route, "spec", "rules")):
        for field, backend in _used_references(rule, f"spec.rules[{rule_index}]"):
            if dig(backend, "kind") in (None, "Service") and not dig(backend, "group"):
                yield field, dig(backend, "namespace"), dig(backend, "name"), dig(backend, "port")


def _used_references(rule: object, path: str) -> Iterator[tuple[str, object]]:
    """Yield the backends of a rule that get requests, and the mirrors that get copies."""
    for index, backend in enumerate(items(rule, "backendRefs")):
        if dig(backend, "weight") == 0:
            continue
        field = f"{path}.backendRefs[{index}]"
        if all(dig(each, "type") != "RequestRedirect" for each in items(backend, "filters")):
            yield field, backend
        yield from _mirror_references(backend, field)
    yield from _mirror_references(rule, path)


def _mirror_references(rule_or_backend: object, path: str) -> Iterator[tuple[str, object]]:
    for index, each_filter in enumerate(items(rule_or_backend, "filters")):
        mirror = dig(each_filter, "requestMirror")
        if mirror and 0 not in (dig(mirror, "percent"), dig(mirror, "fraction", "numerator")):
            yield f"{path}.filters[{index}].requestMirror", dig(mirror, "backendRef")


def is_for_mesh(route: Object) -> bool:
    """Return whether a route is attached to a Service, so that its clients connect directly."""
    return any(dig(parent, "kind") == "Service" for parent in items(route, "spec", "parentRefs"))


def is_controller(template: Object, route: Object) -> bool:
    """Return whether the pods of a template belong to the Gateway or the class of a route."""
    if route["kind"] != "Ingress":
        gateways = [dig(parent, "name") for parent in items(route, "spec", "parentRefs")]
        named = [dig(template, "metadata", "labels", label) for label in _GATEWAY_LABELS]
        return any(name in gateways for name in named if name)
    annotation = dig(route, "metadata", "annotations", "kubernetes.io/ingress.class")
    wanted = dig(route, "spec", "ingressClassName") or annotation
    for container in items(template, "spec", "containers"):
        served = _class_of(container)
        if served and wanted in (None, served):
            return True
    return False


def has_proxy_image(template: Object) -> bool:
    """Return whether a template runs an Ingress controller that is known to forward requests."""
    return any(map(_usual_class, items(template, "spec", "containers")))


def _class_of(container: Object) -> str:
    """Return the class of the Ingresses that a container serves, or ""."""
    option = _CLASS_OPTION.search(_command_line(container))
    return option[1] if option else _usual_class(container)


def _usual_class(container: Object) -> str:
    for part, usual_class in _CONTROLLERS.items():
        # Traefik is also used as a plain proxy.
        is_plain = usual_class == "traefik" and "kubernetesingress" not in _command_line(container)
        if part in f"/{container.get('image')}" and not is_plain:
            return usual_class
    return ""


def _command_line(container: Object) -> str:
    return " ".join((*items(container, "command"), *items(container, "args"))).lower()
