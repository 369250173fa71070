"""Services and EndpointSlices that cover the branches of kube-proxy's rules."""

from __future__ import annotations

import itertools
import json
from typing import TYPE_CHECKING, Any, Final

from tests.support.net.translate import translate

if TYPE_CHECKING:
    from collections.abc import Iterator

Object = dict[str, Any]

# The node whose rules are compared, and its zone.
NODE, ZONE = "node-0", "here"
_READY: Final = {"ready": True, "serving": True, "terminating": False}
_DRAINING: Final = {"ready": False, "serving": True, "terminating": True}
_STOPPED: Final = {"ready": False, "serving": False, "terminating": True}
_STARTING: Final = {"ready": False, "serving": False, "terminating": False}


def _endpoint(
    host: int, node: str, conditions: Object = _READY, zone: str = "", for_node: str = ""
) -> Object:
    hints: Object = {"forZones": [{"name": zone}]} if zone else {}
    if for_node:
        hints["forNodes"] = [{"name": for_node}]
    endpoint = {"addresses": [f"10.2.200.{host}"], "nodeName": node, "conditions": conditions}
    return endpoint | ({"hints": hints} if hints else {})


# The endpoints of each slice of a Service.
_BACKENDS: Final[dict[str, list[list[Object]]]] = {
    "none": [],
    "mixed": [[_endpoint(9, NODE), _endpoint(10, "far"), _endpoint(100, NODE, _STARTING)]],
    "remote": [[_endpoint(1, "far")]],
    "draining": [[_endpoint(1, NODE, _DRAINING), _endpoint(2, "far", _DRAINING)]],
    "draining-here": [[_endpoint(1, NODE, _DRAINING), _endpoint(2, "far")]],
    "stopped": [[_endpoint(1, NODE, _STOPPED)]],
    "zoned": [[_endpoint(1, NODE, zone="there"), _endpoint(2, "far", zone=ZONE)]],
}
_RARE_BACKENDS: Final[dict[str, list[list[Object]]]] = {
    "empty": [[]],
    "other-zone": [[_endpoint(1, NODE, zone="there"), _endpoint(2, "far", zone="there")]],
    "half-hinted": [[_endpoint(1, NODE, zone=ZONE), _endpoint(2, "far")]],
    "unready-unhinted": [
        [
            _endpoint(1, NODE, zone=ZONE),
            _endpoint(2, "far", zone="there"),
            _endpoint(3, "far", _STARTING),
        ]
    ],
    "same-node": [[_endpoint(1, NODE, _READY, ZONE, NODE), _endpoint(2, "b", _READY, ZONE, "b")]],
    "other-node": [[_endpoint(1, "a", _READY, ZONE, "a"), _endpoint(2, "b", _READY, "there", "b")]],
    "half-node": [[_endpoint(1, NODE, _READY, ZONE, NODE), _endpoint(2, "b", zone=ZONE)]],
    "no-conditions": [[_endpoint(1, NODE, {}), _endpoint(2, "far", {"ready": False})]],
    "only-terminating": [[_endpoint(1, NODE, {"ready": False, "terminating": True})]],
    "two-slices": [[_endpoint(1, NODE), _endpoint(2, "far")], [_endpoint(2, "far")]],
    "other-protocol": [[_endpoint(1, NODE)]],
}
# With a class, the cluster's load balancer leaves the status to the test.
_BALANCER: Final = {"type": "LoadBalancer", "loadBalancerClass": "example.com/test"}
_LOCAL: Final = {"externalTrafficPolicy": "Local"}
_INTERNAL: Final = {"internalTrafficPolicy": "Local"}
_STICKY: Final = {"sessionAffinity": "ClientIP"}
_RANGES: Final = {"loadBalancerSourceRanges": ["203.0.113.0/25", "198.51.100.7/32"]}
_EXTERNAL_IPS: Final = {"externalIPs": ["192.0.2.2", "192.0.2.1"]}
_SPECS: Final[dict[str, Object]] = {
    "plain": {},
    "internal": _INTERNAL,
    "nodeport": {"type": "NodePort"} | _EXTERNAL_IPS,
    "balancer": _BALANCER | _RANGES,
    "local": _BALANCER | _LOCAL | _STICKY | _EXTERNAL_IPS,
    "all-local": {"type": "NodePort"} | _LOCAL | _INTERNAL,
}
_RARE_SPECS: Final[dict[str, Object]] = {
    "headless": {"clusterIP": "None"},
    "alias": {"type": "ExternalName", "externalName": "example.com"},
    "brief": _STICKY | {"sessionAffinityConfig": {"clientIP": {"timeoutSeconds": 90}}},
    "external-local": _EXTERNAL_IPS | _LOCAL,
    "inner-local": {"type": "NodePort"} | _INTERNAL,
    "no-nodeports": _BALANCER | {"allocateLoadBalancerNodePorts": False},
    "node-in-range": _BALANCER | {"loadBalancerSourceRanges": ["172.17.0.0/16"]},
    "any-source": _BALANCER | {"loadBalancerSourceRanges": ["10.0.0.0/8", "0.0.0.0/0"]},
    "padded-range": _BALANCER | {"loadBalancerSourceRanges": [" 203.0.113.0/24 "]},
    "nested-ranges": _BALANCER | {"loadBalancerSourceRanges": ["10.0.0.0/8", "10.1.0.0/16"]},
    "adjacent-ranges": _BALANCER | {"loadBalancerSourceRanges": ["10.0.0.0/24", "10.0.1.0/24"]},
    "odd-ranges": _BALANCER | {"loadBalancerSourceRanges": ["10.0.1.0/24", "10.0.2.0/24"]},
    "adjacent-hosts": _BALANCER | {"loadBalancerSourceRanges": ["10.0.0.2/32", "10.0.0.3/32"]},
    "ipv4-range": _BALANCER | _RANGES,
    "ipv4-only": {"type": "NodePort"},
    "ipv6-only": {"type": "NodePort"},
    "ipv6-first": {"type": "NodePort"},
    "ipv6-range": _BALANCER | {"loadBalancerSourceRanges": ["2001:db8::/32"]},
    "ipv6-external": {"externalIPs": ["2001:db8::1", "192.0.2.1"]},
}
_FAMILIES: Final[dict[str, Object]] = {
    "ipv4-only": {"ipFamilies": ["IPv4"]},
    "ipv6-only": {"ipFamilies": ["IPv6"]},
    "ipv6-first": {"ipFamilies": ["IPv6", "IPv4"], "ipFamilyPolicy": "RequireDualStack"},
}
_RARE_METADATA: Final[dict[str, Object]] = {
    "other-proxy": {"labels": {"service.kubernetes.io/service-proxy-name": "other"}},
    "only-local": {"annotations": {"service.beta.kubernetes.io/external-traffic": "OnlyLocal"}},
}
_PROTOCOLS: Final = ("TCP", "UDP", "SCTP")


