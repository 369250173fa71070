"""Builds NetworkPolicies and the flows that they decide about, without a cluster."""

from __future__ import annotations

from typing import Any

from podwire.agents.networkpolicy.core.flows import End, Flow

Object = dict[str, Any]


def network_policy(name: str = "guard", namespace: str = "shop", **spec: Any) -> Object:
    return {"metadata": {"name": name, "namespace": namespace}, "spec": spec}


def match(**labels: str) -> Object:
    return {"matchLabels": labels}


def expression(key: str, operator: str, *values: str) -> Object:
    return {"matchExpressions": [{"key": key, "operator": operator, "values": list(values)}]}


def pod_end(
    name: str,
    *,
    ip: str = "10.0.0.1",
    port: int = 0,
    namespace: str = "shop",
    labels: dict[str, str] | None = None,
    namespace_labels: dict[str, str] | None = None,
    ports: list[Object] | None = None,
) -> End:
    """Return a pod whose only label is ``app=NAME``, unless ``labels`` are given."""
    if labels is None:
        labels = {"app": name}
    pod = {
        "metadata": {"name": name, "namespace": namespace, "labels": labels},
        "spec": {"containers": [{"ports": ports}]},
    }
    return End(name, ip, port, pod, namespace_labels)


def ingress(source: End | None = None, *, port: int = 80, protocol: str = "tcp") -> Flow:
    """Return a flow that arrives at the pod ``api``, whose TCP port 8080 is named ``http``."""
    api = pod_end("api", ip="10.0.0.2", port=port, ports=[{"name": "http", "containerPort": 8080}])
    return Flow("ingress", protocol, source or pod_end("web"), api)
