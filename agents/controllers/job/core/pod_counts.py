"""Counts each pod of a Job once: a finalizer keeps it until the status has it.

A finished pod is added to ``status.uncountedTerminatedPods``, then loses its finalizer, and only
then is counted.  If a step fails, the next reconcile resumes from there.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.controllers.job.core.indexes import index_of
from podwire.agents.controllers.job.core.policies import match_failure
from podwire.agents.controllers.shared.core.pods import phase_of
from podwire.emulator.kube.client.meta import annotations_of, is_deleting, parse_time, uid_of

if TYPE_CHECKING:
    from collections.abc import Container, Iterable, Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object

FINALIZER: Final = "batch.kubernetes.io/job-tracking"
FAILURES: Final = "batch.kubernetes.io/job-index-failure-count"
IGNORED_FAILURES: Final = "batch.kubernetes.io/job-index-ignored-failure-count"
# Pods counted in one pass, as their uids are stored in the status (MaxUncountedPods).
MAX_UNCOUNTED: Final = 500


class Tally(NamedTuple):
    """Numbers of a status, and the uids of pods that are not in them yet."""

    succeeded: int
    failed: int
    uncounted_succeeded: tuple[str, ...]
    uncounted_failed: tuple[str, ...]

    def without(self, released: Container[str]) -> Tally:
        """Count pods that have lost their finalizers."""
        succeeded = tuple(uid for uid in self.uncounted_succeeded if uid not in released)
        failed = tuple(uid for uid in self.uncounted_failed if uid not in released)
        return Tally(
            self.succeeded + len(self.uncounted_succeeded) - len(succeeded),
            self.failed + len(self.uncounted_failed) - len(failed),
            succeeded,
            failed,
        )


def tally_of(status: Mapping[str, Any], tracked: Iterable[str]) -> Tally:
    """The counts of a status, given the uids of the pods that still have their finalizer."""
    uncounted = status.get("uncountedTerminatedPods") or {}
    tally = Tally(
        int(status.get("succeeded") or 0),
        int(status.get("failed") or 0),
        tuple(uncounted.get("succeeded") or ()),
        tuple(uncounted.get("failed") or ()),
    )
    known = {*tally.uncounted_succeeded, *tally.uncounted_failed}
    return tally.without(known - set(tracked))


def is_tracked(pod: Mapping[str, Any]) -> bool:
    """Whether it has the finalizer."""
    return FINALIZER in (pod["metadata"].get("finalizers") or ())


def replaces_only_failed(spec: Mapping[str, Any]) -> bool:
    """Whether a pod that is being deleted is waited for until it has exited."""
    return spec.get("podReplacementPolicy") == "Failed" or bool(spec.get("podFailurePolicy"))


def has_failed(spec: Mapping[str, Any], pod: Mapping[str, Any]) -> bool:
    """Whether a pod is lost for its Job."""
    phase = phase_of(pod)
    if phase == "Failed":
        return True
    if not is_deleting(pod) or phase == "Succeeded":
        return False
    # No kubelet will report that a pod without a node has terminated.
    return not replaces_only_failed(spec) or not pod["spec"].get("nodeName")


def failures_of(pod: Mapping[str, Any]) -> int:
    """How many pods of its index failed before it, without those that a rule ignored."""
    return _number(pod, FAILURES)


def index_has_failed(spec: Mapping[str, Any], pod: Mapping[str, Any]) -> bool:
    """Whether the index of a pod has failed, with ``backoffLimitPerIndex``."""
    if not has_failed(spec, pod):
        return False
    match = match_failure(spec, pod)
    if match.action == "FailIndex":
        return True
    return match.counts and failures_of(pod) >= int(spec["backoffLimitPerIndex"])


def inherited_failures(spec: Mapping[str, Any], last: Mapping[str, Any] | None) -> dict[str, str]:
    """The annotations with which a new pod takes over the count from the last of its index."""
    if last is None:
        return {FAILURES: "0"}
    counted, ignored = _number(last, FAILURES), _number(last, IGNORED_FAILURES)
    if match_failure(spec, last).counts:
        counted += 1
    else:
        ignored += 1
    return {FAILURES: str(counted)} | ({IGNORED_FAILURES: str(ignored)} if ignored else {})


def to_be_replaced(
    spec: Mapping[str, Any], tracked: Sequence[Object], settled: Container[int]
) -> dict[int, Object]:
    """The last failed pod of each index that is not ``settled``: it is kept for its numbers."""
    last: dict[int, Object] = {}
    for pod in tracked:
        index = index_of(pod, int(spec["completions"]))
        if index is None or index in settled or not has_failed(spec, pod):
            continue
        if index not in last or all_failures(pod) >= all_failures(last[index]):
            last[index] = pod
    return last


def all_failures(pod: Mapping[str, Any]) -> int:
    """How many pods of its index failed before it."""
    return _number(pod, FAILURES) + _number(pod, IGNORED_FAILURES)


def _number(pod: Mapping[str, Any], annotation: str) -> int:
    text = annotations_of(pod).get(annotation, "")
    return int(text) if text.isascii() and text.isdigit() else 0


def ended_at(pod: Mapping[str, Any]) -> float:
    """When the last of its containers terminated, or it was deleted."""
    status, meta = pod.get("status") or {}, pod["metadata"]
    ends = [
        parse_time(((container.get("state") or {}).get("terminated") or {}).get("finishedAt"))
        for container in status.get("containerStatuses") or ()
    ]
    if ends and all(ends):
        return max(ends)
    for condition in status.get("conditions") or ():
        if condition.get("type") == "Ready" and condition.get("status") == "False":
            return parse_time(condition.get("lastTransitionTime"))
    if is_deleting(pod):
        grace_s = float(meta.get("deletionGracePeriodSeconds") or 0)
        return parse_time(meta["deletionTimestamp"]) - grace_s
    return parse_time(meta.get("creationTimestamp"))


def uids(pods: Iterable[Mapping[str, Any]]) -> set[str]:
    """Their uids."""
    return {uid_of(pod) for pod in pods}
