"""Builds two applications, web and admin, behind an Ingress controller and a Gateway."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.diagnosis.core.model.attempt import Destination
from podwire.emulator.userland.ingress.core.rules import PREFIX
from tests.support import gateways
from tests.support.diagnosis.evidence import pod, service
from tests.support.diagnosis.services import (
    cluster_with,
    controller_pod,
    ingress,
    ingress_class,
    probe,
    slice_of,
    web_pod,
)
from tests.support.gateway_snapshots import BUILT_IN, with_address

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.attempt import Exchange
    from podwire.diagnosis.core.model.evidence import Evidence
    from tests.support.diagnosis.evidence import Fields

URL = Destination("http://shop.test/cart", "shop.test", 80, "tcp", "http", "/cart")
WEB_IP, ADMIN_IP, NGINX_IP, EDGE_IP = "10.244.1.1", "10.244.0.3", "10.244.0.7", "10.96.0.30"
# Earlier than the default of ``ingress``.
OLD = "2025-01-01T00:00:00Z"
_OF_SELECTOR = {"endpointslice.kubernetes.io/managed-by": "endpointslice-controller.k8s.io"}


def admin_pod(**labels: str) -> Fields:
    """Return a pod with another image than ``web_pod``."""
    spec = {"containers": [{"name": "main", "image": "httpd"}]}
    return pod("admin", ip=ADMIN_IP, labels={"app": "admin"} | labels, spec=spec)


def admin_service(**spec: Any) -> Fields:
    return service("admin", ip="10.96.0.21", **spec)


def alias(name: str, target: str) -> Fields:
    return service(name, ip="", type="ExternalName", externalName=target, selector=None)


def nginx_ingress(**options: str) -> Fields:
    """Return the Ingress shop with annotations such as ``rewrite_target``."""
    annotations = {PREFIX + key.replace("_", "-"): value for key, value in options.items()}
    return ingress(annotations=annotations)


def custom(obj: Fields) -> Fields:
    """Return an object of Gateway API with the kind under which the evidence has it."""
    return obj | {"kind": f"{obj['kind']}.{gateways.GROUP}"}


def edge(*listeners: Fields) -> Fields:
    """Return the Gateway at ``EDGE_IP``, by default with a listener on port 80."""
    gateway = gateways.gateway("edge", *listeners or [gateways.listener("http")])
    return custom(with_address(gateway, EDGE_IP))


def route(*rules: Fields, name: str = "shop", host: str = "shop.test", **fields: Any) -> Fields:
    """Return an HTTPRoute of that Gateway, by default with a rule for the Service web."""
    return custom(gateways.route(name, *rules or [gateways.rule("web")], host=host, **fields))


def site(*objects: Fields, **fields: Any) -> Evidence:
    """Return the cluster, without any rule; ``objects`` are added, or replace their namesakes."""
    web = service("web"), web_pod(), slice_of(web_pod())
    admin = admin_service(), admin_pod(), slice_of(admin_pod(), service="admin")
    for *_, endpoints in (web, admin):
        endpoints["metadata"]["labels"] |= _OF_SELECTOR
    gateway_class = custom(gateways.resource("GatewayClass", "podwire", controllerName=BUILT_IN))
    proxies = ingress_class(), controller_pod(), gateway_class, edge()
    by_name = {
        (obj["kind"], obj["metadata"].get("namespace"), obj["metadata"]["name"]): obj
        for obj in (*web, *admin, *proxies, *objects)
    }
    return cluster_with(*by_name.values(), **fields)


def reply(ip: str, status: int = 200, body: str = "", result: str = "ok") -> Exchange:
    """Return the response of the server at an address."""
    return probe(result=result, to=(ip, 80), purpose="request", http_status=status, body=body)
