"""The description of a node."""

from __future__ import annotations

from fractions import Fraction
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import quantity
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.apimachinery.times import age
from podwire.emulator.userland.shell.commands.kubectl.core.describe.text import (
    NONE,
    Lines,
    Related,
    date,
    describe_events,
)

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

_ROLE: Final = "node-role.kubernetes.io/"
_BINARY: Final = ("Ei", "Pi", "Ti", "Gi", "Mi", "Ki", "", "m")
_DECIMAL: Final = ("E", "P", "T", "G", "M", "k", "", "m")
_INFO: Final = {
    "Machine ID": "machineID",
    "System UUID": "systemUUID",
    "Boot ID": "bootID",
    "Kernel Version": "kernelVersion",
    "OS Image": "osImage",
    "Operating System": "operatingSystem",
    "Architecture": "architecture",
    "Container Runtime Version": "containerRuntimeVersion",
    "Kubelet Version": "kubeletVersion",
    "Kube-Proxy Version": "kubeProxyVersion",
}


def describe_node(lines: Lines, node: Object, related: Related) -> None:
    """kubectl's full description of a node."""
    metadata, spec, status = node["metadata"], node.get("spec") or {}, node.get("status") or {}
    is_current = lines.release.is_current
    lines.field("Name", metadata["name"])
    labels = metadata.get("labels") or {}
    roles = [key.removeprefix(_ROLE) for key in sorted(labels) if key.startswith(_ROLE)]
    roles += [labels["kubernetes.io/role"]] if labels.get("kubernetes.io/role") else []
    lines.field("Roles" if not lines.release.has_old_describe else "Role", ",".join(roles) or NONE)
    lines.labels("Labels", labels)
    lines.annotations(node)
    lines.field("CreationTimestamp", date(metadata.get("creationTimestamp")))
    taints = sorted(spec.get("taints") or (), key=lambda each: (each["effect"], each["key"]))
    lines.many("Taints", [_taint(each) for each in taints])
    lines.field("Unschedulable", str(bool(spec.get("unschedulable"))).lower())
    if is_current:
        _lease(lines, related.lease)
    lines.add("Conditions:")
    titles = ("Type", "Status", "LastHeartbeatTime", "LastTransitionTime", "Reason", "Message")
    lines.columns(*titles)
    for each in items(status, "conditions"):
        times = f"{date(each.get('lastHeartbeatTime'))} \t{date(each.get('lastTransitionTime'))}"
        lines.add(
            f"{each['type']} \t{each['status']} \t{times} \t{each.get('reason')} \t"
            f"{each.get('message')}",
            1,
        )
    lines.add("Addresses:")
    for each in items(status, "addresses"):
        lines.field(each["type"], each["address"], 1)
    indent = "  " if is_current else " "
    for title in ("Capacity", "Allocatable"):
        amounts = status.get(title.lower()) or {}
        if amounts:
            lines.add(f"{title}:")
        for name in sorted(amounts):
            amount = quantity.parse(amounts[name])
            lines.field(f"{indent}{name}", _written(amount, is_binary="i" in str(amounts[name])))
    lines.add("System Info:")
    info = status.get("nodeInfo") or {}
    for title, field in _INFO.items():
        if field != "kubeProxyVersion" or not is_current:
            lines.field(f"{indent}{title}", info.get(field) or "")
    for title, value in (("PodCIDR", spec.get("podCIDR")), ("PodCIDRs", spec.get("podCIDRs"))):
        if value and (is_current or title == "PodCIDR"):
            lines.field(title, value if isinstance(value, str) else ",".join(value))
    _pods(lines, related, status.get("allocatable") or {})
    describe_events(lines, related)


def _taint(taint: Object) -> str:
    value = f"={taint['value']}" if taint.get("value") else ""
    return f"{taint['key']}{value}:{taint['effect']}"


def _lease(lines: Lines, lease: Object | None) -> None:
    spec = (lease or {}).get("spec") or {}
    lines.add("Lease:")
    lines.field("HolderIdentity", spec.get("holderIdentity") or "<unset>", 1)
    for title, field in (("AcquireTime", "acquireTime"), ("RenewTime", "renewTime")):
        lines.field(title, date(spec[field]) if spec.get(field) else "<unset>", 1)


def _pods(lines: Lines, related: Related, allocatable: Object) -> None:
    """The pods that are on a node, and what they have requested together."""
    is_current = lines.release.is_current
    pods = related.pods
    lines.field("Non-terminated Pods", f"({len(pods)} in total)")
    amounts_of = ("CPU Requests", "CPU Limits", "Memory Requests", "Memory Limits")
    titles = ["Namespace", "Name", "", *amounts_of, *(["Age"] if is_current else [])]
    lines.add("\t".join(titles), 1)
    lines.add("\t".join("-" * len(title) for title in titles), 1)
    total: dict[tuple[str, str], list[str]] = {}
    for pod in pods:
        cells = [pod["metadata"]["namespace"], pod["metadata"]["name"], ""]
        for resource in ("cpu", "memory"):
            for kind in ("requests", "limits"):
                amounts = [
                    amount
                    for container in items(pod, "spec", "containers")
                    if (amount := dig(container, "resources", kind, resource))
                ]
                total.setdefault((resource, kind), []).extend(amounts)
                cells.append(_share(amounts, allocatable.get(resource)))
        if is_current:
            cells.append(age(pod["metadata"].get("creationTimestamp"), related.now))
        lines.add("\t".join(cells), 1)
    lines.add("Allocated resources:")
    lines.add("(Total limits may be over 100 percent, i.e., overcommitted.)", 1)
    lines.columns("Resource", "Requests", "Limits")
    for resource in ("cpu", "memory"):
        cells = [
            _share(total.get((resource, kind), []), allocatable.get(resource))
            for kind in ("requests", "limits")
        ]
        lines.add("\t".join((resource, *cells)), 1)
    for resource in ("ephemeral-storage", "hugepages-2Mi") if is_current else ():
        if resource in allocatable:
            lines.add(f"{resource}\t0 (0%)\t0 (0%)", 1)


def _share(amounts: list[str], whole: Any) -> str:
    """``100m (2%)``: a sum, and its part of what there is."""
    total = sum(map(quantity.parse, amounts), Fraction(0))
    of = quantity.parse(whole) if whole else Fraction(0)
    percent = int(total * 100 / of) if of else 0
    return f"{_written(total, is_binary=any('i' in each for each in amounts))} ({percent}%)"


def _written(amount: Fraction, *, is_binary: bool) -> str:
    """An amount with the largest unit in which it is a whole number."""
    for unit in _BINARY if is_binary else _DECIMAL:
        if amount and (amount / quantity.parse(f"1{unit}")).denominator == 1:
            return f"{amount / quantity.parse(f'1{unit}')}{unit}"
    return str(amount)
