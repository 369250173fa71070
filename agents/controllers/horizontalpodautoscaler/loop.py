"""Scales the targets of HorizontalPodAutoscalers by what their pods use."""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING

from podwire import features
from podwire.agents.controllers.shared.core.actions import Emit
from podwire.agents.controllers.shared.own_writes import OwnWrites
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.agents.controllers.shared.service_pods import LABEL_INDEX, by_label
from podwire.emulator.kube.apimachinery.labels import SelectorError, parse
from podwire.emulator.kube.apimachinery.objects import namespace_of
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.meta import is_deleting, key_of, labels_of, object_reference
from podwire.emulator.kube.client.resource import HORIZONTALPODAUTOSCALERS, PODMETRICS, PODS
from podwire.emulator.kube.client.responses import json_object, status_error

if TYPE_CHECKING:
    from podwire.agents.controllers.horizontalpodautoscaler.core import plan as planner
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.labels import Selector
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource
else:
    planner = features.deferred("agents.controllers.horizontalpodautoscaler.core.plan")


class AutoscalerLoop:
    """One key is one HorizontalPodAutoscaler, which is looked at periodically."""

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._period_s = context.config.autoscale_period_s
        self._hpas = context.informer(HORIZONTALPODAUTOSCALERS)
        self._pods = context.informer(PODS)
        self._pods.add_index(LABEL_INDEX, by_label)
        self._writes = OwnWrites(context, HORIZONTALPODAUTOSCALERS)
        self._autoscalers: dict[str, planner.Autoscaler] = {}
        self._queue = context.queue(self._reconcile)
        self._hpas.add_handler(self._on_change)

    def _on_change(self, event: str, old: Object | None, new: Object | None) -> None:
        if new is None:
            if old is not None:
                self._autoscalers.pop(key_of(old), None)
        elif old is None or old["spec"] != new["spec"]:
            self._queue.add(key_of(new))

    async def _reconcile(self, key: str) -> float | None:
        hpa = self._writes.newest(key)
        if hpa is None or is_deleting(hpa):
            return None
        autoscaler = self._autoscalers.setdefault(key, planner.Autoscaler())
        step, target = await self._evaluate(autoscaler, hpa)
        if step.replicas is not None and target is not None:
            try:
                await self._scale(hpa, target, step.replicas)
            except ApiError as error:
                step = autoscaler.not_scaled(hpa, step, str(error), self._context.now())
        for event in step.events:
            reference = object_reference(hpa, HORIZONTALPODAUTOSCALERS)
            await self._context.do(Emit(reference, *event))
        await self._writes.write_status(hpa, step.status)
        return self._period_s

    async def _evaluate(
        self, autoscaler: planner.Autoscaler, hpa: Object
    ) -> tuple[planner.Step, Resource | None]:
        """The next step, and the kind that is scaled."""
        context, now = self._context, self._context.now
        wanted = hpa["spec"]["scaleTargetRef"]
        namespace, kind = namespace_of(hpa), wanted["kind"]
        target = context.kinds.find(wanted.get("apiVersion", ""), kind)
        if target is None:
            group = wanted.get("apiVersion", "").rpartition("/")[0]
            where = f'"{kind}" in group "{group}"' if group else f'"{kind}"'
            return autoscaler.no_scale(hpa, f"no matches for kind {where}", now()), None
        try:
            scale = await context.client.get(target, namespace, wanted["name"], subresource="scale")
        except ApiError as error:
            return autoscaler.no_scale(hpa, str(error), now()), None
        selector = (scale.get("status") or {}).get("selector") or ""
        metrics: list[Object] | str
        try:
            pods = self._selected(namespace, parse(selector)) if selector else []
            metrics = await self._metrics(namespace, selector)
        except (ApiError, SelectorError) as error:
            pods, metrics = [], f"unable to fetch metrics from resource metrics API: {error}"
        return autoscaler.evaluate(hpa, scale, pods, metrics, now()), target

    async def _metrics(self, namespace: str, selector: str) -> list[Object]:
        """Return the pods' usage; ApiError if no metrics are available."""
        path, query = PODMETRICS.path(namespace), {"labelSelector": selector}
        answer = await self._context.client.raw("GET", path, params=query)
        if answer.status != HTTPStatus.OK:
            raise status_error(answer.status, answer.body, answer.headers)
        found: list[Object] = json_object(answer.body, "GET", path).get("items") or []
        return found

    def _selected(self, namespace: str, selector: Selector) -> list[Object]:
        """The pods of a selector, found by a label if it asks for one."""
        lister = self._pods.lister
        exact = [r for r in selector.requirements if r.operator in ("=", "in")]
        if exact and len(exact[0].values) == 1:
            pods = lister.by_index(LABEL_INDEX, f"{namespace}/{exact[0].key}={exact[0].values[0]}")
        else:
            pods = lister.list(namespace)
        return [pod for pod in pods if selector.matches(labels_of(pod))]

    async def _scale(self, hpa: Object, target: Resource, replicas: int) -> None:
        meta = {"name": hpa["spec"]["scaleTargetRef"]["name"], "namespace": namespace_of(hpa)}
        scale = {"apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": meta}
        scale["spec"] = {"replicas": replicas}
        await self._context.client.update(target, scale, subresource="scale")


CONTROLLER = ControllerRecord(
    "horizontal-pod-autoscaler",
    AutoscalerLoop,
    informers=(HORIZONTALPODAUTOSCALERS, PODS),
    workers=5,
    events=(
        "SuccessfulRescale",
        "FailedRescale",
        "FailedGetScale",
        "FailedGetResourceMetric",
        "FailedGetContainerResourceMetric",
        "FailedGetPodsMetric",
        "FailedGetObjectMetric",
        "FailedGetExternalMetric",
        "FailedComputeMetricsReplicas",
    ),
    event_source="horizontal-pod-autoscaler",
)
