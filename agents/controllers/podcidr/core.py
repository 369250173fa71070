"""Copies the subnets that a node's pod network has given it into the Node's spec; pure.

The real API server accepts ``spec.podCIDRs`` only once.  If the network moves the node to other
subnets later, the spec keeps the first ones, and an Event reports that.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.shared.core.actions import Emit, Patch, Plan
from podwire.emulator.kube.apimachinery.node_annotations import POD_CIDRS
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.client.meta import annotations_of, object_reference
from podwire.emulator.kube.client.resource import NODES

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

REASON: Final = "PodCIDRChanged"


def reported_subnets(node: Object | None) -> str:
    """The subnets that a node reports, with commas between them; "" if it has none."""
    return "" if node is None else annotations_of(node).get(POD_CIDRS, "")


def plan_pod_cidrs(node: Object | None) -> Plan:
    """Set the subnets, or report that they can no longer be set."""
    reported = reported_subnets(node)
    if node is None or not reported:
        return Plan()
    wanted, stored = reported.split(","), dig(node, "spec", "podCIDRs")
    if not stored:
        return Plan((Patch.of(NODES, node, {"spec": {"podCIDR": wanted[0], "podCIDRs": wanted}}),))
    if stored == wanted:
        return Plan()
    text = (
        f"the pod network has moved this node to {reported}; spec.podCIDRs cannot be changed, "
        f"and still has {','.join(stored)}"
    )
    return Plan((Emit(object_reference(node, NODES), "Warning", REASON, text),))
