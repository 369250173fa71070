"""Explains why an Ingress does not serve a request."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.typos import similar
from podwire.emulator.diagnosis.core.finding import (
    Depth,
    Finding,
    FindingKind,
    Subject,
    with_effect,
)
from podwire.emulator.diagnosis.core.objects import (
    container_ports,
    external_addresses,
    label,
    listed,
    patch,
    ports_of,
    selected_pods,
    services_named,
    show,
    similar_service,
    subject,
)
from podwire.emulator.diagnosis.core.selectors import pod_labels
from podwire.emulator.diagnosis.core.services.endpoints import port_problem, why_no_endpoints
from podwire.emulator.diagnosis.core.services.traffic import unassigned
from podwire.emulator.kube.apimachinery.labels import service_selects
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.userland.ingress.core.routes import (
    PROTOCOL,
    Route,
    arguments_of,
    is_controller,
    routes_at,
    routes_of,
    wanted_class,
)
from podwire.emulator.userland.ingress.core.rules import DEFAULT_CLASS, PREFIX, is_ours, options_of

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.evidence import Entries, Evidence, Object
    from podwire.emulator.kube.counterfactuals import Path

_CONTROLLER: Final = "k8s.io/ingress-nginx"
_GATEWAY_ERRORS: Final = (502, 503, 504)


def _controllers(evidence: Evidence) -> Entries:
    """Index the pods of ingress-nginx by their arguments."""
    pods = filter(is_controller, evidence.all("Pod"))
    return ((word.removesuffix("=true"), pod) for pod in pods for word in arguments_of(pod))


def _about(
    kind: FindingKind, ingress: Object, cause: str, remedy: str, path: Path = (), value: object = ""
) -> Finding:
    """Return a finding whose command sets a field to a value, or without one shows the Ingress."""
    if value:
        remedy += f": {patch(ingress, 'ingress', path, value)}"
    else:
        remedy += f"; see: {show(ingress, 'ingress')}"
    return Finding(kind, Depth.SERVICE, cause, remedy, subject("Ingress", ingress))


def class_problem(ingress: Object, evidence: Evidence) -> Finding | None:
    """Explain why no controller serves an Ingress; None if one may."""
    is_published = bool(items(ingress, "status", "loadBalancer", "ingress"))
    if is_published and "ingressClassName" not in ingress["spec"]:
        return None
    classes = evidence.all("IngressClass")
    wanted = wanted_class(ingress)
    known = [name_of(each) for each in classes]
    controllers = {dig(each, "spec", "controller") for each in classes}
    flag = f"--ingress-class={wanted}" if wanted else "--watch-ingress-without-class"
    if evidence.find(_controllers, flag) or any(
        is_ours(ingress, classes, e, "") for e in controllers
    ):
        return None
    why = f"it has no ingressClassName, and no IngressClass has {DEFAULT_CLASS}=true"
    if wanted:
        why = f"its class {wanted} does not exist"
    cause = f"No controller serves Ingress {label(ingress)}: {why}"
    cause += f"; the cluster has {listed(known)}" if known else "; the cluster has no IngressClass"
    choice = similar(wanted, known) or (known[0] if len(controllers) == 1 else "")
    remedy = f"Set ingressClassName to {choice}" if choice else "Name the class of a controller"
    path = "spec", "ingressClassName"
    return _about(FindingKind.INGRESS_CLASS, ingress, cause, remedy, path, choice)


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
    for service in evidence.find(entrances, None):
        if found := why_no_endpoints(service, evidence) or unassigned(service, evidence):
            return with_effect(found, cause)
        if not external_addresses(service):
            cause += f": its controller's Service {label(service)} has no load balancer address"
            remedy = "Set loadBalancerPool in the cluster file, or use that Service's node port"
            about = subject("Ingress", ingress)
            return Finding(FindingKind.INGRESS_ADDRESS, Depth.SERVICE, cause, remedy, about)
    return None


def entrances(evidence: Evidence) -> Entries:
    """Index the Services of ingress-nginx by their subjects, and all of them by None."""
    for workload in (*evidence.all("Deployment"), *evidence.all("DaemonSet")):
        for each in evidence.all("Service") if is_controller(workload["spec"]["template"]) else ():
            is_selected = service_selects(each["spec"].get("selector"), pod_labels(workload))
            if is_selected and namespace_of(each) == namespace_of(workload):
                yield from ((None, each), (subject("Service", each), each))


def existing_backend(route: Route, evidence: Evidence) -> tuple[Object, Object] | None:
    wanted = route.backend.get("service") or {}
    service = evidence.get("Service", wanted.get("name", ""), namespace_of(route.ingress)) or {}
    ports = (each for each in ports_of(service) if route.port in (each.get("name"), each["port"]))
    return next(((service, each) for each in ports), None)


def backend_mismatch(route: Route, evidence: Evidence) -> Finding | None:
    """Explain that a route's backend does not exist, or declares another protocol."""
    if (backend := existing_backend(route, evidence)) is None:
        return _missing_backend(route, evidence)
    service, port = backend
    if not route.uses_tls:
        return None
    declared = (e for pod in selected_pods(service, evidence)[:1] for e in container_ports(pod))
    target = port.get("targetPort")
    names = [e.get("name") for e in declared if target in (e.get("name"), e["containerPort"])]
    if "http" not in (port.get("appProtocol"), *names) and target != 80:
        return None
    return _plain(route, f"port {port['port']} of Service {label(service)} is for plain HTTP")


