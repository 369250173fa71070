"""Builds the objects of manifests and dumps, for the tests of ``reach.blueprint``."""

from __future__ import annotations

from typing import Any

from podwire.apps.reach.blueprint.plan import Blueprint, plan
from podwire.apps.reach.inputs.reader import read
from tests.support import builders

Object = dict[str, Any]
VERSIONS = {
    **dict.fromkeys(("Deployment", "ReplicaSet", "StatefulSet", "DaemonSet"), "apps/v1"),
    **dict.fromkeys(("Job", "CronJob"), "batch/v1"),
    **dict.fromkeys(("NetworkPolicy", "Ingress", "IngressClass"), "networking.k8s.io/v1"),
    "EndpointSlice": "discovery.k8s.io/v1",
    "IPPool": "crd.projectcalico.org/v1",
}


def blueprint_of(
    *objects: Any, file: Object | None = None, is_interactive: bool = False
) -> Blueprint:
    return plan(read(objects), file, is_interactive=is_interactive)


def obj(kind: str, name: str, labels: Object | None = None, **fields: Any) -> Object:
    """``name`` may be ``NAMESPACE/NAME``."""
    namespace, _, name = name.rpartition("/")
    metadata: Object = {"name": name, "labels": labels or {}}
    metadata |= {"namespace": namespace} if namespace else {}
    return {"apiVersion": VERSIONS.get(kind, "v1"), "kind": kind, "metadata": metadata, **fields}


def pod_spec(*ports: Object, **fields: Any) -> Object:
    return {"containers": [{"name": "main", "image": "nginx", "ports": list(ports)}], **fields}


def node(name: str, ip: str, **labels: str) -> Object:
    return obj("Node", name, labels, status={"addresses": [{"type": "InternalIP", "address": ip}]})


def pod(name: str, on: str, ip: str, labels: Object, owner: str = "", **spec: Any) -> Object:
    """A running pod; ``owner`` is ``KIND/NAME``."""
    namespace, _, name = name.rpartition("/")
    made = builders.pod(name, on, namespace=namespace, labels=labels, **spec)
    made["status"] = {"phase": "Running", "podIP": ip}
    if owner:
        kind, owner_name = owner.split("/")
        reference = {"kind": kind, "name": owner_name, "uid": "1", "controller": True}
        made["metadata"]["ownerReferences"] = [{"apiVersion": VERSIONS[kind], **reference}]
    return made


def workload(kind: str, name: str, spec: Object | None = None, **fields: Any) -> Object:
    labels = {"app": name.rpartition("/")[2]}
    template = {"metadata": {"labels": labels}, "spec": spec or pod_spec()}
    if kind not in ("Job", "CronJob"):
        selector = {"matchLabels": labels}
        return obj(kind, name, spec={"selector": selector, "template": template, **fields})
    template["spec"]["restartPolicy"] = "Never"
    job = {"template": template}
    cron = {"schedule": "0 0 1 1 *", "jobTemplate": {"spec": job}}
    return obj(kind, name, spec=(job if kind == "Job" else cron) | fields)


def service(name: str, selector: Object | None, *ports: Object, **spec: Any) -> Object:
    namespace, _, name = name.rpartition("/")
    spec = {"selector": selector or {}, "ports": list(ports)} | spec
    return builders.service(name, namespace=namespace, **spec)


def exported(given: Object) -> Object:
    return given | {"metadata": given["metadata"] | {"uid": "1"}}


def endpoint_slice(name: str, owner: str, address: str, manager: str = "") -> Object:
    labels = {"kubernetes.io/service-name": owner}
    labels |= {"endpointslice.kubernetes.io/managed-by": manager} if manager else {}
    ports, endpoints = [{"name": "", "port": 8080}], [{"addresses": [address]}]
    return obj("EndpointSlice", name, labels, addressType="IPv4", ports=ports, endpoints=endpoints)


def ingress(name: str, host: str, backend: str, port: int = 80, **spec: Any) -> Object:
    target = {"service": {"name": backend, "port": {"number": port}}}
    paths = [{"path": "/", "pathType": "Prefix", "backend": target}]
    return obj("Ingress", name, spec={"rules": [{"host": host, "http": {"paths": paths}}], **spec})


def with_address(given: Object, ip: str) -> Object:
    """A Service or an Ingress whose load balancer has an address."""
    return given | {"status": {"loadBalancer": {"ingress": [{"ip": ip}]}}}


def api_server(cluster_ip: str, ip: str, port: int) -> list[Object]:
    subset = {"addresses": [{"ip": ip}], "ports": [{"name": "https", "port": port}]}
    return [
        service("kubernetes", None, {"name": "https", "port": 443}, clusterIP=cluster_ip),
        obj("Endpoints", "kubernetes", subsets=[subset]),
    ]


def policy(name: str, selector: Object, direction: str, *rules: Object) -> Object:
    spec = {"podSelector": {"matchLabels": selector}, "policyTypes": [direction.title()]}
    return obj("NetworkPolicy", name, spec={**spec, direction: list(rules)})
