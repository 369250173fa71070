"""Copies namespaces, service accounts and Services without what a server added; pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.apps.reach.blueprint.address_plan import cluster_ip
from podwire.apps.reach.inputs.model import group_of
from podwire.emulator.kube.apimachinery.objects import copy_json, dig, items, name_of, namespace_of
from podwire.emulator.kube.client.meta import SOURCE_RANGES, annotations_of, key_of, labels_of
from podwire.emulator.net.addr import address_or_none, format_ip

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Mapping, Sequence

    from podwire.apps.reach.inputs.model import Inputs
    from podwire.emulator.kube.apimachinery.objects import Object

# An object's API group, kind, namespace and name.
Identity = tuple[str, str, str, str]

POD_SECURITY: Final = "pod-security.kubernetes.io/enforce"
_TOPOLOGY: Final = (
    "service.kubernetes.io/topology-mode",
    "service.kubernetes.io/topology-aware-hints",
)


def identity(obj: Object) -> Identity:
    """Return what distinguishes an object from all others."""
    return group_of(obj), obj["kind"], namespace_of(obj), name_of(obj)


def only_keys(mapping: Mapping[str, Any], keys: Collection[str]) -> dict[str, Any]:
    """Return a copy of a mapping with only some of its keys."""
    return {key: value for key, value in mapping.items() if key in keys}


def without_key(mapping: Mapping[str, Any], omitted: str) -> dict[str, Any]:
    """Return a copy of a mapping without one key."""
    return {key: value for key, value in mapping.items() if key != omitted}


def plain(obj: Object, *fields: str) -> Object:
    """Return a copy with only the name, the labels and some top-level fields."""
    metadata = only_keys(obj["metadata"], ("name", "namespace", "labels"))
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
    """Return the namespaces and the service accounts: the input's, and those that objects need.

    Namespaces keep the label of Pod Security only with ``keeps_security``, since it rejects
    ordinary stand-ins.
    """
    accounts = {key_of(account): plain(account) for account in inputs.of_kind("ServiceAccount", "")}
    for obj in objects:
        spec = dig(obj, "spec", "template", "spec") or obj.get("spec") or {}
        if name := spec.get("serviceAccountName"):
            account = _new("ServiceAccount", name=name, namespace=namespace_of(obj))
            accounts.setdefault(key_of(account), account)

    needed = set(map(namespace_of, (*objects, *accounts.values()))) - {""}
    namespaces = {name: _new("Namespace", name=name) for name in sorted(needed)}
    for given in inputs.of_kind("Namespace", ""):
        namespace = namespaces.setdefault(name_of(given), _new("Namespace", name=name_of(given)))
        labels = dict(labels_of(given))
        if not keeps_security:
            labels.pop(POD_SECURITY, None)
        namespace["metadata"]["labels"] = labels
        namespace["metadata"]["annotations"] = annotate(annotations_of(given), None)
    return list(namespaces.values()), list(accounts.values())


def _new(kind: str, **metadata: str) -> Object:
    return {"apiVersion": "v1", "kind": kind, "metadata": metadata}


def service_stages(services: Sequence[Object]) -> list[list[Object]]:
    """Return the Services in stages.

    Those that request a NodePort or an address come first, so that no other one is assigned it.
    """
    with_balancer, with_node_port, with_address, others = [], [], [], []
    for service in services:
        if "loadBalancerIP" in service["spec"]:
            with_balancer.append(service)
        elif any(port.get("nodePort") for port in items(service, "spec", "ports")):
            with_node_port.append(service)
        elif "clusterIP" in service["spec"]:
            with_address.append(service)
        else:
            others.append(service)
    return [with_balancer, with_node_port, with_address, others]


def copy_service(given: Object) -> Object:
    """Return a Service with only IPv4; ``status`` has the addresses of its load balancer."""
    service = plain(given, "spec")
    service["metadata"]["annotations"] = only_keys(annotations_of(given), _TOPOLOGY)
    spec = service["spec"]
    is_headless = "None" in (spec.get("clusterIP"), *items(spec, "clusterIPs"))
    for key in ("clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy"):
        spec.pop(key, None)
    if address := cluster_ip(given):
        spec["clusterIP"] = format_ip(address)
    elif is_headless:
        spec["clusterIP"] = "None"

    # Load balancers obey this annotation in place of the field, but kube-proxy does not read it.
    annotated = annotations_of(given).get(SOURCE_RANGES, "").strip()
    if annotated and not spec.get("loadBalancerSourceRanges"):
        spec["loadBalancerSourceRanges"] = [cidr.strip() for cidr in annotated.split(",")]

    ingress = items(given, "status", "loadBalancer", "ingress")
    # The API server accepts any text here, such as a variable that is not substituted.
    if not ingress and address_or_none(spec.get("loadBalancerIP") or "") is not None:
        ingress = [{"ip": spec["loadBalancerIP"]}]
    spec.pop("loadBalancerIP", None)
    if ingress and spec.get("type") == "LoadBalancer":
        service["status"] = {"loadBalancer": {"ingress": ingress}}
    return service
