"""The description of a pod."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.userland.shell.commands.kubectl.core.describe.containers import (
    describe_containers,
    describe_volumes,
    tolerations,
)
from podwire.emulator.userland.shell.commands.kubectl.core.describe.text import (
    NONE,
    Lines,
    Related,
    controller,
    date,
    describe_events,
    or_none,
    until,
)

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object


def describe_pod(lines: Lines, pod: Object, related: Related) -> None:
    """kubectl's full description of a pod."""
    release = lines.release
    metadata, spec, status = pod["metadata"], pod["spec"], pod.get("status") or {}
    is_old = release.has_old_describe
    lines.field("Name", metadata["name"])
    lines.field("Namespace", metadata["namespace"])
    if not is_old and spec.get("priority") is not None:
        lines.field("Priority", spec["priority"])
        if not release.is_current:
            lines.field("PriorityClassName", or_none(spec.get("priorityClassName")))
        elif spec.get("priorityClassName"):
            lines.field("Priority Class Name", spec["priorityClassName"])
    if release.is_current:
        lines.field("Service Account", spec.get("serviceAccountName") or "default")
    node = spec.get("nodeName")
    if node:
        lines.field("Node", f"{node}/{status.get('hostIP') or ''}")
    else:
        lines.field("Node", "/" if is_old else NONE)
    if status.get("startTime"):
        lines.field("Start Time", date(status["startTime"]))
    lines.labels("Labels", metadata.get("labels"))
    if not is_old:
        lines.annotations(pod)
    _status(lines, pod, related)
    lines.field("IP", status.get("podIP") or "")
    if release.is_current:
        ips = items(status, "podIPs")
        lines.add("IPs:" if ips else f"IPs:\t{NONE}")
        for each in ips:
            lines.field("IP", each.get("ip"), 1)
    owner = controller(pod)
    if is_old:
        lines.field("Controllers", owner or NONE)
    elif owner:
        lines.field("Controlled By", owner)
    if spec.get("initContainers"):
        describe_containers(lines, "Init Containers", spec, "initContainers", pod)
    describe_containers(lines, "Containers", spec, "containers", pod)
    if spec.get("ephemeralContainers"):
        describe_containers(lines, "Ephemeral Containers", spec, "ephemeralContainers", pod)
    _conditions(lines, status)
    describe_volumes(lines, spec)
    lines.field("QoS Class", status.get("qosClass") or "BestEffort")
    if not is_old:
        lines.labels("Node-Selectors", spec.get("nodeSelector"))
    tolerated = tolerations(lines, spec)
    if is_old:
        # The server added none by itself.
        tolerated = [each for each in tolerated if not each.startswith("node.kubernetes.io/")]
    lines.many("Tolerations", tolerated)
    describe_events(lines, related)


def _status(lines: Lines, pod: Object, related: Related) -> None:
    metadata, status = pod["metadata"], pod.get("status") or {}
    if metadata.get("deletionTimestamp") and status.get("phase") not in ("Failed", "Succeeded"):
        ends = metadata["deletionTimestamp"]
        if lines.release.has_old_describe:
            lines.field("Status", f"Terminating (expires {date(ends)})")
        else:
            lines.field("Status", f"Terminating (lasts {until(lines.release, ends, related.now)})")
        seconds = metadata.get("deletionGracePeriodSeconds") or 0
        lines.field("Termination Grace Period", f"{seconds}s")
    else:
        lines.field("Status", status.get("phase") or "")
    for field in ("reason", "message"):
        if status.get(field):
            lines.field(field.capitalize(), status[field])


def _conditions(lines: Lines, status: Object) -> None:
    conditions = items(status, "conditions")
    if known := lines.release.pod_conditions:
        found = {each["type"]: each for each in conditions}
        conditions = [found[name] for name in known if name in found]
    if conditions:
        lines.add("Conditions:")
        lines.add("Type\tStatus", 1)
        for each in conditions:
            gap = "" if lines.release.has_old_describe else " "
            lines.add(f"{each['type']}{gap}\t{each['status']} ", 1)
