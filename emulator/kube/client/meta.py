"""Reads and writes the metadata of objects; pure."""

from __future__ import annotations

import datetime
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.apimachinery.times import parse_rfc3339, rfc3339
from podwire.emulator.net.addr import Addr, address_or_none, ip_version

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource

# A Service's annotation, which applies if ``loadBalancerSourceRanges`` is empty.
SOURCE_RANGES: Final = "service.beta.kubernetes.io/load-balancer-source-ranges"
# Each replacement of etcd's data adds this to all resource versions.  No etcd reaches such a
# revision, and the last digits of a version still show it.
VERSIONS_PER_EPOCH: Final = 10**12


def uid_of(obj: Mapping[str, Any]) -> str:
    """``metadata.uid``."""
    uid: str = obj["metadata"].get("uid", "")
    return uid


def is_other_history(earlier: str, later: str) -> bool:
    """Return whether etcd's data was replaced between two resource versions of lists.

    The later one is in a new epoch if the API server has noticed that, and may be lower otherwise.
    """
    if not (earlier.isdecimal() and later.isdecimal()):
        return False
    first, second = int(earlier), int(later)
    return second < first or second // VERSIONS_PER_EPOCH != first // VERSIONS_PER_EPOCH


def resource_version(obj: Mapping[str, Any] | None) -> int:
    """``metadata.resourceVersion`` as a number, 0 where there is none.

    Versions of one collection are ordered: they are etcd revisions.
    """
    text = (obj or {}).get("metadata", {}).get("resourceVersion") or "0"
    return int(text) if text.isdigit() else 0


def labels_of(obj: Mapping[str, Any]) -> Mapping[str, str]:
    """``metadata.labels``, never None."""
    return obj["metadata"].get("labels") or {}


def annotations_of(obj: Mapping[str, Any]) -> Mapping[str, str]:
    """``metadata.annotations``, never None."""
    return obj["metadata"].get("annotations") or {}


def key_of(obj: Mapping[str, Any]) -> str:
    """``namespace/name``, or ``name`` for cluster-wide objects, as client-go's caches key."""
    return join_key(namespace_of(obj), name_of(obj))


def service_key_of(endpoint_slice: Mapping[str, Any]) -> str:
    """Return the key of the Service that an EndpointSlice belongs to."""
    name = labels_of(endpoint_slice).get("kubernetes.io/service-name", "")
    return join_key(namespace_of(endpoint_slice), name)


def join_key(namespace: str, name: str) -> str:
    """The key of ``key_of`` from its parts."""
    return f"{namespace}/{name}" if namespace else name


def pod_ips(pod: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the addresses in a pod's status, the primary one first."""
    status = pod.get("status") or {}
    listed = (each.get("ip") for each in status.get("podIPs") or ())
    return tuple(filter(None, dict.fromkeys((status.get("podIP"), *listed))))


def node_ips(node: Mapping[str, Any]) -> tuple[str, ...]:
    """Return a Node's InternalIPs, the primary one first."""
    found = (node.get("status") or {}).get("addresses") or ()
    return tuple(each["address"] for each in found if each.get("type") == "InternalIP")


def ip_of_version(texts: Iterable[str], version: int) -> Addr | None:
    """Return the first valid address of an IP version."""
    found = map(address_or_none, texts)
    return next((ip for ip in found if ip is not None and ip_version(ip) == version), None)


def pod_address_of(pod: Mapping[str, Any], version: int = 4) -> Addr | None:
    """The address of an IP version that a pod's status reports.

    A pod that starts again after a crash of its node should get it again, if it is free: others
    have connections to it, or are just opening them.
    """
    return ip_of_version(pod_ips(pod), version)


def service_versions(service: Mapping[str, Any]) -> tuple[int, ...]:
    """Return the IP versions of a Service, the primary one first; IPv4 if it names none."""
    families = service["spec"].get("ipFamilies") or ("IPv4",)
    return tuple(6 if each == "IPv6" else 4 for each in families)


def is_deleting(obj: Mapping[str, Any]) -> bool:
    """True once ``metadata.deletionTimestamp`` is set."""
    return bool(obj["metadata"].get("deletionTimestamp"))


def controller_of(obj: Mapping[str, Any]) -> Mapping[str, Any] | None:
    """The one owner reference with ``controller: true``, None if there is none."""
    for owner in obj["metadata"].get("ownerReferences") or ():
        if owner.get("controller"):
            found: Mapping[str, Any] = owner
            return found
    return None


def owner_reference(owner: Mapping[str, Any], resource: Resource) -> Object:
    """A controller reference to ``owner``, blocking its foreground deletion."""
    return {
        "apiVersion": resource.api_version,
        "kind": resource.kind,
        "name": name_of(owner),
        "uid": uid_of(owner),
        "controller": True,
        "blockOwnerDeletion": True,
    }


def object_reference(obj: Mapping[str, Any], resource: Resource) -> Object:
    """An ObjectReference, as events and endpoints' targetRef carry."""
    reference: Object = {
        "apiVersion": resource.api_version,
        "kind": resource.kind,
        "name": name_of(obj),
        "uid": uid_of(obj),
    }
    if resource.namespaced:
        reference["namespace"] = namespace_of(obj)
    if version := obj["metadata"].get("resourceVersion"):
        reference["resourceVersion"] = version
    return reference


def parse_time(text: str | None) -> float:
    """Unix seconds of an RFC 3339 time or MicroTime; 0.0 for None, empty or malformed text."""
    return parse_rfc3339(text) or 0.0


def created_at(obj: Mapping[str, Any]) -> float:
    """``metadata.creationTimestamp`` in Unix seconds."""
    return parse_time(obj["metadata"].get("creationTimestamp"))


def format_time(unix_s: float) -> str:
    """RFC 3339 in whole seconds with ``Z``, as metav1.Time."""
    return rfc3339(unix_s)


def format_micro_time(unix_s: float) -> str:
    """RFC 3339 with six decimals and ``Z``, as metav1.MicroTime."""
    moment = datetime.datetime.fromtimestamp(unix_s, datetime.UTC)
    return moment.strftime("%Y-%m-%dT%H:%M:%S.%fZ")
