"""Decides whether a Job finishes now, and with which result.

A Job finishes in two steps.  The condition SuccessCriteriaMet or FailureTarget records the result;
Complete or Failed follows when none of its pods is left.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.controllers.job.core.pod_counts import has_failed
from podwire.agents.controllers.job.core.policies import match_failure, met_success_rule
from podwire.emulator.kube.apimachinery.objects import condition_of
from podwire.emulator.kube.client.meta import parse_time

if TYPE_CHECKING:
    from podwire.agents.controllers.job.core.facts import Facts

DEFAULT_BACKOFF_LIMIT: Final = 6


class End(NamedTuple):
    """The end of a Job, with the reason and message of its conditions."""

    succeeds: bool
    reason: str
    message: str

    @property
    def first(self) -> str:
        """The condition while pods are left."""
        return "SuccessCriteriaMet" if self.succeeds else "FailureTarget"

    @property
    def last(self) -> str:
        """The condition afterwards."""
        return "Complete" if self.succeeds else "Failed"


REACHED: Final = End(True, "CompletionsReached", "Reached expected number of succeeded pods")


def find_end(facts: Facts) -> End | None:
    """The Job's result, if it finishes for a reason other than enough successes."""
    for succeeds in (True, False):
        known = condition_of(facts.job, End(succeeds, "", "").first)
        if known is not None and known.get("status") == "True":
            return End(succeeds, known.get("reason", ""), known.get("message", ""))
    spec = facts.spec
    for pod in facts.pods:
        if has_failed(spec, pod) and (text := match_failure(spec, pod).message):
            return End(False, "PodFailurePolicy", text)
    limit = spec.get("backoffLimit")
    limit = DEFAULT_BACKOFF_LIMIT if limit is None else int(limit)
    if facts.failed > limit or facts.restarts() >= max(1, limit):
        text = "Job has reached the specified backoff limit"
        return End(False, "BackoffLimitExceeded", text)
    left_s = deadline_s(facts)
    if left_s is not None and left_s <= 0:
        text = "Job was active longer than specified deadline"
        return End(False, "DeadlineExceeded", text)
    return _end_of_indexes(facts) if facts.is_indexed else None


def deadline_s(facts: Facts) -> float | None:
    """Seconds until activeDeadlineSeconds are over, None for never."""
    deadline = facts.spec.get("activeDeadlineSeconds")
    if deadline is None or not facts.start or facts.suspended:
        return None
    return parse_time(facts.start) + float(deadline) - facts.now


def _end_of_indexes(facts: Facts) -> End | None:
    lost, most = len(facts.failed_indexes), facts.spec.get("maxFailedIndexes")
    if most is not None and lost > int(most):
        text = "Job has exceeded the specified maximal number of failed indexes"
        return End(False, "MaxFailedIndexesExceeded", text)
    if lost and lost + facts.succeeded >= (facts.completions or 0):
        return End(False, "FailedIndexes", "Job has failed indexes")
    rule = met_success_rule(facts.spec, facts.succeeded_indexes)
    if rule is not None:
        return End(True, "SuccessPolicy", f"Matched rules at index {rule}")
    return None
