"""Finds the setting for which a DaemonSet has no pod on a node; pure."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.daemonset.core import eligible
from podwire.emulator.kube.counterfactuals import without_fields

if TYPE_CHECKING:
    from podwire.emulator.host.control.reasons import Reason
    from podwire.emulator.kube.apimachinery.objects import Object


def why_no_pod(daemon_set: Object, node: Object) -> Reason | None:
    """Return the field of the DaemonSet, or else of the Node, as a clause."""
    if eligible(daemon_set, node)[0]:
        return None
    objects = [{**daemon_set, "kind": "DaemonSet"}, {**node, "kind": "Node"}]
    roots = (("spec", "template", "spec"), ("spec", "taints"), ("metadata", "labels"))
    changes = without_fields(objects, "daemon-no-pod", roots)
    return next((why for changed, why in changes if eligible(*changed)[0]), None)
