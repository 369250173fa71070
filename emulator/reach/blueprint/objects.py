"""Copies namespaces, service accounts, Services and endpoints without what a server added; pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.objects import copy_json, dig, items, name_of, namespace_of
from podwire.emulator.kube.client.meta import annotations_of, key_of, labels_of, service_key_of
from podwire.emulator.net.addr import format_ip
from podwire.emulator.reach.blueprint.cluster_file import API_SERVICE, cluster_ip
from podwire.emulator.reach.inputs.model import group_of

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.reach.inputs.model import Inputs

# An object's API group, kind, namespace and name.
Identity = tuple[str, str, str, str]

POD_SECURITY: Final = "pod-security.kubernetes.io/enforce"
_MANAGED_BY: Final = "endpointslice.kubernetes.io/managed-by"
_TOPOLOGY: Final = (
    "service.kubernetes.io/topology-mode",
    "service.kubernetes.io/topology-aware-hints",
)


def identity(obj: Object) -> Identity:
    """Return what distinguishes an object from all others."""
    return group_of(obj), obj["kind"], namespace_of(obj), name_of(obj)


def plain(obj: Object, *fields: str) -> Object:
    """Return a copy with only the name, the labels and some top-level fields."""
    metadata = {k: v for k, v in obj["metadata"].items() if k in ("name", "namespace", "labels")}
    kept = {key: obj[key] for key in ("apiVersion", "kind", *fields) if key in obj}
    copy: Object = copy_json({**kept, "metadata": metadata})
    return copy


def scopes(
    inputs: Inputs,
    objects: Sequence[Object],
    annotate: Callable[[Mapping[str, str], None], dict[str, str]],
    *,
    keeps_security: bool,
) -> tuple[list[Object], list[Object]]:
    """Return the namespaces and the service accounts: the input's, and those that are missing."""
    accounts = {key_of(each): plain(each) for each in inputs.of_kind("ServiceAccount", "")}
    for obj in objects:
        spec = dig(obj, "spec", "template", "spec") or obj.get("spec") or {}
        if name := spec.get("serviceAccountName"):
            account = _new("ServiceAccount", name=name, namespace=namespace_of(obj))
            accounts.setdefault(key_of(account), account)
    names = {namespace_of(each) for each in (*objects, *accounts.values())} - {""}
    namespaces = {name: _new("Namespace", name=name) for name in sorted(names)}
    for given in inputs.of_kind("Namespace", ""):
        metadata = namespaces.setdefault(name_of(given), _new("Namespace", name=name_of(given)))[
            "metadata"
        ]
        metadata["labels"] = {
            k: v for k, v in labels_of(given).items() if keeps_security or k != POD_SECURITY
        }
        metadata["annotations"] = annotate(annotations_of(given), None)
    return list(namespaces.values()), list(accounts.values())


def _new(kind: str, **metadata: str) -> Object:
    return {"apiVersion": "v1", "kind": kind, "metadata": metadata}


def service_stages(services: Sequence[Object], inputs: Inputs) -> list[list[Object]]:
    """Return the Services, first those that request a port or an address; then the endpoints."""
    stages: list[list[Object]] = [[], [], []]
    for service in (_service(each) for each in services if key_of(each) != API_SERVICE):
        has_ports = any(each.get("nodePort") for each in items(service, "spec", "ports"))
        stages[0 if has_ports else 1 if "clusterIP" in service["spec"] else 2].append(service)
    manual = {key_of(each) for each in services if not each["spec"].get("selector")} - {API_SERVICE}
    endpoints = {
        key_of(e): plain(e, "subsets")
        for e in inputs.of_kind("Endpoints", "")
        if key_of(e) in manual
    }
    slices = []
    for given in inputs.of_kind("EndpointSlice"):
        key, copy = service_key_of(given), plain(given, "addressType", "endpoints", "ports")
        is_mirror = "mirroring" in copy["metadata"].get("labels", {}).pop(_MANAGED_BY, "")
        if key in manual and not (is_mirror and key in endpoints):
            slices.append(copy)
    return [*stages, [*endpoints.values(), *slices]]


def _service(given: Object) -> Object:
    """Return a Service with only IPv4; ``status`` has the addresses of its load balancer."""
    service = plain(given, "spec")
    spec = service["spec"]
    service["metadata"]["annotations"] = {
        k: v for k, v in annotations_of(given).items() if k in _TOPOLOGY
    }
    is_headless = "None" in (spec.get("clusterIP"), *items(spec, "clusterIPs"))
    for key in ("clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy"):
        spec.pop(key, None)
    if (address := cluster_ip(given)) or is_headless:
        spec["clusterIP"] = format_ip(address) if address else "None"
    ingress = items(given, "status", "loadBalancer", "ingress")
    ingress = ingress or ([{"ip": spec["loadBalancerIP"]}] if spec.get("loadBalancerIP") else [])
    if ingress and spec.get("type") == "LoadBalancer":
        spec.pop("loadBalancerIP", None)
        service["status"] = {"loadBalancer": {"ingress": ingress}}
    return service
