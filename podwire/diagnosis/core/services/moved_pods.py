"""Explains why a node has lost its endpoint of a Service whose traffic policy is ``Local``.

From the state alone, the policy is at fault.  But it may have worked until a pod moved or failed,
and the policy ``Cluster`` would then open the Service on all nodes and hide the clients' addresses.
So the remedy changes the policy only if no later change can have separated client and endpoint.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.shared.core.pods import is_finished
from podwire.diagnosis.core.journal.search import search
from podwire.diagnosis.core.journal.undoing import by_undoing, continued
from podwire.diagnosis.core.model.attempt import first_failed
from podwire.diagnosis.core.model.finding import FindingKind, as_clause
from podwire.diagnosis.core.services.addresses import frontend_of
from podwire.diagnosis.core.services.pods import why_not_ready
from podwire.diagnosis.core.services.traffic import proxy_node
from podwire.diagnosis.core.views.objects import (
    endpoints_of,
    machine_of,
    selected_pods,
    selected_workloads,
    selects,
    subject,
)
from podwire.diagnosis.core.views.pod_sources import is_source_of
from podwire.diagnosis.core.views.selectors import WORKLOADS, pod_labels, pod_template
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.kube.changes.records import key_of, object_of
from podwire.emulator.kube.changes.undo import described, differences_of, joined
from podwire.emulator.kube.client.meta import created_at, is_deleting
from podwire.emulator.kube.client.placement import matches_node_affinity, untolerated_taint
from podwire.emulator.kube.metallb import kinds

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.diagnosis.core.model.attempt import Attempt
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.emulator.kube.changes.records import ObjectChange

_INTERNAL: Final = "internalTrafficPolicy"
_EXTERNAL: Final = "externalTrafficPolicy"
_REQUIRED_NODES: Final = (
    "affinity",
    "nodeAffinity",
    "requiredDuringSchedulingIgnoredDuringExecution",
)


def with_moved_pods(
    finding: Finding, attempt: Attempt | None, evidence: Evidence
) -> Finding | None:
    """Return a finding that a traffic policy decides, with what took the endpoint; or None."""
    service = evidence.get(*finding.subject) if finding.subject.kind == "Service" else None
    if service is None:
        return None
    if finding.kind == FindingKind.TRAFFIC_POLICY and attempt is not None:
        return _of_proxy(finding, attempt.backend or attempt, service, evidence)
    if finding.kind == FindingKind.NOT_ANNOUNCED and service["spec"].get(_EXTERNAL) == "Local":
        return _of_announcement(finding, service, evidence)
    return None


def _of_proxy(
    finding: Finding, attempt: Attempt, service: Object, evidence: Evidence
) -> Finding | None:
    """Explain why the node whose kube-proxy has dropped a packet has no endpoint."""
    failed = first_failed(attempt.exchanges)
    if failed is None:
        return None
    machine = proxy_node(attempt.client, failed, evidence)
    nodes = [
        node for node in evidence.all("Node") if machine_of(name_of(node), evidence) == machine
    ]
    if not nodes:
        return None
    frontend = frontend_of(failed, evidence)
    policy = _INTERNAL if frontend and frontend.kind == "cluster" else _EXTERNAL
    since = _set_at(policy, service, evidence)

    newer = search(evidence).until(lambda each: each.change["time"] <= since)
    has_served = newer.where(lambda each: _is_bound(each.result, nodes[0], service))
    if undo := has_served.first(lambda each: not _is_bound(each.current, nodes[0], service)):
        remedy = by_undoing(undo, f"Undo that change, so that a pod runs on {machine}")
        return continued(finding, f"it lost its endpoint because {undo.clause}", remedy)
    for pod in selected_pods(service, evidence):
        is_local = pod["spec"].get("nodeName") == name_of(nodes[0])
        if not is_local or is_deleting(pod) or is_finished(pod):
            continue
        if problem := why_not_ready(pod, evidence):
            return continued(finding, as_clause(problem.cause), problem.remedy)

    client = evidence.get("Pod", attempt.client.pod, attempt.client.namespace)
    for change in _changes_after(since, evidence):
        if _may_have_taken_endpoint(change, nodes[0], service, evidence):
            return _with_suspect(finding, change, f"Run a pod of the Service on {machine}")
        if client and _may_have_moved_client(change, client, service, evidence):
            return _with_suspect(finding, change, "Run the client and a server on the same node")
    return None


def _of_announcement(finding: Finding, service: Object, evidence: Evidence) -> Finding | None:
    """Name a move of the pods that is newer than all settings that select the announcing nodes."""
    serving = {endpoint.node for endpoint in endpoints_of(service, None, evidence)}
    others = [node for node in evidence.all("Node") if name_of(node) not in serving]
    for change in _changes_after(_set_at(_EXTERNAL, service, evidence), evidence):
        if any(_may_have_taken_endpoint(change, node, service, evidence) for node in others):
            remedy = "Run a pod of the Service on a node that may announce its address"
            return _with_suspect(finding, change, remedy)
        if _may_select_speakers(change, serving):
            break
    return None


def _may_select_speakers(change: ObjectChange, nodes: set[str]) -> bool:
    """Return whether a change is of MetalLB's objects, or of the labels of one of these Nodes."""
    obj = object_of(change)
    if obj["kind"] == "Node" and name_of(obj) in nodes:
        return any(part.path[:2] == ("metadata", "labels") for part in differences_of(change))
    return key_of(obj).group == kinds.GROUP


