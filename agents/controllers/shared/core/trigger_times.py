"""The time of the change that caused a write of Endpoints or EndpointSlices; pure.

Proxies subtract it from the time at which they have programmed the change.  It is the creation time
of a new Service, and later the earliest change of a pod's readiness since the last reconciliation.
A write for any other reason has no such time.  Source: k8s.io/endpointslice/util.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.shared.core.actions import Create, Patch, Plan
from podwire.emulator.kube.apimachinery.objects import condition_of
from podwire.emulator.kube.client.meta import key_of

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.core.actions import Action
    from podwire.emulator.kube.apimachinery.objects import Object

TRIGGER_TIME: Final = "endpoints.kubernetes.io/last-change-trigger-time"


class TriggerTimes:
    """The earliest change behind each Service that was not reconciled yet.

    Times are RFC 3339 strings in UTC, which sort chronologically.
    """

    def __init__(self) -> None:
        # By the keys of the Services that were reconciled; "" if no pod's readiness has changed.
        self._earliest: dict[str, str] = {}

    def pod_changed(self, service_key: str, old: Object | None, new: Object | None) -> None:
        """Record a change of a Service's pod."""
        earliest = self._earliest.get(service_key)
        changed_at = _readiness_time(new)
        if earliest is not None and changed_at > _readiness_time(old):
            self._earliest[service_key] = min(earliest or changed_at, changed_at)

    def forget(self, service_key: str) -> None:
        """Forget a deleted Service."""
        self._earliest.pop(service_key, None)

    def annotate(self, service: Object | None, plan: Plan) -> Plan:
        """Return the plan of a Service with the time in its writes, and start a new period."""
        if service is None:
            return plan
        key = key_of(service)
        time = self._earliest.get(key, service["metadata"].get("creationTimestamp"))
        self._earliest[key] = ""
        return plan._replace(actions=tuple(_annotated(action, time) for action in plan.actions))


def _readiness_time(pod: Object | None) -> str:
    condition = condition_of(pod or {}, "Ready") or {}
    return str(condition.get("lastTransitionTime") or "")


def _annotated(action: Action, time: str | None) -> Action:
    if isinstance(action, Create) and time:
        return action._replace(obj=_with_annotation(action.obj, time))
    if isinstance(action, Patch):
        return action._replace(body=_with_annotation(action.body, time or None))
    return action


def _with_annotation(document: Object, time: str | None) -> Object:
    metadata = document.get("metadata") or {}
    annotations = {**(metadata.get("annotations") or {}), TRIGGER_TIME: time}
    return {**document, "metadata": {**metadata, "annotations": annotations}}
