"""The resources of Gateway API, and the names of the built-in implementation."""

from __future__ import annotations

from typing import Final

from podwire.emulator.kube.client.addon_kinds import GATEWAY_GROUP as GROUP
from podwire.emulator.kube.client.resource import Resource

CLASSES: Final = Resource(GROUP, "v1", "gatewayclasses", "GatewayClass", False)
GATEWAYS: Final = Resource(GROUP, "v1", "gateways", "Gateway", True)
ROUTES: Final = Resource(GROUP, "v1", "httproutes", "HTTPRoute", True)
GRANTS: Final = Resource(GROUP, "v1", "referencegrants", "ReferenceGrant", True)
RESOURCES: Final = (CLASSES, GATEWAYS, ROUTES, GRANTS)

CLASS_NAME: Final = "podwire"
CONTROLLER_NAME: Final = "podwire.dev/gateway-controller"
# Each Gateway has a Deployment and a Service in this namespace.
PROXY_NAMESPACE: Final = "podwire-gateway"
# The annotation of that Deployment, its pods and that Service.  Its value is the Gateway's
# "namespace/name", which may be too long for a label.
GATEWAY_ANNOTATION: Final = "podwire.dev/gateway"
# The label with which controllers mark the objects that they create for a Gateway.
GATEWAY_NAME_LABEL: Final = "gateway.networking.k8s.io/gateway-name"
