"""Explains why ingress-nginx cannot use the backend of a route, which is one path of an Ingress.

``podwire reach`` also uses ``resolve_backend``, for the routes of any controller.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind, with_effect
from podwire.diagnosis.core.services.target_ports import port_problem
from podwire.diagnosis.core.views.objects import (
    about_service,
    container_ports,
    label,
    listed,
    patch,
    ports_of,
    protocol_of,
    selected_pods,
    services_named,
    show,
    similar_service,
    subject,
)
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.userland.ingress.core.routes import PROTOCOL, routes_of
from podwire.emulator.userland.ingress.core.rules import PREFIX, external_name_of, external_port

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.kube.counterfactuals import Path
    from podwire.emulator.userland.ingress.core.routes import Route

_HTTP_PORT: Final = 80
_PROTOCOL_ANNOTATION: Final = PREFIX + PROTOCOL


class Backend(NamedTuple):
    """The port of a Service to which a proxy sends requests."""

    service: Object
    port: Object


class Resolution(NamedTuple):
    """The Service and the port that a route names; each is None if it does not exist."""

    service: Object | None = None
    port: Object | None = None
    # An ExternalName Service need not list the port, so it may have none without lacking it.
    lacks_port: bool = False
    # The ports whose targetPort the route names instead.
    confused: tuple[Object, ...] = ()


def resolve_backend(
    name: str, namespace: str, wanted: object, evidence: Evidence, protocol: str = ""
) -> Resolution:
    """Look up a Service's port by its number or name, and by its protocol if one is given."""
    service = evidence.get("Service", name, namespace)
    if service is None:
        return Resolution()
    for port in ports_of(service):
        if wanted in (port.get("name"), port["port"]) and protocol in ("", protocol_of(port)):
            return Resolution(service, port)
    if external_name_of(service) and external_port(service, wanted):
        return Resolution(service)
    confused = tuple(port for port in ports_of(service) if port.get("targetPort") == wanted)
    return Resolution(service, lacks_port=True, confused=confused)


def _resolve(route: Route, evidence: Evidence) -> Resolution:
    name = dig(route.backend, "service", "name") or ""
    return resolve_backend(name, namespace_of(route.ingress), route.port, evidence)


def about_ingress(
    kind: FindingKind,
    ingress: Object,
    cause: str,
    advice: str,
    *,
    path: Path = (),
    value: object = None,
) -> Finding:
    """Return a finding about an Ingress.

    The command of its remedy sets the field at ``path`` to ``value``.  If the value is empty, the
    command shows the Ingress instead.
    """
    if value:
        remedy = Remedy(advice, patch(ingress, "ingress", path, value))
    else:
        remedy = Remedy(f"{advice}; see", show(ingress, "ingress"))
    return Finding(kind, Depth.SERVICE, cause, remedy, subject("Ingress", ingress))


def existing_backend(route: Route, evidence: Evidence) -> Backend | None:
    """Return the backend of a route, or None if the Service or its port does not exist."""
    found = _resolve(route, evidence)
    return Backend(found.service, found.port) if found.service and found.port else None


def backend_mismatch(route: Route, evidence: Evidence) -> Finding | None:
    """Explain that a route's backend does not exist, or declares another protocol."""
    backend = existing_backend(route, evidence)
    if backend is None:
        return missing_backend(route, evidence)
    if not route.uses_tls or not _is_for_plain_http(backend, evidence):
        return None
    service, port = backend
    return _unwanted_tls(
        route, f"port {port['port']} of Service {label(service)} is for plain HTTP"
    )


def _is_for_plain_http(backend: Backend, evidence: Evidence) -> bool:
    """Return whether the number, the appProtocol or the container's name of a port implies HTTP."""
    target = backend.port.get("targetPort")
    if target == _HTTP_PORT or backend.port.get("appProtocol") == "http":
        return True
    pods = selected_pods(backend.service, evidence)
    if not pods:
        return False
    for port in container_ports(pods[0]):
        if port.get("name") == "http" and target in ("http", port["containerPort"]):
            return True
    return False


