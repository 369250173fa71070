"""The entries of Services, their endpoints, and Ingresses."""

from __future__ import annotations

from typing import Final

from podwire.emulator.kube.fields.common import INFORMATIVE, OBJECT, SCTP, reference
from podwire.emulator.kube.fields.entries import (
    Harmless,
    Implemented,
    NotEmulated,
    each_of,
    used_by,
)

_PROXY: Final = "agents.kubeproxy.core.model"
_DNS: Final = "emulator.userland.dns.core.cluster"
_SHARED: Final = "agents.controllers.shared"
_SLICES: Final = "agents.controllers.endpointslice"
_MIRROR: Final = "agents.controllers.endpointslicemirroring"
_BALANCER: Final = "agents.controllers.loadbalancer"
_INGRESS: Final = "emulator.userland.ingress.core.rules"

_SERVICE_PORT: Final = {
    **used_by(_PROXY, "name nodePort port"),
    **used_by(_SHARED, "appProtocol targetPort"),
    "protocol": Implemented(_PROXY, gap=SCTP),
}
_SERVICE_SPEC: Final = {
    **used_by(_PROXY, "clusterIP clusterIPs externalIPs type", ports=_SERVICE_PORT),
    **used_by(_PROXY, "externalTrafficPolicy healthCheckNodePort internalTrafficPolicy"),
    **used_by(_PROXY, "loadBalancerSourceRanges sessionAffinity"),
    **used_by(
        _PROXY, sessionAffinityConfig=used_by(_PROXY, clientIP=used_by(_PROXY, "timeoutSeconds"))
    ),
    **used_by(_DNS, "externalName"),
    **used_by(_SHARED, "selector"),
    **used_by(_SLICES, "publishNotReadyAddresses trafficDistribution"),
    **used_by(_BALANCER, "loadBalancerClass loadBalancerIP"),
    **used_by("agents.apiserver.registry.services", "allocateLoadBalancerNodePorts"),
    **used_by("emulator.kube.apimachinery.kinds.core.servicefamilies", "ipFamilies ipFamilyPolicy"),
}
_BALANCER_ADDRESS: Final = used_by(_PROXY, "ip ipMode") | each_of("hostname ports", INFORMATIVE)
_SERVICE_STATUS: Final = {
    **used_by(_PROXY, loadBalancer=used_by(_PROXY, ingress=_BALANCER_ADDRESS)),
    "conditions": INFORMATIVE,
}
SERVICE: Final = OBJECT | used_by(_PROXY, spec=_SERVICE_SPEC, status=_SERVICE_STATUS)

_HINTS: Final = used_by(_PROXY, forNodes=used_by(_PROXY, "name"), forZones=used_by(_PROXY, "name"))
_ENDPOINT: Final = {
    **used_by(_PROXY, "addresses nodeName", hints=_HINTS),
    **used_by(_PROXY, conditions=used_by(_PROXY, "ready serving terminating")),
    **used_by(_DNS, "hostname", targetRef=reference(_DNS, "kind name")),
    **used_by(_SLICES, "zone"),
    "deprecatedTopology": Harmless("the API server drops it, as Kubernetes does"),
}
_SLICE_PORT: Final = {**used_by(_PROXY, "name port protocol"), "appProtocol": INFORMATIVE}
ENDPOINT_SLICE: Final = OBJECT | used_by(
    _PROXY, "addressType", endpoints=_ENDPOINT, ports=_SLICE_PORT
)

_ADDRESS: Final = used_by(_MIRROR, "hostname ip nodeName", targetRef=reference(_DNS, "kind name"))
_SUBSET: Final = used_by(
    _MIRROR,
    addresses=_ADDRESS,
    notReadyAddresses=_ADDRESS,
    ports=used_by(_MIRROR, "appProtocol name port protocol"),
)
ENDPOINTS: Final = OBJECT | used_by(_MIRROR, subsets=_SUBSET)

_BACKEND: Final = {
    **used_by(_INGRESS, service=used_by(_INGRESS, "name", port=used_by(_INGRESS, "name number"))),
    "resource": NotEmulated("the built-in Ingress controller forwards only to Services"),
}
_PATH: Final = used_by(_INGRESS, "path pathType", backend=_BACKEND)
_INGRESS_SPEC: Final = used_by(
    _INGRESS,
    "ingressClassName",
    defaultBackend=_BACKEND,
    rules=used_by(_INGRESS, "host", http=used_by(_INGRESS, paths=_PATH)),
    tls=used_by(_INGRESS, "hosts secretName"),
)
_INGRESS_ADDRESS: Final = {**used_by(_INGRESS, "hostname ip"), "ports": INFORMATIVE}
_INGRESS_STATUS: Final = used_by(
    "emulator.userland.ingress",
    loadBalancer=used_by("emulator.userland.ingress", ingress=_INGRESS_ADDRESS),
)
INGRESS: Final = {
    **OBJECT,
    **used_by(_INGRESS, spec=_INGRESS_SPEC),
    **used_by("emulator.userland.ingress", status=_INGRESS_STATUS),
}

_CLASS_SPEC: Final = {
    **used_by(_INGRESS, "controller"),
    "parameters": Harmless("they are for the class's controller, and ingress-nginx reads none"),
}
INGRESS_CLASS: Final = OBJECT | used_by(_INGRESS, spec=_CLASS_SPEC)
