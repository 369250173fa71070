"""Completes and validates a write to a pod's status.

Kubelets write it often, so only what has changed is validated.
"""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.kinds.addresses import parse_address
from podwire.emulator.kube.apimachinery.names import dns1123_subdomain, qualified_name
from podwire.emulator.net.addr import ip_version

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

_STANDARD_CONDITIONS: Final = frozenset(
    ("PodScheduled", "PodReadyToStartContainers", "Initialized", "ContainersReady", "Ready")
)
_MAX_ADDRESS_LENGTH: Final = 64


def keep_qos_class(new: Object, old: Object, _: float) -> None:
    """Restore the class that the pod got on creation, if the write leaves it out."""
    if not new["status"].get("qosClass") and (had := old.get("status", {}).get("qosClass")):
        new["status"]["qosClass"] = had


def prepare_pod_status(new: Object, old: Object, now: float) -> None:
    """Keep the QoS class, and make ``podIP`` the first of ``podIPs``; ``podIP`` wins a conflict."""
    keep_qos_class(new, old, now)
    status = new["status"]
    listed = status.get("podIPs")
    first = listed[0].get("ip") if listed else None
    if ip := status.get("podIP"):
        if ip != first:
            status["podIPs"] = [{"ip": ip}]
    elif first:
        status["podIP"] = first


def validate_pod_status(new: Object, old: Object) -> list[FieldError]:
    """Validate the conditions' types, the addresses and what cannot change."""
    status, had = new["status"], old.get("status", {})
    out: list[FieldError] = []
    for i, condition in enumerate(status.get("conditions", ())):
        if (kind := condition.get("type", "")) not in _STANDARD_CONDITIONS:
            out += fe.checked(f"status.conditions[{i}].Type", kind, qualified_name)
        if (generation := condition.get("observedGeneration", 0)) < 0:
            where = f"status.conditions[{i}].observedGeneration"
            out.append(fe.invalid(where, generation, fe.NEGATIVE))
    if (generation := status.get("observedGeneration", 0)) < 0:
        out.append(fe.invalid("status.observedGeneration", generation, fe.NEGATIVE))
    if node := status.get("nominatedNodeName"):
        out += fe.checked("status.nominatedNodeName", node, dns1123_subdomain)
    if had.get("qosClass") not in (None, status.get("qosClass")):
        out.append(fe.invalid("status.qosClass", status["qosClass"], fe.IMMUTABLE))
    for key in ("podIPs", "hostIPs"):
        if (listed := status.get(key)) and listed != had.get(key):
            out += _validate_addresses(f"status.{key}", [each.get("ip", "") for each in listed])
    if (listed := status.get("hostIPs")) and (ip := listed[0].get("ip")) != status.get("hostIP"):
        out.append(fe.invalid("status.hostIPs[0].ip", ip, "must be equal to `hostIP`"))
    return out


def _validate_addresses(where: str, addresses: list[str]) -> list[FieldError]:
    families = [_family(ip) if len(ip) <= _MAX_ADDRESS_LENGTH else None for ip in addresses]
    if None in families:
        wrong = (i for i, family in enumerate(families) if family is None)
        return [fe.invalid(f"{where}[{i}]", addresses[i], fe.NOT_AN_IP) for i in wrong]
    if len(set(families)) < len(families):
        text = "may specify no more than one IP for each IP family"
        return [fe.invalid(where, fe.as_json(addresses), text)]
    return []


@functools.lru_cache(maxsize=64)
def _family(address: str) -> int | None:
    """Return the IP version; all pods of a node repeat its address."""
    ip = parse_address(address)
    return None if ip is None else ip_version(ip)