def why_tls_is_used(service: Object, evidence: Evidence) -> Finding | None:
    """Explain why the controller starts TLS with a Service that replies in plain text."""
    for ingress in evidence.all("Ingress"):
        for route in routes_of(ingress):
            backend = existing_backend(route, evidence)
            if route.uses_tls and backend and backend.service == service:
                return _unwanted_tls(route, f"Service {label(service)} replies in plain text")
    return None


def _unwanted_tls(route: Route, contradiction: str) -> Finding:
    """Return the finding that an annotation asks for TLS, which a clause contradicts."""
    cause = (
        f"Ingress {label(route.ingress)} has the annotation {_PROTOCOL_ANNOTATION}: HTTPS, "
        f"but {contradiction}"
    )
    return about_ingress(
        FindingKind.INGRESS_BACKEND,
        route.ingress,
        cause,
        "Use plain HTTP",
        path=("metadata", "annotations", _PROTOCOL_ANNOTATION),
        value="HTTP",
    )


def why_backend_fails(route: Route, evidence: Evidence) -> Finding | None:
    """Explain that a route's backend does not exist, has no endpoints or refuses connections."""
    if finding := _unresolved_alias(route, evidence):
        return finding
    backend = existing_backend(route, evidence)
    if backend is None:
        return missing_backend(route, evidence)
    finding = port_problem(backend.service, backend.port, evidence)
    if finding is None:
        return None
    return with_effect(finding, f"Ingress {label(route.ingress)} cannot reach its backend")


def _unresolved_alias(route: Route, evidence: Evidence) -> Finding | None:
    """Explain an ExternalName backend; if the controller had its address, it would be probed."""
    service = _resolve(route, evidence).service
    if not service or not external_name_of(service) or not external_port(service, route.port):
        return None
    cause = (
        f"Ingress {label(route.ingress)} sends to Service {name_of(service)}, an alias of "
        f"{external_name_of(service)}, for which the controller has found no address"
    )
    remedy = Remedy("Correct its externalName; see", show(service, "service"))
    return about_service(FindingKind.EXTERNAL_NAME, service, cause, remedy)


def missing_backend(route: Route, evidence: Evidence) -> Finding | None:
    """Explain that a route's Service, or the port of that Service, does not exist."""
    reference = route.backend.get("service")
    if not reference:
        # The backend is another kind of resource.
        return None
    found = _resolve(route, evidence)
    if found.service is None:
        return _missing_service(route, reference["name"], evidence)
    if found.lacks_port and ports_of(found.service):
        return _missing_port(route, found.service, found.confused)
    return None


def _missing_service(route: Route, name: str, evidence: Evidence) -> Finding:
    """Explain that a route names a Service that is misspelled or in another namespace."""
    ingress = route.ingress
    cause = f"Ingress {label(ingress)} sends to Service {name}, which does not exist"
    correct_name = ""
    if elsewhere := services_named(name, evidence):
        cause += f" in its namespace; there is one in {namespace_of(elsewhere[0])}"
    elif correct_name := similar_service(name, namespace_of(ingress), evidence):
        cause += f"; there is a Service {correct_name}"
    return about_ingress(
        FindingKind.INGRESS_BACKEND,
        ingress,
        cause,
        "Correct the backend",
        path=(*route.field, "service", "name"),
        value=correct_name,
    )


def _missing_port(route: Route, service: Object, confused: tuple[Object, ...]) -> Finding:
    """Explain that a route names a port which its Service does not have."""
    ports = ports_of(service)
    cause = (
        f"Ingress {label(route.ingress)} sends to port {route.port} of Service {name_of(service)}, "
        f"which has only {listed(map(_describe_port, ports))}"
    )
    # The route probably means the only port, or names a targetPort by mistake.
    numbers = [port["port"] for port in (confused if len(ports) > 1 else ports)]
    return about_ingress(
        FindingKind.INGRESS_BACKEND,
        route.ingress,
        cause,
        f"Set the backend's port to {listed(numbers) or 'one of these'}",
        path=(*route.field, "service", "port"),
        value={"number": numbers[0]} if len(numbers) == 1 else None,
    )


def _describe_port(port: Object) -> str:
    if port.get("name"):
        return f"{port['port']} ({port['name']})"
    return str(port["port"])
