"""Writes the ServiceL2Status and ServiceBGPStatus objects of one speaker pod."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.metallb.state import BGP, LAYER_2
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.meta import join_key, labels_of, uid_of
from podwire.emulator.kube.client.resource import Resource
from podwire.emulator.kube.metallb.kinds import GROUP

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.agents.metallb.state import Announced
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient

_RESOURCES: Final = {
    LAYER_2: Resource(GROUP, "v1beta1", "servicel2statuses", "ServiceL2Status", True),
    BGP: Resource(GROUP, "v1beta1", "servicebgpstatuses", "ServiceBGPStatus", True),
}
_PREFIXES: Final = {LAYER_2: "l2-", BGP: "bgp-"}
_NODE: Final = f"{GROUP}/node"
_NAME: Final = f"{GROUP}/service-name"
_NAMESPACE: Final = f"{GROUP}/service-namespace"


async def write_statuses(
    client: RestClient, pod: Object, protocol: str, services: Mapping[str, Announced]
) -> None:
    """Make the pod's objects match its ``services``, and delete those of nodes that it replaced."""
    resource, namespace, node = _RESOURCES[protocol], namespace_of(pod), pod["spec"]["nodeName"]
    selector = _NODE if protocol == LAYER_2 else f"{_NODE}={node}"
    try:
        found = (await client.list(resource, namespace, label_selector=selector)).items
    except ApiError as error:
        if error.is_not_found:  # older releases do not define the kind
            return
        raise
    kept: dict[str, Object] = {}
    for obj in found:
        labels = labels_of(obj)
        key = join_key(labels.get(_NAMESPACE, ""), labels.get(_NAME, ""))
        owners = [each["uid"] for each in obj["metadata"].get("ownerReferences") or ()]
        if key in services and key not in kept and uid_of(pod) in owners:
            kept[key] = obj
        elif labels[_NODE] == node or (key in services and services[key].is_appointed):
            await client.delete(resource, namespace, name_of(obj))
    for key, announced in services.items():
        obj = kept.get(key) or await client.create(resource, _new_object(pod, protocol, key))
        if obj.get("status") != (status := _status(node, protocol, key, announced)):
            await client.update(resource, {**obj, "status": status}, subresource="status")


def _new_object(pod: Object, protocol: str, key: str) -> Object:
    namespace, _, name = key.partition("/")
    owner = {"apiVersion": "v1", "kind": "Pod", "name": name_of(pod), "uid": uid_of(pod)}
    metadata = {
        "generateName": _PREFIXES[protocol],
        "namespace": namespace_of(pod),
        "labels": {_NODE: pod["spec"]["nodeName"], _NAME: name, _NAMESPACE: namespace},
        "ownerReferences": [owner],
    }
    kind = _RESOURCES[protocol].kind
    return {"apiVersion": f"{GROUP}/v1beta1", "kind": kind, "metadata": metadata, "spec": {}}


def _status(node: str, protocol: str, key: str, announced: Announced) -> Object:
    namespace, _, name = key.partition("/")
    status: Object = {"node": node, "serviceName": name, "serviceNamespace": namespace}
    if protocol == BGP:
        status["peers"] = [*announced.through]
    elif announced.through:
        status["interfaces"] = [{"name": each} for each in announced.through]
    return status
