"""The Deployment and the Service of each Gateway, and the account that their pods share."""

from __future__ import annotations

import hashlib
import json
from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.shared.core.actions import Create, Delete, Patch
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.kube.client.meta import annotations_of, key_of
from podwire.emulator.kube.client.resource import (
    CLUSTERROLEBINDINGS,
    CLUSTERROLES,
    DEPLOYMENTS,
    NAMESPACES,
    SECRETS,
    SERVICEACCOUNTS,
)
from podwire.emulator.kube.gateway.kinds import GATEWAY_ANNOTATION, PROXY_NAMESPACE
from podwire.emulator.kube.gateway.references import INPUTS

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.agents.controllers.shared.core.actions import Action
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.gateway.attachment import Table

NAME: Final = "podwire-gateway"
IMAGE: Final = "podwire.dev/gateway:v1"
# What the controller last wrote.  Only that is ever changed, so users may scale or edit the rest.
_APPLIED: Final = "podwire.dev/last-applied"
_FIRST_HEALTH_PORT: Final = 10254
_MAX_LABEL_CHARS: Final = 63


def proxy_name(gateway: Object) -> str:
    """Return the name of a Gateway's Deployment and Service: a unique DNS label."""
    digest = hashlib.sha256(key_of(gateway).encode()).hexdigest()[:6]
    readable = f"{namespace_of(gateway)}-{name_of(gateway)}".replace(".", "-")
    return f"{readable if readable[0].isalpha() else f'gateway-{readable}':.50}-{digest}"


def ports_of(table: Table) -> list[int]:
    """Return the ports of the listeners that can serve; a Gateway without any has no proxy."""
    return [] if table.problem else sorted({e.port for e in table.listeners if not e.problem})


def plan_account() -> list[Create]:
    """Create the namespace, and an account that may read what a proxy needs."""
    rules = [
        {"apiGroups": [each.group], "resources": [each.plural], "verbs": ["list", "watch"]}
        for each in (*INPUTS, SECRETS)
    ]
    role = {"apiGroup": CLUSTERROLES.group, "kind": CLUSTERROLES.kind, "name": NAME}
    account = {"kind": SERVICEACCOUNTS.kind, "name": NAME, "namespace": PROXY_NAMESPACE}
    # The account comes last, because its existence means that all are there.
    return [
        _create(NAMESPACES, PROXY_NAMESPACE, {}),
        _create(CLUSTERROLES, NAME, {"rules": rules}),
        _create(CLUSTERROLEBINDINGS, NAME, {"roleRef": role, "subjects": [account]}),
        _create(SERVICEACCOUNTS, NAME, {}),
    ]


def plan_proxies(
    tables: Iterable[Table], resource: Resource, existing: Iterable[Object]
) -> Iterator[tuple[str, Action]]:
    """Yield the changes to the Deployments or the Services, each with the object's name."""
    left = {name_of(each): each for each in existing if _APPLIED in annotations_of(each)}
    for table in filter(ports_of, tables):
        name = proxy_name(table.gateway)
        wanted = _deployment(table) if resource == DEPLOYMENTS else _service(table)
        applied = json.dumps(wanted, sort_keys=True)
        wanted["metadata"]["annotations"][_APPLIED] = applied
        if (found := left.pop(name, None)) is None:
            yield name, _create(resource, name, wanted)
        elif (before := annotations_of(found)[_APPLIED]) != applied:
            yield name, Patch(resource, PROXY_NAMESPACE, name, _changes(_parsed(before), wanted))
    yield from ((name, Delete.of(resource, each)) for name, each in left.items())


def _parsed(text: str) -> object:
    try:
        return json.loads(text)
    except ValueError:
        return {}


def _changes(old: object, new: object) -> object:
    """Return a merge patch that sets ``new`` and removes the keys that only ``old`` has."""
    if not isinstance(old, dict) or not isinstance(new, dict):
        return new
    return dict.fromkeys(old) | {key: _changes(old.get(key), each) for key, each in new.items()}


def _create(resource: Resource, name: str, fields: Object) -> Create:
    meta = {"name": name} | ({"namespace": PROXY_NAMESPACE} if resource.namespaced else {})
    head = {"apiVersion": resource.api_version, "kind": resource.kind}
    obj = head | fields | {"metadata": fields.get("metadata", {}) | meta}
    return Create(resource, obj, unless_exists=True)


def _selector(gateway: Object) -> dict[str, str]:
    return {"app.kubernetes.io/name": NAME, "app.kubernetes.io/instance": proxy_name(gateway)}


def _metadata(gateway: Object) -> Object:
    labels = (dig(gateway, "spec", "infrastructure", "labels") or {}) | _selector(gateway)
    if len(name_of(gateway)) <= _MAX_LABEL_CHARS:
        labels["gateway.networking.k8s.io/gateway-name"] = name_of(gateway)
    annotations = dig(gateway, "spec", "infrastructure", "annotations") or {}
    return {"labels": labels, "annotations": annotations | {GATEWAY_ANNOTATION: key_of(gateway)}}


def _service(table: Table) -> Object:
    ports = [{"name": f"port-{each}", "port": each, "targetPort": each} for each in ports_of(table)]
    spec = {"type": "LoadBalancer", "selector": _selector(table.gateway), "ports": ports}
    spec["ipFamilyPolicy"] = "PreferDualStack"
    return {"metadata": _metadata(table.gateway), "spec": spec}


def _deployment(table: Table) -> Object:
    """The pod declares no listener's port, so that a new listener does not replace it."""
    gateway, health_port = table.gateway, _FIRST_HEALTH_PORT
    while health_port in ports_of(table):
        health_port += 1
    container = {
        "name": "proxy",
        "image": IMAGE,
        "args": [f"--gateway={key_of(gateway)}", f"--health-port={health_port}"],
        "readinessProbe": {"httpGet": {"path": "/healthz", "port": health_port}},
    }
    pod = {"serviceAccountName": NAME, "containers": [container]}
    template = {"metadata": _metadata(gateway), "spec": pod}
    spec = {"selector": {"matchLabels": _selector(gateway)}, "template": template}
    return {"metadata": _metadata(gateway), "spec": spec}
