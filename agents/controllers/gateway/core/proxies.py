"""Plans the Deployment and the Service of each Gateway, and the account that their pods share.

As ``kubectl apply`` does, the controller records the fields that it wrote in an annotation, and
compares what it wants with that record instead of with the object.  So users may scale a Deployment
or annotate a Service, and the controller does not undo it.
"""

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
from podwire.emulator.kube.gateway.kinds import (
    GATEWAY_ANNOTATION,
    GATEWAY_NAME_LABEL,
    PROXY_NAMESPACE,
)
from podwire.emulator.kube.gateway.references import INPUTS

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.agents.controllers.shared.core.actions import Action
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.gateway.attachment import Table

NAME: Final = "podwire-gateway"
IMAGE: Final = "podwire.dev/gateway:v1"
# The annotation with the fields that the controller last wrote, as JSON.
_APPLIED: Final = "podwire.dev/last-applied"
_FIRST_HEALTH_PORT: Final = 10254
_MAX_LABEL_CHARS: Final = 63
# The two parts of a proxy's name, which together fit into a DNS label.
_MAX_READABLE_CHARS: Final = 50
_DIGEST_CHARS: Final = 6


def proxy_name(gateway: Object) -> str:
    """Return the name of a Gateway's Deployment and Service: a unique DNS label."""
    readable = f"{namespace_of(gateway)}-{name_of(gateway)}".replace(".", "-")
    # The name of a Service must begin with a letter.
    if not readable[0].isalpha():
        readable = f"gateway-{readable}"
    # The digest separates names that are shortened, and "a/b-c" from "a-b/c".
    digest = hashlib.sha256(key_of(gateway).encode()).hexdigest()
    return f"{readable[:_MAX_READABLE_CHARS]}-{digest[:_DIGEST_CHARS]}"


def ports_of(table: Table) -> list[int]:
    """Return the ports of the listeners that can serve; a Gateway without any has no proxy."""
    if table.problem:
        return []
    return sorted({listener.port for listener in table.listeners if not listener.problem})


def plan_account() -> list[Create]:
    """Return the requests that create the namespace, and an account for the proxies' reads."""
    rules = [
        {"apiGroups": [resource.group], "resources": [resource.plural], "verbs": ["list", "watch"]}
        for resource in (*INPUTS, SECRETS)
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
    """Yield the changes to either the Deployments or the Services, each with the object's name."""
    # Objects without the annotation are not the controller's.
    unneeded = {name_of(obj): obj for obj in existing if _APPLIED in annotations_of(obj)}
    for table in tables:
        if not ports_of(table):
            continue
        name = proxy_name(table.gateway)
        wanted = _deployment(table) if resource == DEPLOYMENTS else _service(table)
        wanted_json = json.dumps(wanted, sort_keys=True)
        wanted["metadata"]["annotations"][_APPLIED] = wanted_json

        current = unneeded.pop(name, None)
        if current is None:
            yield name, _create(resource, name, wanted)
            continue
        applied_json = annotations_of(current)[_APPLIED]
        if applied_json != wanted_json:
            patch = _merge_patch(_parse_applied(applied_json), wanted)
            yield name, Patch(resource, PROXY_NAMESPACE, name, patch)
    for name, obj in unneeded.items():
        yield name, Delete.of(resource, obj)


def _parse_applied(text: str) -> object:
    """Return the fields that were last applied, or none if a user has damaged the annotation."""
    try:
        return json.loads(text)
    except ValueError:
        return {}


def _merge_patch(old: object, new: object) -> object:
    """Return a merge patch that sets ``new`` and removes the keys that only ``old`` has."""
    if not isinstance(old, dict) or not isinstance(new, dict):
        return new
    # In a merge patch, null removes a key.
    patch: dict[str, object] = dict.fromkeys(old)
    for key, value in new.items():
        patch[key] = _merge_patch(old.get(key), value)
    return patch


def _create(resource: Resource, name: str, fields: Object) -> Create:
    """Return the request that creates an object, in the proxies' namespace if it needs one."""
    metadata = {**fields.get("metadata", {}), "name": name}
    if resource.namespaced:
        metadata["namespace"] = PROXY_NAMESPACE
    obj = {"apiVersion": resource.api_version, "kind": resource.kind, **fields}
    obj["metadata"] = metadata
    return Create(resource, obj, unless_exists=True)


def _selector(gateway: Object) -> dict[str, str]:
    return {"app.kubernetes.io/name": NAME, "app.kubernetes.io/instance": proxy_name(gateway)}


def _metadata(gateway: Object) -> Object:
    """Return the labels and annotations of ``spec.infrastructure``, with the controller's own."""
    labels = (dig(gateway, "spec", "infrastructure", "labels") or {}) | _selector(gateway)
    if len(name_of(gateway)) <= _MAX_LABEL_CHARS:
        labels[GATEWAY_NAME_LABEL] = name_of(gateway)
    annotations = dig(gateway, "spec", "infrastructure", "annotations") or {}
    return {"labels": labels, "annotations": annotations | {GATEWAY_ANNOTATION: key_of(gateway)}}


def _service(table: Table) -> Object:
    """Return the fields of the Service that gives a Gateway its address."""
    ports = [{"name": f"port-{port}", "port": port, "targetPort": port} for port in ports_of(table)]
    spec = {
        "type": "LoadBalancer",
        "selector": _selector(table.gateway),
        "ports": ports,
        "ipFamilyPolicy": "PreferDualStack",
    }
    return {"metadata": _metadata(table.gateway), "spec": spec}


def _deployment(table: Table) -> Object:
    """Return the fields of the Deployment that runs a Gateway's proxy."""
    gateway = table.gateway
    health_port = _FIRST_HEALTH_PORT
    while health_port in ports_of(table):
        health_port += 1
    # The container declares no ports, so that a new listener does not replace the pod.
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
