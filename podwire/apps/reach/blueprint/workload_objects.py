"""Joins stand-ins, addresses and readiness into the pods and controllers to create; pure."""

from __future__ import annotations

import functools
from collections import defaultdict
from typing import TYPE_CHECKING

from podwire.apps.reach.blueprint import readiness
from podwire.apps.reach.blueprint.controllers import around_pods, from_template, new_object
from podwire.apps.reach.blueprint.objects import (
    identity,
)
from podwire.apps.reach.core.ends import WORKLOAD
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.meta import (
    annotations_of,
    labels_of,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

    from podwire.apps.reach.blueprint.objects import Identity
    from podwire.apps.reach.blueprint.stand_ins import StandIns
    from podwire.apps.reach.blueprint.workloads import Workload
    from podwire.emulator.kube.apimachinery.objects import Object

    # Returns the annotations of a stand-in, given the original's, and the address that it keeps.
    Annotate = Callable[[Mapping[str, str], int | None], dict[str, str]]


def workload_objects(
    workloads: Sequence[Workload],
    stand_ins: StandIns,
    annotate: Annotate,
    pinned: Mapping[Identity, int],
    origins: dict[Identity, str],
) -> Iterator[Object]:
    """Yield the pods and controllers of the workloads, and add them to ``origins``."""

    def template_for(workload: Workload, given: Object, address: int | None = None) -> Object:
        annotations = annotate(annotations_of(given), address)
        is_added = stand_ins.dns is not None and workload is stand_ins.dns.added
        if not is_added:
            annotations[WORKLOAD] = workload.label
        metadata = {"labels": dict(labels_of(given)), "annotations": annotations}
        spec = stand_ins.spec(workload, given)
        # If no pod of a workload is ready, neither would a replacement be.
        if readiness.is_unready(given) or all(map(readiness.is_unready, workload.templates)):
            readiness.add_gate(spec)
        return {"metadata": metadata, "spec": spec}

    def pod_for(workload: Workload, given: Object) -> Object:
        template = template_for(workload, given, pinned.get(identity(given)))
        pod = new_object("Pod", workload.namespace, name_of(given), {}, template["spec"])
        pod["metadata"] |= template["metadata"]
        if readiness.is_unready(given):
            pod["status"] = readiness.closed_gate(given)
        return pod

    pods_in: dict[str, list[Object]] = defaultdict(list)
    for workload in workloads:
        pods_in[workload.namespace] += workload.pods
    jobs = {(workload.namespace, workload.name) for workload in workloads if workload.kind == "Job"}
    for workload in workloads:
        new_template = functools.partial(template_for, workload)
        namespace_pods = pods_in[workload.namespace]
        if workload.pods:
            new_pod = functools.partial(pod_for, workload)
            objects = around_pods(workload, new_template, new_pod, namespace_pods)
        else:
            objects = [from_template(workload, new_template, jobs, namespace_pods)]
        for obj in objects:
            origins.setdefault(identity(obj), workload.origin)
        yield from objects


def workload_stages(objects: Iterable[Object]) -> list[list[Object]]:
    """Order objects from the bottom up, so that each controller finds what it should adopt."""
    pods, controllers, deployments = [], [], []
    for obj in objects:
        if obj["kind"] == "Pod":
            pods.append(obj)
        elif obj["kind"] == "Deployment":
            deployments.append(obj)
        else:
            controllers.append(obj)
    return [pods, controllers, deployments]
