"""Explains a drop by policies that began when a pod moved into its node's network.

A pod with ``hostNetwork`` has the address of its node, so no selector of a rule matches it, and
the dropped packet shows only the node.  The journal shows which of the node's pods had an address
of its own until a change.  If the policies would admit that pod, the change is the cause.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.agents.networkpolicy.core.flows import End
from podwire.diagnosis.core.journal.search import search
from podwire.diagnosis.core.journal.undoing import by_undoing, caused_by
from podwire.diagnosis.core.model.finding import as_clause
from podwire.diagnosis.core.policies.changes import deciding_undos
from podwire.diagnosis.core.policies.evaluation import is_allowed
from podwire.diagnosis.core.views.objects import label
from podwire.diagnosis.core.views.pod_sources import is_source_of, pod_after
from podwire.emulator.kube.apimachinery.objects import dig, namespace_of

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.networkpolicy.core.flows import Flow
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.emulator.kube.changes.undo import Undo


def with_host_network(
    finding: Finding, flow: Flow, pods: Sequence[Object], evidence: Evidence
) -> Finding | None:
    """Name the change that has put a flow's peer, one of ``pods``, into its node's network."""
    pods = [pod for pod in pods if pod["spec"].get("hostNetwork")]
    if flow.peer.pod or not pods:
        return None
    undo = search(evidence).first(
        lambda each: any(_is_admitted_after(each, pod, flow, evidence) for pod in pods)
    )
    if undo is None:
        return None
    others = deciding_undos(flow, evidence)
    if others and others[0].change["time"] > undo.change["time"]:
        # The connection has also worked from the node's address.
        return None
    consequence = f"its pods have their node's address, and {as_clause(finding.cause)}"
    remedy = by_undoing(
        undo,
        "If that was not intended, undo that change, which replaces the pods and frees "
        "their ports on the nodes",
    )
    return replace(caused_by(undo, finding, consequence), remedy=remedy)


def _is_admitted_after(undo: Undo, pod: Object, flow: Flow, evidence: Evidence) -> bool:
    """Return whether an undo moves a pod into the pod network, where it is an allowed peer."""
    if not is_source_of(undo.key, pod):
        return False
    moved = pod_after(undo, pod)
    if moved["spec"].get("hostNetwork"):
        return False
    namespace = evidence.get("Namespace", namespace_of(pod))
    namespace_labels = dig(namespace, "metadata", "labels") or {}
    peer = End(label(pod), flow.peer.ip, flow.peer.port, moved, namespace_labels)
    if flow.direction == "ingress":
        return is_allowed(flow._replace(source=peer), evidence)
    return is_allowed(flow._replace(destination=peer), evidence)