def _cases() -> Iterator[tuple[str, Object, Object, list[list[Object]], tuple[str, ...]]]:
    """Yield the name, metadata, spec, slices and protocols of each Service."""
    for row, (kind, spec) in enumerate(_SPECS.items()):
        for column, (state, slices) in enumerate(_BACKENDS.items()):
            protocols = _PROTOCOLS if state == "mixed" else (_PROTOCOLS[(row + column) % 3],)
            yield f"{kind}-{state}", {}, spec, slices, protocols
    for state, slices in _RARE_BACKENDS.items():
        yield state, {}, {}, slices, ("TCP",)
    for kind, spec in _RARE_SPECS.items():
        yield kind, {}, spec, _BACKENDS["mixed"], ("TCP",)
    for kind, metadata in _RARE_METADATA.items():
        yield kind, metadata, {"type": "NodePort"}, _BACKENDS["mixed"], ("TCP",)


def _dual_stack(values: list[Any]) -> list[Any]:
    """Append the IPv6 counterparts of the values that have IPv4 addresses."""
    translated = json.loads(translate(json.dumps(values), 6))
    return values + [each for each in translated if each not in values]


def objects() -> Iterator[Object]:
    """Yield dual-stack Services, with the status of load balancers, and their EndpointSlices."""
    for obj in _ipv4_objects():
        name, spec = obj["metadata"]["name"], obj.get("spec", {})
        if obj["kind"] == "EndpointSlice":
            other = json.loads(translate(json.dumps(obj), 6)) | {"addressType": "IPv6"}
            other["metadata"]["name"] += "-ipv6"
            yield other
        elif name in _FAMILIES:
            spec |= _FAMILIES[name]
        elif spec.get("type") != "ExternalName":
            spec["ipFamilyPolicy"] = "RequireDualStack"
        for field in ("externalIPs", "loadBalancerSourceRanges"):
            if field in spec and name != "ipv4-range":
                spec[field] = _dual_stack(spec[field])
        if balancer := obj.get("status", {}).get("loadBalancer"):
            balancer["ingress"] = _dual_stack(balancer["ingress"])
        yield obj


def _ipv4_objects() -> Iterator[Object]:
    numbers = itertools.count(1000)
    for index, (name, metadata, spec, slices, protocols) in enumerate(_cases(), 1):
        ports = [
            {"name": each.lower() if len(protocols) > 1 else "", "protocol": each, "port": number}
            for each, number in zip(protocols, numbers, strict=False)
        ]
        service = {
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": {"name": name} | metadata,
            "spec": spec | {"ports": ports},
        }
        if spec.get("type") == "LoadBalancer":
            ingress = [
                {"ip": f"198.18.0.{index}"},
                {"ip": f"198.18.1.{index}", "ipMode": "Proxy"},
                {"hostname": "lb.example.com"},
            ]
            service["status"] = {"loadBalancer": {"ingress": ingress}}
        yield service
        target: Object = {"port": 8080} | ({"protocol": "UDP"} if name == "other-protocol" else {})
        for number, endpoints in enumerate(slices):
            yield {
                "apiVersion": "discovery.k8s.io/v1",
                "kind": "EndpointSlice",
                "metadata": {
                    "name": f"{name}-{number}",
                    "labels": {"kubernetes.io/service-name": name},
                },
                "addressType": "IPv4",
                "ports": [port | target for port in ports],
                "endpoints": endpoints,
            }
