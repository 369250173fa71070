"""Creates the Jobs of CronJobs when they are due."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire import features
from podwire.agents.controllers.shared.core.actions import Delete, Emit
from podwire.agents.controllers.shared.core.claims import (
    OWNER_INDEX,
    by_controller,
    owned_by,
    owner_key,
)
from podwire.agents.controllers.shared.own_writes import OwnWrites
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.meta import controller_of, key_of, object_reference, uid_of
from podwire.emulator.kube.client.resource import CRONJOBS, JOBS

if TYPE_CHECKING:
    from podwire.agents.controllers.cronjob import core
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object
else:
    core = features.deferred("agents.controllers.cronjob.core")


class CronJobLoop:
    """One key is one CronJob."""

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._crons = context.informer(CRONJOBS)
        self._jobs = context.informer(JOBS)
        self._jobs.add_index(OWNER_INDEX, by_controller)
        self._writes = OwnWrites(context, CRONJOBS)
        # Uids of Jobs that this controller has deleted and the informer still has.
        self._deleted: dict[str, None] = {}
        self._queue = context.queue(self._reconcile)
        self._crons.add_handler(self._on_cron)
        self._jobs.add_handler(self._on_job)

    def _on_cron(self, event: str, old: Object | None, new: Object | None) -> None:
        if new is None:
            return
        if old is not None and any(
            old["spec"].get(field) != new["spec"].get(field) for field in ("schedule", "timeZone")
        ):
            # Times of the new schedule before now were never due.
            wait_s = core.next_start_s(new, self._context.now())
            if wait_s is not None:
                self._queue.add_after(key_of(new), wait_s)
            return
        self._queue.add(key_of(new))

    def _on_job(self, event: str, old: Object | None, new: Object | None) -> None:
        job = new if new is not None else old
        assert job is not None
        if new is None:
            self._deleted.pop(uid_of(job), None)
        key = owner_key(job, CRONJOBS)
        if key is not None:
            self._queue.add(key)

    async def _reconcile(self, key: str) -> float | None:
        cron = self._writes.newest(key)
        if cron is None:
            return None
        plan = core.plan_cronjob(cron, await self._jobs_of(cron), self._context.now())
        for action in plan.actions:
            await self._context.do(action)
            if isinstance(action, Delete):
                self._deleted[action.uid] = None
        await self._writes.write_status(cron, await self._start(cron, plan))
        return plan.again_s

    async def _jobs_of(self, cron: Object) -> list[Object]:
        """Its Jobs, with those of its status that the informer does not know yet."""
        found = owned_by(cron, self._jobs.lister)
        known = {uid_of(job) for job in found}
        for reference in (cron.get("status") or {}).get("active") or ():
            if reference["uid"] in known or reference["uid"] in self._deleted:
                continue
            try:
                job = await self._context.client.get(JOBS, namespace_of(cron), reference["name"])
            except ApiError as error:
                if not error.is_not_found:
                    raise
                continue
            if uid_of(job) == reference["uid"]:
                found.append(job)
        return [job for job in found if uid_of(job) not in self._deleted]

    async def _start(self, cron: Object, plan: core.CronPlan) -> Object:
        """Make the Job that is due, if there is one; return the status with it."""
        if plan.due is None:
            return plan.status
        context, reference = self._context, object_reference(cron, CRONJOBS)
        job = plan.due.job
        try:
            made = await context.client.create(JOBS, job)
        except ApiError as error:
            if not error.is_already_exists:
                if not error.is_namespace_terminating:
                    text = f"Error creating job: {error}"
                    await context.do(Emit(reference, "Warning", "FailedCreate", text))
                raise
            # Created before this controller's last stop, or by another client.
            made = await context.client.get(JOBS, namespace_of(job), name_of(job))
            owner = controller_of(made)
            if owner is None or owner["uid"] != uid_of(cron):
                return plan.status
        else:
            text = f"Created job {name_of(made)}"
            await context.do(Emit(reference, "Normal", "SuccessfulCreate", text))
        return core.with_started(plan.status, made, plan.due.at)


CONTROLLER = ControllerRecord(
    "cronjob",
    CronJobLoop,
    informers=(CRONJOBS, JOBS),
    workers=5,
    events=(
        "SuccessfulCreate",
        "FailedCreate",
        "SuccessfulDelete",
        "SawCompletedJob",
        "MissingJob",
        "UnexpectedJob",
        "JobAlreadyActive",
        "MissSchedule",
        "TooManyMissedTimes",
        "UnknownTimeZone",
        "UnparseableSchedule",
    ),
)
