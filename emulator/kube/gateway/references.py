"""Resolves references to backends and certificates, under the rules of ReferenceGrants."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.kube.client.addon_kinds import GATEWAY_GROUP
from podwire.emulator.kube.client.resource import ENDPOINTSLICES, NAMESPACES, SERVICES
from podwire.emulator.kube.gateway import kinds

if TYPE_CHECKING:
    from collections.abc import Callable, Container, Iterable

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource

# The resources that a ``GatewaySnapshot`` reads.
INPUTS: Final = (*kinds.RESOURCES, NAMESPACES, SERVICES, ENDPOINTSLICES)
_PORTS: Final = range(1, 65536)


class GatewayProblem(NamedTuple):
    """The reason and the message of a false condition."""

    reason: str
    message: str


class Backend(NamedTuple):
    """One of a rule's ``backendRefs``; its share gets 500 with a problem, 503 without endpoints."""

    namespace: str
    name: str
    port: int
    weight: int
    problem: GatewayProblem | None = None
    # The addresses and ports of the ready endpoints.
    endpoints: tuple[tuple[str, int], ...] = ()


class GatewaySnapshot:
    """A snapshot of the objects that decide how Gateways route."""

    def __init__(
        self,
        objects: Callable[[Resource], Iterable[Object]],
        secret_problem: Callable[[str, str], str] = lambda namespace, name: "",
    ) -> None:
        """``secret_problem`` returns why a Secret is no certificate, as in "does not exist"."""
        self.secret_problem = secret_problem
        self._objects = {
            resource: {(namespace_of(each), name_of(each)): each for each in objects(resource)}
            for resource in INPUTS
        }
        self._slices: dict[tuple[str, str], list[Object]] = {}
        for each in self.all(ENDPOINTSLICES):
            service = dig(each, "metadata", "labels", "kubernetes.io/service-name")
            self._slices.setdefault((namespace_of(each), service), []).append(each)

    def all(self, resource: Resource) -> Iterable[Object]:
        """Return the objects of a resource."""
        return self._objects[resource].values()

    def get(self, resource: Resource, namespace: str, name: str) -> Object | None:
        """Return one object, or None."""
        return self._objects[resource].get((namespace, name))

    def class_of(self, gateway: Object) -> Object | None:
        """Return a Gateway's class, or None."""
        return self.get(kinds.CLASSES, "", dig(gateway, "spec", "gatewayClassName"))

    def is_built_in(self, gateway: Object) -> bool:
        """Return whether a Gateway's class names the built-in controller."""
        return bool(dig(self.class_of(gateway), "spec", "controllerName") == kinds.CONTROLLER_NAME)

    def endpoints(self, service: Object, port: Object) -> tuple[tuple[str, int], ...]:
        """Return the ready endpoints of a Service's port."""
        found = {
            (address, each["port"])
            for piece in self._slices.get((namespace_of(service), name_of(service)), ())
            for each in items(piece, "ports")
            if (each.get("name") or "") == (port.get("name") or "") and each.get("port") in _PORTS
            for endpoint in items(piece, "endpoints")
            if dig(endpoint, "conditions", "ready") is not False
            for address in endpoint["addresses"][:1]
        }
        return tuple(sorted(found))


def target_of(reference: Object, owner: Object) -> tuple[str, str]:
    """Return the namespace and the name that a reference points to."""
    return reference.get("namespace") or namespace_of(owner), reference.get("name") or ""


def _denial(
    snapshot: GatewaySnapshot, source: tuple[str, str], kind: str, target: tuple[str, str]
) -> str:
    """Return why objects of the kind and namespace ``source`` may not refer to a core object."""
    namespace, name = target
    sender = {"group": GATEWAY_GROUP, "kind": source[0], "namespace": source[1]}
    if namespace == source[1] or any(
        namespace_of(grant) == namespace
        and sender in items(grant, "spec", "from")
        and any(
            not each.get("group") and each.get("kind") == kind and each.get("name", name) == name
            for each in items(grant, "spec", "to")
        )
        for grant in snapshot.all(kinds.GRANTS)
    ):
        return ""
    return (
        f"no ReferenceGrant in the namespace {namespace} lets {source[0]}s of the namespace "
        f"{source[1]} refer to the {kind} {name}"
    )


def _other_kind(reference: Object, expected: str) -> str:
    kind = ".".join(filter(None, (reference.get("kind") or expected, reference.get("group"))))
    return "" if kind == expected else f"{reference.get('name')} is a {kind}, not a {expected}"


def resolve_backend(
    snapshot: GatewaySnapshot, route: Object, reference: Object, unsupported: Container[str] = ()
) -> Backend:
    """Resolve one of a route's ``backendRefs``; ``unsupported`` are values of ``appProtocol``."""
    namespace, name = target = target_of(reference, route)
    backend = Backend(namespace, name, reference.get("port", 0), reference.get("weight", 1))
    if text := _other_kind(reference, "Service"):
        return backend._replace(problem=GatewayProblem("InvalidKind", f"the backend {text}"))
    if text := _denial(snapshot, ("HTTPRoute", namespace_of(route)), "Service", target):
        return backend._replace(problem=GatewayProblem("RefNotPermitted", text))
    service = snapshot.get(SERVICES, namespace, name)
    if service is None:
        text = "does not exist"
    elif dig(service, "spec", "type") == "ExternalName":
        text = "is of type ExternalName, which has no endpoints"
    else:
        for port in items(service, "spec", "ports"):
            if port["port"] == backend.port and port.get("protocol", "TCP") == "TCP":
                if port.get("appProtocol") in unsupported:
                    text = f"the appProtocol {port['appProtocol']} of {name} is not supported"
                    return backend._replace(problem=GatewayProblem("UnsupportedProtocol", text))
                return backend._replace(endpoints=snapshot.endpoints(service, port))
        text = f"has no TCP port {backend.port}"
    problem = GatewayProblem("BackendNotFound", f"the Service {namespace}/{name} {text}")
    return backend._replace(problem=problem)


def certificate_problem(
    snapshot: GatewaySnapshot, gateway: Object, listener: Object
) -> GatewayProblem | None:
    """Return why an HTTPS listener has no certificate, or None."""
    references = items(listener, "tls", "certificateRefs")
    if not references:
        return GatewayProblem(
            "InvalidCertificateRef", "an HTTPS listener needs tls.certificateRefs"
        )
    for reference in references:
        namespace, name = target = target_of(reference, gateway)
        if text := _other_kind(reference, "Secret"):
            return GatewayProblem("InvalidCertificateRef", f"the certificate {text}")
        if text := _denial(snapshot, ("Gateway", namespace_of(gateway)), "Secret", target):
            return GatewayProblem("RefNotPermitted", text)
        if text := snapshot.secret_problem(namespace, name):
            return GatewayProblem("InvalidCertificateRef", f"the Secret {namespace}/{name} {text}")
    return None
