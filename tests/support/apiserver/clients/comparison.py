"""Makes a client's call on two API servers with the same objects, and describes what differs.

A client's module has ``connect(kubeconfig)``, a context manager, and ``CALLS``, a table of calls by
the resource that they use.  A call gets the connection and a namespace that holds ``SEEDS``.
"""

from __future__ import annotations

import inspect
import itertools
import json
import re
from typing import TYPE_CHECKING, Any, Final

import yaml

from tests.support.apiserver.api_comparison import differences
from tests.support.apiserver.api_servers import TOKEN
from tests.support.harness import wait_for

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from pathlib import Path

    from tests.support.apiserver.api_comparison import Obj, Servers
    from tests.support.apiserver.real_apiserver import Client

    type Call = Callable[[Any, str], Any]
    type Calls = dict[str, dict[str, Call]]

GROUP: Final = "example.org"
FINALIZER: Final = "example.org/clean-up"
_DEFINITION: Final = """
metadata: {name: widgets.example.org}
spec:
  group: example.org
  scope: Namespaced
  names: {plural: widgets, singular: widget, kind: Widget}
  versions:
  - name: v1
    served: true
    storage: true
    selectableFields: [{jsonPath: .spec.color}]
    subresources:
      status: {}
      scale: {specReplicasPath: .spec.shards, statusReplicasPath: .status.shards}
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            properties: {shards: {type: integer}, replicas: {type: integer}, color: {type: string}}
          status: {type: object, x-kubernetes-preserve-unknown-fields: true}
"""
_PREFIXES: Final = {"deployments": "/apis/apps/v1", "widgets": f"/apis/{GROUP}/v1"}
# What each server chooses for itself.  Only their presence is compared.
_CHOSEN: Final = frozenset({
    "uid", "resourceVersion", "creationTimestamp", "deletionTimestamp", "time", "continue",
    "lastTransitionTime", "token", "expirationTimestamp",
})  # fmt: skip
# Also in the keys of managedFields.
_UID: Final = re.compile(r"[0-9a-f]{8}-[-0-9a-f]{27}")
_numbers = itertools.count()


def _object(version: str, kind: str, name: str, **fields: Any) -> Obj:
    metadata = {"name": name, "labels": {"app": name}, **fields.pop("metadata", {})}
    return {"apiVersion": version, "kind": kind, "metadata": metadata, **fields}


def config_map(name: str, value: str = "1", **metadata: Any) -> Obj:
    return _object("v1", "ConfigMap", name, data={"key": value}, metadata=metadata)


def deployment(name: str, image: str = "nginx:1") -> Obj:
    labels, containers = {"app": name}, [{"name": "main", "image": image}]
    template = {"metadata": {"labels": labels}, "spec": {"containers": containers}}
    spec = {"replicas": 2, "selector": {"matchLabels": labels}, "template": template}
    return _object("apps/v1", "Deployment", name, spec=spec)


def widget(name: str, color: str = "red", **metadata: Any) -> Obj:
    spec = {"shards": 3, "replicas": 7, "color": color}
    return _object(f"{GROUP}/v1", "Widget", name, spec=spec, metadata=metadata)


def sidecar() -> Obj:
    """A strategic merge patch that adds a container to a Deployment."""
    return {"spec": {"template": {"spec": {"containers": [{"name": "side", "image": "side:1"}]}}}}


_ACCOUNT: Final = _object("v1", "ServiceAccount", "default", automountServiceAccountToken=False)
_POD: Final = {"nodeName": "node", "containers": [{"name": "main", "image": "nginx:1"}]}
SEEDS: Final = {
    "configmaps": [config_map(name) for name in "abc"],
    "deployments": [deployment("a")],
    "pods": [_object("v1", "Pod", "a", spec=_POD)],
    "serviceaccounts": [],
    "widgets": [widget("a", finalizers=[FINALIZER]), widget("b", "blue")],
}


def _collection(plural: str, namespace: str) -> str:
    return f"{_PREFIXES.get(plural, '/api/v1')}/namespaces/{namespace}/{plural}"


def define_widgets(server: Client) -> None:
    path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
    assert server.send("POST", path, yaml.safe_load(_DEFINITION)).status == 201
    wait_for("widgets are served", lambda: server.send("GET", _PREFIXES["widgets"]).status == 200)


def kubeconfig(server: Client, directory: Path) -> str:
    """Write the kubeconfig of a server, and return its path."""
    cluster = {"server": f"https://127.0.0.1:{server.port}", "certificate-authority": server.ca}
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "test",
        "clusters": [{"name": "test", "cluster": cluster}],
        "users": [{"name": "test", "user": {"token": TOKEN}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
    }
    path = directory / f"kubeconfig-{server.port}"
    path.write_text(json.dumps(config))
    return str(path)


async def compare(
    servers: Servers, connections: Sequence[Any], plural: str, call: Call
) -> list[str]:
    """Return the differences in a call's result, and in the objects afterwards."""
    namespace, outcomes = f"call-{next(_numbers)}", []
    for server, connection in zip(servers, connections, strict=True):
        _seed(server, plural, namespace)
        result = call(connection, namespace)
        result = await result if inspect.isawaitable(result) else result
        objects = server.send("GET", _collection(plural, namespace)).body["items"]
        by_name = {each["metadata"]["name"]: each for each in objects}
        outcomes.append(_comparable({"result": result, "objects": by_name}))
    return list(differences(*outcomes))


def _seed(server: Client, plural: str, namespace: str) -> None:
    posts = [("/api/v1/namespaces", {"metadata": {"name": namespace}})]
    if plural in ("pods", "serviceaccounts"):
        posts.append((_collection("serviceaccounts", namespace), _ACCOUNT))
    posts += [(f"{_collection(plural, namespace)}?fieldManager=seed", o) for o in SEEDS[plural]]
    for path, obj in posts:
        response = server.send("POST", path, obj)
        assert response.status == 201, response


def _comparable(value: Any) -> Any:
    if isinstance(value, list | tuple):
        return [_comparable(each) for each in value]
    if isinstance(value, str) and value.startswith('{"'):
        return json.loads(value)  # kopf's copy of an object, with the server's order of keys
    if not isinstance(value, dict):
        return value
    found = {
        _UID.sub("UID", key): bool(each) if key in _CHOSEN else _comparable(each)
        for key, each in value.items()
        # No client tells an unset time, which older releases write as null, from a missing one.
        if each is not None or key not in _CHOSEN
    }
    if "managedFields" in found:  # their order depends on the second of each write
        found["managedFields"] = {
            f"{each['manager']} {each['operation']} {each.get('subresource', '')}": each
            for each in found["managedFields"]
        }
    return found
