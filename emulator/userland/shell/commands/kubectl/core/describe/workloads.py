"""The descriptions of workloads: Deployments, ReplicaSets, DaemonSets."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.labels import format_label_selector, format_labels
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.userland.shell.commands.kubectl.core.describe.containers import (
    describe_template,
)
from podwire.emulator.userland.shell.commands.kubectl.core.describe.text import (
    NONE,
    Lines,
    Related,
    controller,
    date,
    describe_events,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.kube.apimachinery.objects import Object

_REVISION: Final = "deployment.kubernetes.io/revision"
_PHASES: Final = {
    "Running": "Running",
    "Pending": "Waiting",
    "Succeeded": "Succeeded",
    "Failed": "Failed",
}


def describe_deployment(lines: Lines, deployment: Object, related: Related) -> None:
    """A Deployment with its ReplicaSets, the newest one apart."""
    metadata, spec = deployment["metadata"], deployment["spec"]
    status = deployment.get("status") or {}
    lines.field("Name", metadata["name"])
    lines.field("Namespace", metadata["namespace"])
    lines.field("CreationTimestamp", date(metadata.get("creationTimestamp")))
    lines.labels("Labels", metadata.get("labels"))
    lines.annotations(deployment)
    lines.field("Selector", format_label_selector(spec.get("selector")))
    counts = (
        (spec.get("replicas", 1), "desired"),
        (status.get("updatedReplicas") or 0, "updated"),
        (status.get("replicas") or 0, "total"),
        (status.get("availableReplicas") or 0, "available"),
        (status.get("unavailableReplicas") or 0, "unavailable"),
    )
    lines.field("Replicas", " | ".join(f"{count} {name}" for count, name in counts))
    strategy = spec.get("strategy") or {}
    lines.field("StrategyType", strategy.get("type"))
    lines.field("MinReadySeconds", spec.get("minReadySeconds") or 0)
    if rolling := strategy.get("rollingUpdate"):
        text = f"{rolling['maxUnavailable']} max unavailable, {rolling['maxSurge']} max surge"
        lines.field("RollingUpdateStrategy", text)
    if not lines.release.has_old_describe:
        describe_template(lines, spec["template"])
    conditions = items(status, "conditions")
    if conditions:
        lines.add("Conditions:")
        lines.columns("Type", "Status", "Reason")
        for each in conditions:
            lines.add(f"{each['type']} \t{each['status']}\t{each.get('reason')}", 1)
    revision = dig(metadata, "annotations", _REVISION)
    newest = [
        each
        for each in related.replica_sets
        if dig(each, "metadata", "annotations", _REVISION) == revision
    ]
    others = [
        each
        for each in related.replica_sets
        if each not in newest and dig(each, "spec", "replicas")
    ]
    lines.field("OldReplicaSets", _replica_sets(others))
    lines.field("NewReplicaSet", _replica_sets(newest))
    describe_events(lines, related)


def _replica_sets(found: Sequence[Object]) -> str:
    texts = []
    for each in found:
        made, wanted = dig(each, "status", "replicas") or 0, dig(each, "spec", "replicas") or 0
        texts.append(f"{each['metadata']['name']} ({made}/{wanted} replicas created)")
    return ", ".join(texts) or NONE


def _pods_status(related: Related) -> str:
    phases = [dig(pod, "status", "phase") for pod in related.pods]
    return " / ".join(f"{phases.count(phase)} {name}" for phase, name in _PHASES.items())


def describe_replica_set(lines: Lines, obj: Object, related: Related) -> None:
    """A ReplicaSet or ReplicationController, and how its pods are."""
    metadata, spec = obj["metadata"], obj["spec"]
    lines.field("Name", metadata["name"])
    lines.field("Namespace", metadata["namespace"])
    selector = spec.get("selector")
    is_map = obj.get("kind") == "ReplicationController"
    lines.field("Selector", format_labels(selector) if is_map else format_label_selector(selector))
    lines.labels("Labels", metadata.get("labels"))
    lines.annotations(obj)
    if owner := controller(obj):
        lines.field("Controlled By", owner)
    made = dig(obj, "status", "replicas") or 0
    lines.field("Replicas", f"{made} current / {spec.get('replicas', 1)} desired")
    lines.field("Pods Status", _pods_status(related))
    describe_template(lines, spec["template"])
    describe_events(lines, related)


def describe_daemon_set(lines: Lines, obj: Object, related: Related) -> None:
    """A DaemonSet, and how its pods are."""
    metadata, spec, status = obj["metadata"], obj["spec"], obj.get("status") or {}
    lines.field("Name", metadata["name"])
    if lines.release.is_current:
        lines.field("Namespace", metadata["namespace"])
    lines.field("Selector", format_label_selector(spec.get("selector")))
    lines.field("Node-Selector", format_labels(dig(spec, "template", "spec", "nodeSelector")))
    lines.labels("Labels", metadata.get("labels"))
    lines.annotations(obj)
    for title, field in (
        ("Desired Number of Nodes Scheduled", "desiredNumberScheduled"),
        ("Current Number of Nodes Scheduled", "currentNumberScheduled"),
        ("Number of Nodes Scheduled with Up-to-date Pods", "updatedNumberScheduled"),
        ("Number of Nodes Scheduled with Available Pods", "numberAvailable"),
        ("Number of Nodes Misscheduled", "numberMisscheduled"),
    ):
        lines.add(f"{title}: {status.get(field) or 0}")
    lines.field("Pods Status", _pods_status(related))
    describe_template(lines, spec["template"])
    describe_events(lines, related)
