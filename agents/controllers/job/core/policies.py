"""Which rule of a Job's podFailurePolicy a failed pod matches, and when successPolicy is met."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.agents.controllers.job.core.indexes import parse_indexes
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping


class Match(NamedTuple):
    """``action`` is "" if no rule matches; ``message`` explains why the Job fails, if it does."""

    action: str = ""
    message: str = ""

    @property
    def counts(self) -> bool:
        """Whether the failure counts towards the limits."""
        return self.action != "Ignore"


def match_failure(spec: Mapping[str, Any], pod: Mapping[str, Any]) -> Match:
    """The first rule that matches."""
    rules = (spec.get("podFailurePolicy") or {}).get("rules") or ()
    for number, rule in enumerate(rules):
        found = _by_exit_code(rule, pod) or _by_condition(rule, pod)
        if found:
            action = rule["action"]
            if action != "FailJob":
                return Match(action)
            return Match(action, f"{found} matching {action} rule at index {number}")
    return Match()


def _by_exit_code(rule: Mapping[str, Any], pod: Mapping[str, Any]) -> str:
    wanted = rule.get("onExitCodes")
    if wanted is None:
        return ""
    for name, code in _exit_codes(pod):
        if wanted.get("containerName") not in (None, name):
            continue
        if code and (code in wanted["values"]) == (wanted["operator"] == "In"):
            where = f"{namespace_of(pod)}/{name_of(pod)}"
            return f"Container {name} for pod {where} failed with exit code {code}"
    return ""


def _exit_codes(pod: Mapping[str, Any]) -> Iterator[tuple[str, int]]:
    status = pod.get("status") or {}
    for field in ("containerStatuses", "initContainerStatuses"):
        for container in status.get(field) or ():
            ended = (container.get("state") or {}).get("terminated")
            if ended is not None:
                yield container["name"], ended.get("exitCode") or 0


def _by_condition(rule: Mapping[str, Any], pod: Mapping[str, Any]) -> str:
    wanted = {(c["type"], c.get("status", "True")) for c in rule.get("onPodConditions") or ()}
    for condition in (pod.get("status") or {}).get("conditions") or ():
        if (condition["type"], condition.get("status")) in wanted:
            where = f"{namespace_of(pod)}/{name_of(pod)}"
            return f"Pod {where} has condition {condition['type']}"
    return ""


def met_success_rule(spec: Mapping[str, Any], succeeded: frozenset[int]) -> int | None:
    """The number of the first rule of successPolicy that is met, None for none."""
    if not succeeded:
        return None
    for number, rule in enumerate((spec.get("successPolicy") or {}).get("rules") or ()):
        count = rule.get("succeededCount")
        if rule.get("succeededIndexes") is None:
            if count is not None and len(succeeded) >= count:
                return number
            continue
        wanted = parse_indexes(rule["succeededIndexes"], int(spec["completions"]))
        done = sum(any(index in part for part in wanted) for index in succeeded)
        total = sum(map(len, wanted))
        if total and (done == total or (count is not None and done >= count)):
            return number
    return None
