"""Explains why an Ingress does not serve a request."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.diagnosis.core.finding import (
    Depth,
    Finding,
    FindingKind,
    Subject,
    with_effect,
)
from podwire.emulator.diagnosis.core.objects import (
    endpoints_of,
    external_addresses,
    kubectl,
    label,
    listed,
    ports_of,
    selects,
    similar,
    subject,
)
from podwire.emulator.diagnosis.core.services.endpoints import why_no_endpoints
from podwire.emulator.diagnosis.core.services.listeners import is_closed, why_endpoint_closed
from podwire.emulator.diagnosis.core.services.traffic import pending_load_balancer
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.diagnosis.core.evidence import Evidence, Object

_CONTROLLER: Final = "k8s.io/ingress-nginx"
_CONTROLLER_COMMAND: Final = "/nginx-ingress-controller"
_CLASS_ANNOTATION: Final = "kubernetes.io/ingress.class"
_DEFAULT_CLASS: Final = "ingressclass.kubernetes.io/is-default-class"
_REGEX_ANNOTATIONS: Final = (
    "nginx.ingress.kubernetes.io/use-regex",
    "nginx.ingress.kubernetes.io/rewrite-target",
)
_GATEWAY_ERRORS: Final = (502, 503, 504)


class Route(NamedTuple):
    """A path of an Ingress; ``host`` is "" for any host."""

    ingress: Object
    host: str
    path: str
    path_type: str
    backend: Object

    def matches(self, path: str) -> bool:
        """Whether the route applies to a request's path."""
        if self.path_type == "Exact":
            return path == self.path
        if self.path_type == "Prefix":
            return f"{path}/".startswith(f"{self.path.rstrip('/')}/")
        return path.startswith(self.path)


def routes_of(ingress: Object) -> Iterator[Route]:
    """Yield the paths of an Ingress, and its default backend as the path ``/`` of each host."""
    rules = items(ingress, "spec", "rules")
    for rule in rules:
        for each in items(rule, "http", "paths"):
            path, path_type = each.get("path") or "/", each.get("pathType", "")
            yield Route(ingress, rule.get("host", ""), path, path_type, each["backend"])
    if default := ingress["spec"].get("defaultBackend"):
        for host in [rule.get("host", "") for rule in rules] or [""]:
            yield Route(ingress, host, "/", "Prefix", default)


def _arguments(pod: Object) -> list[str]:
    containers = items(pod, "spec", "containers")
    return [word for each in containers for word in (*items(each, "command"), *items(each, "args"))]


def is_controller(pod: Object | None) -> bool:
    """Whether a pod runs ingress-nginx."""
    return pod is not None and _CONTROLLER_COMMAND in _arguments(pod)


def _about(kind: FindingKind, ingress: Object, cause: str, remedy: str) -> Finding:
    remedy = f"{remedy}: {kubectl('edit', ingress, 'ingress')}"
    return Finding(kind, Depth.SERVICE, cause, remedy, subject("Ingress", ingress))


def class_problem(ingress: Object, evidence: Evidence) -> Finding | None:
    """Explain why no controller serves an Ingress; None if one may."""
    is_published = bool(items(ingress, "status", "loadBalancer", "ingress"))
    if is_published and "ingressClassName" not in ingress["spec"]:
        return None
    classes = evidence.all("IngressClass")
    flags = [word for pod in evidence.all("Pod") if is_controller(pod) for word in _arguments(pod)]
    wanted = ingress["spec"].get("ingressClassName") or dig(
        ingress, "metadata", "annotations", _CLASS_ANNOTATION
    )
    known = [name_of(each) for each in classes]
    if wanted in known or f"--ingress-class={wanted}" in flags:
        return None
    if not wanted and (
        any(dig(each, "metadata", "annotations", _DEFAULT_CLASS) == "true" for each in classes)
        or any(word.startswith("--watch-ingress-without-class") for word in flags)
    ):
        return None
    why = "it has no class, and none is the default"
    if wanted:
        why = f"its class {wanted} does not exist"
    cause = f"No controller serves Ingress {label(ingress)}: {why}"
    cause += f"; the cluster has {listed(known)}" if known else "; the cluster has no IngressClass"
    choice = similar(wanted or "", known) or next(iter(known), "")
    remedy = f"Set ingressClassName to {choice}" if choice else "Install a controller, and name it"
    return _about(FindingKind.INGRESS_CLASS, ingress, cause, remedy)


def why_no_address(ingress: Object, evidence: Evidence) -> Finding | None:
    """Explain why no controller has published an address for an Ingress."""
    if items(ingress, "status", "loadBalancer", "ingress"):
        return None
    if found := class_problem(ingress, evidence):
        return found
    cause = f"Ingress {label(ingress)} has no address"
    named = evidence.get("IngressClass", ingress["spec"].get("ingressClassName", ""))
    if named and (controller := dig(named, "spec", "controller")) != _CONTROLLER:
        cause += f": the controller {controller} of its class {name_of(named)} has published none"
        return _about(FindingKind.INGRESS_CLASS, ingress, cause, "Install it, or use another class")
    for service in _controller_services(evidence):
        if found := why_no_endpoints(service, evidence) or pending_load_balancer(service, evidence):
            return with_effect(found, cause)
        if not external_addresses(service):
            cause += f": its controller's Service {label(service)} has no load balancer address"
            remedy = "Set loadBalancerPool in the cluster file, or use that Service's node port"
            about = subject("Ingress", ingress)
            return Finding(FindingKind.INGRESS_ADDRESS, Depth.SERVICE, cause, remedy, about)
    return None


