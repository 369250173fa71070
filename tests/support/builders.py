"""Builds pods and Services for tests.

``pod`` and ``service`` return manifests, as a user writes them.  ``stored_pod``, ``running_pod``
and ``stored_service`` add what a cluster would, for the tests of components that read objects.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Sequence

Object = dict[str, Any]

# The command of a container that only has to keep running.
SLEEP = ("sleep", "86400")


def pod(
    name: str = "web",
    node: str = "",
    *,
    image: str = "nginx",
    command: Sequence[str] = (),
    args: Sequence[str] = (),
    cpu: str = "",
    memory: str = "",
    container: Object | None = None,
    app: str = "",
    labels: Object | None = None,
    namespace: str = "",
    annotations: Object | None = None,
    metadata: Object | None = None,
    **spec: Any,
) -> Object:
    """Return a pod with the container "main" and the label ``app``, which defaults to its name.

    ``cpu`` and ``memory`` are requests, and ``labels`` replaces the label ``app``.  ``container``
    and ``metadata`` add or replace fields there, as other keywords do in the ``spec``.
    """
    main = _nonempty(name="main", image=image, command=[*command], args=[*args])
    if requests := _nonempty(cpu=cpu, memory=memory):
        main["resources"] = {"requests": requests}
    if labels is None:
        labels = {"app": app or name}
    identity = _nonempty(name=name, namespace=namespace, labels=labels, annotations=annotations)
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": identity | (metadata or {}),
        "spec": _nonempty(nodeName=node, containers=[main | (container or {})]) | spec,
    }


def service(
    name: str = "web",
    app: str = "",
    *,
    port: int = 80,
    target_port: int | str = 0,
    node_port: int = 0,
    labels: Object | None = None,
    namespace: str = "",
    annotations: Object | None = None,
    metadata: Object | None = None,
    **spec: Any,
) -> Object:
    """Return a Service with one port that selects the label ``app``, which defaults to its name.

    ``metadata`` adds or replaces fields there, as other keywords do in the ``spec``.
    """
    identity = _nonempty(name=name, namespace=namespace, labels=labels, annotations=annotations)
    ports = [_nonempty(port=port, targetPort=target_port, nodePort=node_port)]
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": identity | (metadata or {}),
        "spec": {"selector": {"app": app or name}, "ports": ports} | spec,
    }


def stored_pod(name: str = "web", node: str = "", *, owner: str = "", **fields: Any) -> Object:
    """Return a ``pod`` as the API server stores it; ``owner`` is its controller's name and uid."""
    result = _stored(pod(name, node, **fields))
    if owner:
        result["metadata"]["ownerReferences"] = [{"name": owner, "uid": owner, "controller": True}]
    return result


def running_pod(
    name: str = "web",
    node: str = "node-0",
    *,
    phase: str = "Running",
    ready: bool = True,
    since: str = "",
    ip: str = "",
    status: Object | None = None,
    **fields: Any,
) -> Object:
    """Return a ``stored_pod`` with a status; its readiness last changed at the time ``since``."""
    readiness = _nonempty(type="Ready", status=str(ready), lastTransitionTime=since)
    status = _nonempty(phase=phase, podIP=ip, conditions=[readiness]) | (status or {})
    return stored_pod(name, node, **fields) | {"status": status}


def stored_service(name: str = "web", **fields: Any) -> Object:
    """Return a ``service`` as the API server stores it, but without an allocated address."""
    return _stored(service(name, **fields))


def load_balancer(*addresses: str, **fields: Any) -> Object:
    """Return a ``stored_service`` of type LoadBalancer that has been assigned ``addresses``."""
    result = stored_service(**{"type": "LoadBalancer"} | fields)
    if addresses:
        result["status"] = {"loadBalancer": {"ingress": [{"ip": each} for each in addresses]}}
    return result


def _stored(manifest: Object) -> Object:
    """Add the namespace "default", the name as the uid and the version 7, unless they are set."""
    metadata = manifest["metadata"]
    defaults = {"namespace": "default", "uid": metadata["name"], "resourceVersion": "7"}
    return manifest | {"metadata": defaults | metadata}


def _nonempty(**fields: Any) -> Object:
    return {key: value for key, value in fields.items() if value}