def _with_suspect(finding: Finding, change: ObjectChange, advice: str) -> Finding:
    """Return a finding without a command; the scheduler may not put a pod back after an undo."""
    clause = described(change, differences_of(change))
    return continued(
        finding,
        f"a change since the policy was set may have moved a pod: {clause}",
        f"{advice}; the policy Cluster would open the Service on all nodes.",
    )


def _set_at(policy: str, service: Object, evidence: Evidence) -> float:
    """Return the time since which a Service has its value of a traffic policy."""
    own = search(evidence).about(subject("Service", service))
    undo = own.first(
        lambda each: dig(each.result, "spec", policy) != dig(each.current, "spec", policy)
    )
    return undo.change["time"] if undo else created_at(service)


def _changes_after(time: float, evidence: Evidence) -> Iterator[ObjectChange]:
    """Yield the later changes, newest first; also those without an undo, such as an eviction."""
    for change in reversed(joined(evidence.object_changes)):
        if change["time"] > time:
            yield change


def _may_have_taken_endpoint(
    change: ObjectChange, node: Object, service: Object, evidence: Evidence
) -> bool:
    before, after = change["before"], change["after"]
    if before is None:
        return False
    if key_of(before) == ("", "Service", namespace_of(service), name_of(service)):
        return bool(dig(before, "spec", "selector") != dig(after, "spec", "selector"))
    if before["kind"] == "Node":
        if after is None or name_of(before) != name_of(node):
            return False
        sources = (workload for _, workload in selected_workloads(service, evidence))
        return any(_may_run(each, before) and not _may_run(each, after) for each in sources)
    return _is_selected(before, service) and _may_run(before, node) and _removes_pods(change)


def _may_have_moved_client(
    change: ObjectChange, client: Object, service: Object, evidence: Evidence
) -> bool:
    """Return whether a change has replaced a client's pod that may have had a local endpoint."""
    before = change["before"]
    if before is None or before["kind"] not in ("Pod", *WORKLOADS):
        return False
    is_replica = namespace_of(before) == namespace_of(client) and bool(pod_labels(client))
    is_replica = is_replica and pod_labels(before) == pod_labels(client)
    if not (is_replica or is_source_of(key_of(before), client)) or not _removes_pods(change):
        return False
    serving = {endpoint.node for endpoint in endpoints_of(service, None, evidence)}
    return any(name_of(node) in serving and _may_run(before, node) for node in evidence.all("Node"))


def _removes_pods(change: ObjectChange) -> bool:
    """Return whether a change of a pod or a workload deletes, replaces or relabels pods."""
    before, after = change["before"], change["after"]
    if before is None or after is None:
        return after is None
    if before["kind"] == "Pod":
        is_moved = before["spec"].get("nodeName") != after["spec"].get("nodeName")
        return is_moved or not pod_labels(before).items() <= pod_labels(after).items()
    has_fewer = after["spec"].get("replicas", 1) < before["spec"].get("replicas", 1)
    return bool(has_fewer or before["spec"]["template"] != after["spec"]["template"])


def _is_selected(obj: Object, service: Object) -> bool:
    """Return whether an object is one of a Service's pods, or a workload of them."""
    return obj["kind"] in ("Pod", *WORKLOADS) and selects(service, obj)


def _may_run(obj: Object, node: Object) -> bool:
    """Return whether a pod, or one of a workload, can be placed on a node."""
    if obj["spec"].get("replicas") == 0:
        return False
    spec = pod_template(obj)["spec"]
    if spec.get("nodeName"):
        return bool(spec["nodeName"] == name_of(node))
    if dig(node, "spec", "unschedulable") and obj.get("kind") != "DaemonSet":
        return False
    if untolerated_taint(items(spec, "tolerations"), items(node, "spec", "taints")):
        return False
    return matches_node_affinity(spec, node)


def _is_bound(obj: Object | None, node: Object, service: Object) -> bool:
    """Return whether the settings of a pod or a workload bind a Service's pod to a node."""
    if obj is None or not _is_selected(obj, service) or not _may_run(obj, node):
        return False
    # Without any of these, the scheduler may choose any node.
    spec = pod_template(obj)["spec"]
    is_placed = spec.get("nodeName") or spec.get("nodeSelector") or dig(spec, *_REQUIRED_NODES)
    return bool(is_placed) or obj["kind"] == "DaemonSet"