def _controller_services(evidence: Evidence) -> Iterator[Object]:
    for workload in (*evidence.all("Deployment"), *evidence.all("DaemonSet")):
        template = workload["spec"]["template"]
        if not is_controller(template):
            continue
        for each in evidence.all("Service"):
            is_selected = selects(each["spec"].get("selector") or {}, template.get("metadata"))
            if is_selected and namespace_of(each) == namespace_of(workload):
                yield each


def backend_of(route: Route, evidence: Evidence) -> tuple[Object, Object] | Finding | None:
    """Return a route's Service and port, or the reason why they do not exist.

    The result is None if the backend is not a Service with ports.
    """
    ingress, wanted = route.ingress, route.backend.get("service")
    if not wanted:
        return None
    name, namespace = wanted["name"], namespace_of(ingress)
    service = evidence.get("Service", name, namespace)
    if service is None:
        services = evidence.all("Service")
        cause = f"Ingress {label(ingress)} sends to Service {name}, which does not exist"
        if other := next((each for each in services if name_of(each) == name), None):
            cause += f" in its namespace; there is one in {namespace_of(other)}"
        elif near := similar(name, (name_of(s) for s in services if namespace_of(s) == namespace)):
            cause += f"; there is a Service {near}"
        return _about(FindingKind.INGRESS_BACKEND, ingress, cause, "Correct the backend")
    requested = dig(wanted, "port", "name") or dig(wanted, "port", "number")
    for port in ports_of(service):
        if requested in (port.get("name"), port["port"]):
            return service, port
    if not ports_of(service):
        return None
    has = listed(
        f"{each['port']} ({each['name']})" if each.get("name") else each["port"]
        for each in ports_of(service)
    )
    cause = (
        f"Ingress {label(ingress)} sends to port {requested} of Service {name}, "
        f"which has only {has}"
    )
    remedy = f"Set the backend's port to {ports_of(service)[0]['port']}"
    return _about(FindingKind.INGRESS_BACKEND, ingress, cause, remedy)


def _backend_problem(route: Route, evidence: Evidence) -> Finding | None:
    backend = backend_of(route, evidence)
    if backend is None or isinstance(backend, Finding):
        return backend
    service, port = backend
    found = why_no_endpoints(service, evidence, port)
    for each in endpoints_of(service, port, evidence):
        if found is None and is_closed(each.ip, each.port, "tcp", evidence):
            found = why_endpoint_closed(service, port, each, evidence)
    effect = f"Ingress {label(route.ingress)} cannot reach its backend"
    return with_effect(found, effect) if found else None


def _for_host(routes: list[Route], host: str) -> list[Route]:
    wildcard = f"*.{host.partition('.')[2]}"
    for name in (host, wildcard, ""):
        if found := [each for each in routes if each.host == name]:
            return found
    return []


def why_request_failed(host: str, path: str, status: int, evidence: Evidence) -> Finding | None:
    """Explain the error status with which the Ingress controller responded to a request."""
    ingresses = sorted(evidence.all("Ingress"), key=lambda e: e["metadata"]["creationTimestamp"])
    routes = [route for each in ingresses for route in routes_of(each)]
    candidates = _for_host(routes, host.lower())
    served = [each for each in candidates if not class_problem(each.ingress, evidence)]
    path = path.partition("?")[0] or "/"
    matching = [each for each in served if each.matches(path)]
    annotations = (each.ingress["metadata"].get("annotations") or {} for each in served)
    if any(each.get(name) for each in annotations for name in _REGEX_ANNOTATIONS):
        # The paths are regular expressions, so the route is certain only if it is the only one.
        is_certain = len(served) == 1 and status in _GATEWAY_ERRORS
        return _backend_problem(served[0], evidence) if is_certain else None
    if matching:
        route = max(matching, key=lambda each: (len(each.path), each.path_type == "Exact"))
        return _backend_problem(route, evidence) if status in _GATEWAY_ERRORS else None
    if status != 404:
        return None
    if unserved := next((each for each in candidates if each.matches(path)), None):
        return class_problem(unserved.ingress, evidence)
    if candidates:
        ingress = candidates[0].ingress
        paths = listed(f"{each.path} ({each.path_type})" for each in candidates)
        cause = f"Ingress {label(ingress)} has no rule for the path {path} of {host}, only {paths}"
        remedy = "Request one of these paths, or add a rule"
        return _about(FindingKind.INGRESS_PATH, ingress, cause, remedy)
    hosts = [each.host for each in routes]
    cause = f"No Ingress has a rule for the host {host}"
    cause += f"; there are rules for {listed(hosts)}" if hosts else ""
    choice = similar(host, hosts) or next(iter(hosts), "")
    remedy = f"Request the host {choice}, or add a rule" if choice else "Create an Ingress for it"
    return Finding(FindingKind.INGRESS_HOST, Depth.SERVICE, cause, remedy, Subject("Address", host))
