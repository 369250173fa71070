"""Deletion of pods without a node, and of finished pods beyond a limit; pure.

Source: k8s.io/kubernetes/pkg/controller/podgc/gc_controller.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.shared.core.actions import Action, Delete, Plan
from podwire.agents.controllers.shared.core.pods import disruption_patch, is_finished
from podwire.emulator.kube.client.meta import created_at
from podwire.emulator.kube.client.resource import PODS

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.kube.apimachinery.objects import Object

# How often finished pods are counted (gcCheckPeriod).
COUNT_PERIOD_S = 20.0


def remove_orphan(pod: Object, now: float) -> Plan:
    """Delete a pod whose node does not exist, immediately: no kubelet could end it gracefully."""
    actions: list[Action] = []
    if not is_finished(pod):
        message = "PodGC: node no longer exists"
        actions.append(disruption_patch(pod, "DeletionByPodGC", message, now, phase="Failed"))
    actions.append(Delete.of(PODS, pod, grace_s=0))
    return Plan(tuple(actions))


def remove_surplus(finished: Iterable[Object], threshold: int) -> Plan:
    """Remove the oldest of the finished pods that are more than ``threshold``."""
    pods = sorted(finished, key=lambda pod: created_at(pod))
    surplus = pods[: max(0, len(pods) - threshold)]
    return Plan(tuple(Delete.of(PODS, pod) for pod in surplus), COUNT_PERIOD_S)
