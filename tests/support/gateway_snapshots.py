"""Builds the inputs of Gateway API's pure code, without a cluster."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.emulator.kube.gateway.attachment import attach
from podwire.emulator.kube.gateway.kinds import GATEWAYS
from podwire.emulator.kube.gateway.references import GatewaySnapshot
from tests.support import builders
from tests.support.gateways import Object, listener, resource

if TYPE_CHECKING:
    from podwire.emulator.kube.gateway.attachment import Table

BUILT_IN = "podwire.dev/gateway-controller"
OTHER = "example.test/other"
# The only Secret that exists, in every namespace.
SECRET = "cert"


def snapshot_of(*objects: Object, has_classes: bool = True) -> GatewaySnapshot:
    """Return a snapshot of the objects, and of the classes ``podwire`` and ``other``.

    An object replaces an earlier one of the same kind and name.
    """
    classes = [
        resource("GatewayClass", "podwire", controllerName=BUILT_IN),
        resource("GatewayClass", "other", controllerName=OTHER),
    ]
    everything = [*classes, *objects] if has_classes else objects
    return GatewaySnapshot(
        lambda wanted: [obj for obj in everything if obj["kind"] == wanted.kind],
        lambda _, name: "" if name == SECRET else "does not exist",
    )


def attached(*objects: Object) -> Table:
    """Return the table of the first Gateway among the objects."""
    snapshot = snapshot_of(*objects)
    return attach(snapshot, next(iter(snapshot.all(GATEWAYS))))


def https(name: str, port: int = 443, *, secret: str = SECRET, **more: Any) -> Object:
    return listener(name, port, "HTTPS", tls={"certificateRefs": [{"name": secret}]}, **more)


def service(key: str, *ports: Object, **spec: Any) -> Object:
    """Return a Service, by default with port 80."""
    namespace, _, name = key.rpartition("/")
    spec = {"selector": {}, "ports": [*ports] or [{"port": 80}]} | spec
    return builders.service(name, namespace=namespace or "default", **spec)


def endpoint_slice(key: str, *endpoints: str | Object, ports: Any = ({"port": 3000},)) -> Object:
    """Return a slice of the Service ``key``; a string is the address of a ready endpoint."""
    ready = {"conditions": {"ready": True}}
    obj = resource("EndpointSlice", f"{key}-slice")
    obj["metadata"]["labels"] = {"kubernetes.io/service-name": key.rpartition("/")[2]}
    obj["ports"] = [*ports]
    obj["endpoints"] = [
        {"addresses": [endpoint], **ready} if isinstance(endpoint, str) else endpoint
        for endpoint in endpoints
    ]
    return obj


def ready_service(key: str, address: str = "10.2.0.5") -> tuple[Object, Object]:
    """Return a Service with port 80, and its slice with one ready endpoint on port 3000."""
    return service(key), endpoint_slice(key, address)


def with_metadata(obj: Object, **fields: Any) -> Object:
    return obj | {"metadata": obj["metadata"] | fields}


def with_status(obj: Object, **fields: Any) -> Object:
    return obj | {"status": fields}


def with_address(gateway: Object, *addresses: str) -> Object:
    """Return a Gateway whose controller has published addresses."""
    return with_status(gateway, addresses=[{"value": value} for value in addresses])


def false_condition(type_: str, reason: str = "Bad", message: str = "no") -> Object:
    return {"type": type_, "status": "False", "reason": reason, "message": message}
