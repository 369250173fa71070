"""Runs each Job's pods to completion."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from podwire import features
from podwire.agents.controllers.job.core.pod_counts import FINALIZER, is_tracked
from podwire.agents.controllers.shared.context import adds_to
from podwire.agents.controllers.shared.core.actions import Delete, Emit
from podwire.agents.controllers.shared.core.claims import OWNER_INDEX, owner_key, selector_of
from podwire.agents.controllers.shared.own_writes import OwnWrites
from podwire.agents.controllers.shared.owned_pods import POD_EVENTS, OwnedPods
from podwire.agents.controllers.shared.pace import Pace
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.meta import controller_of, key_of, object_reference, uid_of
from podwire.emulator.kube.client.resource import JOBS, PODS

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.controllers.job.core import plan as planner
    from podwire.agents.controllers.job.core import pods as job_pods
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object
else:
    planner = features.deferred("agents.controllers.job.core.plan")
    job_pods = features.deferred("agents.controllers.job.core.pods")


class JobLoop:
    """One key is one Job."""

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._jobs = context.informer(JOBS)
        self._writes = OwnWrites(context, JOBS)
        self._pace = Pace(context.clock.monotonic)
        queue = context.queue(self._reconcile)
        self._pods = OwnedPods(context, JOBS, queue)
        self._all_pods = context.informer(PODS)
        # Pods without a Job that would take their finalizers.
        self._left_over = context.queue(self._release_left_over, "left-over")
        # Uids of pods whose finalizer is gone, though the informer still shows it.
        self._released: dict[str, None] = {}
        self._jobs.add_handler(adds_to(queue))
        self._jobs.add_handler(self._on_job)
        self._all_pods.add_handler(self._on_pod)

    def _on_job(self, event: str, old: Object | None, new: Object | None) -> None:
        if new is None and old is not None:
            for pod in self._all_pods.lister.by_index(OWNER_INDEX, uid_of(old)):
                self._left_over.add(key_of(pod))

    def _on_pod(self, event: str, old: Object | None, new: Object | None) -> None:
        if new is None or not is_tracked(new):
            pod = new if new is not None else old
            assert pod is not None
            self._released.pop(uid_of(pod), None)
        elif self._is_left_over(new):
            self._left_over.add(key_of(new))

    def _is_left_over(self, pod: Object) -> bool:
        owner, key = controller_of(pod), owner_key(pod, JOBS)
        job = self._jobs.lister.get_by_key(key) if key else None
        return owner is None or job is None or uid_of(job) != owner["uid"]

    async def _release_left_over(self, key: str) -> float | None:
        pod = self._all_pods.lister.get_by_key(key)
        if pod is not None and is_tracked(pod) and self._is_left_over(pod):
            await self._set_finalizer([pod], wanted=False)
        return None

    async def _reconcile(self, key: str) -> float | None:
        if (wait_s := self._pace.wait_s(key)) is not None:
            return wait_s
        job = self._writes.newest(key)
        selector = selector_of(job) if job is not None else None
        if job is None or selector is None or _is_managed_elsewhere(job):
            return None
        with self._pace.resting_after(key, len(self._pods.of(job))):
            settled = self._pods.settled(job)
            mine = await self._pods.claim(job, selector)
            plan = planner.plan_job(
                job, mine, self._context.now(), settled=settled, released=self._released
            )
            return await self._carry_out(job, plan)

    async def _carry_out(self, job: Object, plan: planner.JobPlan) -> float | None:
        context = self._context
        if plan.expired:
            await context.do(Delete.of(JOBS, job, "Background"))
            return None
        await self._set_finalizer(plan.track, wanted=True)
        if doomed := (*plan.delete, *plan.drop):
            await self._pods.delete(job, doomed)
        await self._set_finalizer(plan.drop, wanted=False)
        failure: ApiError | None = None
        status, final = plan.status, plan.final_status
        if plan.create:
            try:
                await self._pods.create(
                    job, [job_pods.make_pod(job, new, context.rng) for new in plan.create]
                )
            except ApiError as error:
                failure = error
                status, final = planner.without_new(status, plan), planner.without_new(final, plan)
        if plan.release:
            job = await self._writes.write_status(job, status)
            await self._set_finalizer(plan.release, wanted=False)
        job = await self._writes.write_status(job, final)
        for event in plan.events:
            await context.do(Emit(object_reference(job, JOBS), *event))
        if failure is not None:
            raise failure
        return plan.again_s

    async def _set_finalizer(self, pods: Sequence[Object], *, wanted: bool) -> None:
        """Add the finalizer to pods, or remove it; raises the first ApiError after all."""
        results = await asyncio.gather(
            *(self._set_one_finalizer(pod, wanted=wanted) for pod in pods), return_exceptions=True
        )
        for result in results:
            if isinstance(result, BaseException):
                raise result

    async def _set_one_finalizer(self, pod: Object, *, wanted: bool) -> None:
        field = "finalizers" if wanted else "$deleteFromPrimitiveList/finalizers"
        body = {"metadata": {"uid": uid_of(pod), field: [FINALIZER]}}
        if not wanted:
            self._released[uid_of(pod)] = None
        try:
            await self._context.client.patch(
                PODS, namespace_of(pod), name_of(pod), body, "strategic"
            )
        except ApiError as error:
            # It is no error if the pod is gone, or another one has its name.
            if not (error.is_not_found or error.is_conflict):
                self._released.pop(uid_of(pod), None)
                raise
        shown = self._all_pods.lister.get_by_key(key_of(pod))
        if shown is None or uid_of(shown) != uid_of(pod):
            self._released.pop(uid_of(pod), None)


def _is_managed_elsewhere(job: Object) -> bool:
    """Whether another controller runs the Job, such as that of a queue."""
    return job["spec"].get("managedBy") not in (None, "kubernetes.io/job-controller")


CONTROLLER = ControllerRecord(
    "job",
    JobLoop,
    informers=(JOBS, PODS),
    workers=5,
    events=(
        *POD_EVENTS,
        "Completed",
        "Suspended",
        "Resumed",
        "BackoffLimitExceeded",
        "DeadlineExceeded",
        "PodFailurePolicy",
        "FailedIndexes",
        "MaxFailedIndexesExceeded",
    ),
)
