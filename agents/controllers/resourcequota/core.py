"""The status of a ResourceQuota; a reconciler.

Source: k8s.io/kubernetes/pkg/controller/resourcequota/resource_quota_controller.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.shared.core.actions import Patch, Plan, replacing
from podwire.emulator.kube.apimachinery.policy.quota import hard_of, used_of
from podwire.emulator.kube.client.meta import is_deleting
from podwire.emulator.kube.client.resource import RESOURCEQUOTAS

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.kube.apimachinery.objects import Object


def plan_status(quota: Object, objects: Iterable[tuple[str, Object]], now: float) -> Plan:
    """Show the limits of ``spec`` and what the (group resource, object) pairs use of them."""
    if is_deleting(quota):
        return Plan()
    wanted = {"hard": hard_of(quota), "used": used_of(quota, objects, now)}
    status = quota.get("status") or {}
    if all((status.get(key) or {}) == amounts for key, amounts in wanted.items()):
        return Plan()
    body = {key: replacing(status.get(key), amounts) for key, amounts in wanted.items()}
    return Plan((Patch.status(RESOURCEQUOTAS, quota, body),))
