"""The observed state of an unfinished Job: its pods, classified and counted."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.job.core.indexes import index_of, parse_indexes
from podwire.agents.controllers.job.core.pod_counts import (
    Tally,
    has_failed,
    index_has_failed,
    is_tracked,
    tally_of,
    to_be_replaced,
    uids,
)
from podwire.agents.controllers.job.core.policies import match_failure
from podwire.agents.controllers.shared.core.pods import is_active, is_finished, phase_of
from podwire.emulator.kube.client.meta import controller_of, format_time, is_deleting, uid_of

if TYPE_CHECKING:
    from collections.abc import Container, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object


class Facts:
    """One look at a Job and its pods."""

    def __init__(
        self, job: Object, pods: Sequence[Object], now: float, released: Container[str]
    ) -> None:
        """``released`` are uids of pods whose finalizer is gone, though the cache still has it."""
        self.job, self.spec, self.now = job, job["spec"], now
        self.known: Object = job.get("status") or {}
        self.suspended = bool(self.spec.get("suspend"))
        self.completions: int | None = self.spec.get("completions")
        self.is_indexed = self.spec.get("completionMode") == "Indexed"
        self.per_index = self.spec.get("backoffLimitPerIndex") is not None
        self.start = self.known.get("startTime") or (None if self.suspended else format_time(now))
        self.pods = pods
        self.active = [pod for pod in pods if is_active(pod)]
        self.terminating = sum(is_deleting(pod) and not is_finished(pod) for pod in pods)
        # Pods that still need the finalizer: just adopted, or stored by a release before 0.2.0.
        self.untracked = [
            pod
            for pod in pods
            if not is_tracked(pod)
            and uid_of(pod) not in released
            and (is_active(pod) or controller_of(pod) is None)
        ]
        added = uids(self.untracked)
        self.tracked = [
            pod
            for pod in pods
            if uid_of(pod) in added or (is_tracked(pod) and uid_of(pod) not in released)
        ]
        self.tracked_uids = uids(self.tracked)
        self.tally = self._tally()
        self.succeeded_indexes: frozenset[int] = frozenset()
        self.failed_indexes: frozenset[int] = frozenset()
        # The last failed pod of each index that needs another one.
        self.replaceable: dict[int, Object] = {}
        self._count()

    def _tally(self) -> Tally:
        if self.known and "uncountedTerminatedPods" not in self.known:
            # Stored by a release that counted the pods it saw, and never less than before.
            phases = [phase_of(pod) for pod in self.pods if uid_of(pod) not in self.tracked_uids]
            return Tally(
                max(int(self.known.get("succeeded") or 0), phases.count("Succeeded")),
                max(int(self.known.get("failed") or 0), phases.count("Failed")),
                (),
                (),
            )
        return tally_of(self.known, self.tracked_uids)

    def _count(self) -> None:
        tally = self.tally
        uncounted = {*tally.uncounted_succeeded, *tally.uncounted_failed}
        valid = [pod for pod in self.tracked if self.has_place(pod)]
        new = [pod for pod in valid if uid_of(pod) not in uncounted]
        failed = [pod for pod in new if has_failed(self.spec, pod)]
        counted = sum(match_failure(self.spec, pod).counts for pod in failed)
        self.failed = tally.failed + len(tally.uncounted_failed) + counted
        done = [pod for pod in new if phase_of(pod) == "Succeeded"]
        self.succeeded = tally.succeeded + len(tally.uncounted_succeeded) + len(done)
        if not self.is_indexed:
            return
        self.succeeded_indexes = self._indexes("completedIndexes").union(map(self.index, done))
        self.succeeded = len(self.succeeded_indexes)
        if self.per_index:
            newly_failed = {self.index(pod) for pod in valid if index_has_failed(self.spec, pod)}
            self.failed_indexes = self._indexes("failedIndexes") | newly_failed
            self.failed_indexes -= self.succeeded_indexes
            over = {*self.succeeded_indexes, *self.failed_indexes, *map(self.index, self.active)}
            self.replaceable = to_be_replaced(self.spec, self.tracked, over)

    def _indexes(self, field: str) -> frozenset[int]:
        parts = parse_indexes(self.known.get(field), self.completions or 0)
        return frozenset(index for part in parts for index in part)

    def index(self, pod: Object) -> int:
        """The completion index of a pod, -1 if it has none that is wanted."""
        index = index_of(pod, self.completions or 0)
        return -1 if index is None else index

    def has_place(self, pod: Object) -> bool:
        """Whether the pod counts: in an Indexed Job it needs an index."""
        return not self.is_indexed or self.index(pod) >= 0

    def restarts(self) -> int:
        """Restarts of containers, which take the place of failed pods with OnFailure."""
        if self.spec["template"]["spec"].get("restartPolicy") != "OnFailure":
            return 0
        return sum(
            int(container.get("restartCount") or 0)
            for pod in self.pods
            if not is_finished(pod)
            for field in ("initContainerStatuses", "containerStatuses")
            for container in (pod.get("status") or {}).get(field) or ()
        )