def _plain(route: Route, why: str) -> Finding:
    cause = (
        f"Ingress {label(route.ingress)} has the annotation {PREFIX}{PROTOCOL}: HTTPS, but {why}"
    )
    path = "metadata", "annotations", PREFIX + PROTOCOL
    return _about(FindingKind.INGRESS_BACKEND, route.ingress, cause, "Use plain HTTP", path, "HTTP")


def why_tls_is_used(service: Object, evidence: Evidence) -> Finding | None:
    """Explain why the controller starts TLS with a Service that replies in plain text."""
    for route in (route for each in evidence.all("Ingress") for route in routes_of(each)):
        if route.uses_tls and service in (existing_backend(route, evidence) or ()):
            return _plain(route, f"Service {label(service)} replies in plain text")
    return None


def _missing_backend(route: Route, evidence: Evidence) -> Finding | None:
    """Explain that a route's Service, or the port of that Service, does not exist."""
    ingress, wanted = route.ingress, route.backend.get("service")
    if not wanted:
        return None
    name, namespace, kind = wanted["name"], namespace_of(ingress), FindingKind.INGRESS_BACKEND
    service = evidence.get("Service", name, namespace)
    if service is None:
        cause = f"Ingress {label(ingress)} sends to Service {name}, which does not exist"
        near = similar_service(name, namespace, evidence)
        if others := services_named(name, evidence):
            cause, near = f"{cause} in its namespace; there is one in {namespace_of(others[0])}", ""
        cause += f"; there is a Service {near}" if near else ""
        path = (*route.field, "service", "name")
        return _about(kind, ingress, cause, "Correct the backend", path, near)
    if not (ports := ports_of(service)):
        return None
    has = listed(f"{e['port']} ({e['name']})" if e.get("name") else e["port"] for e in ports)
    cause = (
        f"Ingress {label(ingress)} sends to port {route.port} of Service {name}, "
        f"which has only {has}"
    )
    meant = [
        each["port"] for each in ports if each.get("targetPort") == route.port or not ports[1:]
    ]
    remedy = f"Set the backend's port to {listed(meant) or 'one of these'}"
    value = {"number": meant[0]} if len(meant) == 1 else None
    return _about(kind, ingress, cause, remedy, (*route.field, "service", "port"), value)


def _backend_problem(route: Route, evidence: Evidence) -> Finding | None:
    if (backend := existing_backend(route, evidence)) is None:
        return _missing_backend(route, evidence)
    found = port_problem(*backend, evidence)
    return found and with_effect(found, f"Ingress {label(route.ingress)} cannot reach its backend")


def why_request_failed(host: str, path: str, status: int, evidence: Evidence) -> Finding | None:
    """Explain the error status with which the Ingress controller responded to a request."""
    ingresses = sorted(evidence.all("Ingress"), key=lambda e: e["metadata"]["creationTimestamp"])
    routes, host = [route for each in ingresses for route in routes_of(each)], host.lower()
    hosts, candidates = [each.host for each in routes], routes_at(routes, host)
    served = [each for each in candidates if not class_problem(each.ingress, evidence)]
    path = path.partition("?")[0] or "/"
    matching = [each for each in served if each.matches(path)]
    options = (options_of(each.ingress) for each in served)
    if any(each.get("use-regex") or each.get("rewrite-target") for each in options):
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
    cause = f"No Ingress has a rule for the host {host}"
    cause += f"; there are rules for {listed(hosts)}" if hosts else ""
    remedy = "Request a host that has a rule, or add one; see: kubectl get ingresses -A"
    return Finding(FindingKind.INGRESS_HOST, Depth.SERVICE, cause, remedy, Subject("Address", host))
