"""Computes a Job's missing and surplus pods, and builds new ones."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.controllers.job.core.indexes import INDEX
from podwire.agents.controllers.job.core.pod_counts import (
    FINALIZER,
    all_failures,
    ended_at,
    has_failed,
    inherited_failures,
    replaces_only_failed,
)
from podwire.agents.controllers.shared.core.actions import soonest
from podwire.agents.controllers.shared.core.pods import deletion_order, is_finished, phase_of
from podwire.agents.controllers.shared.core.template import pod_from_template
from podwire.emulator.base.backoff import BackoffPolicy
from podwire.emulator.kube.apimachinery.names import MAX_GENERATED_BASE
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.meta import uid_of
from podwire.emulator.kube.client.resource import JOBS

if TYPE_CHECKING:
    import random

    from podwire.agents.controllers.job.core.facts import Facts
    from podwire.emulator.kube.apimachinery.objects import Object

# Wait after the first failure, doubled by each further one (upstream's DefaultJobPodFailureBackOff
# and MaxJobPodFailureBackOff).
FAILURE_BACKOFF: Final = BackoffPolicy(10.0, 600.0)
# Pods made or deleted in one pass (MaxPodCreateDeletePerSync).
MAX_CHANGES: Final = 500


class NewPod(NamedTuple):
    """A pod to be made; ``instead_of`` is the failed one of the same index, if the Job has any."""

    ordinal: int | None = None
    instead_of: Object | None = None


class Changes(NamedTuple):
    """Pods to make, or to delete; ``again_s`` is when there may be more to make."""

    create: tuple[NewPod, ...] = ()
    delete: tuple[Object, ...] = ()
    again_s: float | None = None


def plan_pods(facts: Facts) -> Changes:
    """What turns the active pods into the wanted number of them."""
    wanted = 0 if facts.suspended else _wanted_active(facts)
    surplus = _surplus(facts, len(facts.active) - wanted)
    if surplus:
        return Changes(delete=tuple(surplus[:MAX_CHANGES]))
    waits_for = facts.terminating if replaces_only_failed(facts.spec) else 0
    lacking = min(wanted - waits_for - len(facts.active), MAX_CHANGES)
    if lacking <= 0:
        return Changes()
    if facts.per_index:
        return _due_indexes(facts, lacking)
    wait_s = _failure_backoff(facts)
    if wait_s > 0:
        return Changes(again_s=wait_s)
    if facts.is_indexed:
        return _due_indexes(facts, lacking)
    return Changes((NewPod(),) * lacking)


def _wanted_active(facts: Facts) -> int:
    parallelism = facts.spec.get("parallelism")
    parallelism = 1 if parallelism is None else int(parallelism)
    if facts.completions is None:
        # A work queue: once one has succeeded, no more are started; those that run may end.
        return len(facts.active) if facts.succeeded else parallelism
    return max(0, min(parallelism, facts.completions - facts.succeeded))


def _surplus(facts: Facts, least: int) -> list[Object]:
    """Active pods to delete: those whose index another one has, and as many as are too many."""
    ordered = sorted(facts.active, key=lambda pod: deletion_order(pod, 0))
    found: dict[str, Object] = {}
    if facts.is_indexed:
        taken: set[int] = set()
        for pod in reversed(ordered):
            index = facts.index(pod)
            if index < 0 or index in taken:
                found[uid_of(pod)] = pod
            taken.add(index)
    others = [pod for pod in ordered if uid_of(pod) not in found]
    return [*found.values(), *others[: max(0, least - len(found))]]


def _due_indexes(facts: Facts, count: int) -> Changes:
    """The lowest indexes without a pod; those whose wait after a failure is not over come later."""
    busy = {*facts.succeeded_indexes, *facts.failed_indexes, *map(facts.index, facts.active)}
    if replaces_only_failed(facts.spec):
        busy.update(facts.index(pod) for pod in facts.pods if not is_finished(pod))
    due: list[NewPod] = []
    waits: list[float] = []
    for index in range(facts.completions or 0):
        if len(due) + len(waits) == count:
            break
        if index in busy:
            continue
        last = facts.replaceable.get(index)
        wait_s = 0.0
        if last is not None:
            wait_s = _backoff(all_failures(last) + 1, ended_at(last), facts.now)
        if wait_s > 0:
            waits.append(wait_s)
        else:
            due.append(NewPod(index, last))
    return Changes(tuple(due), again_s=soonest(*waits))


def _failure_backoff(facts: Facts) -> float:
    """Seconds still to wait after the failures since the last success."""
    good = [ended_at(pod) for pod in facts.pods if phase_of(pod) == "Succeeded"]
    bad = [
        ended_at(pod)
        for pod in facts.pods
        if phase_of(pod) == "Failed"
        or (uid_of(pod) in facts.tracked_uids and has_failed(facts.spec, pod))
    ]
    since = max(good, default=0.0)
    recent = [at for at in bad if at > since]
    return _backoff(len(recent), max(recent, default=0.0), facts.now)


def _backoff(failures: int, last: float, now: float) -> float:
    if not failures:
        return 0.0
    return max(0.0, last + FAILURE_BACKOFF.delay_s(failures) - now)


def make_pod(job: Object, new: NewPod, rng: random.Random) -> Object:
    """A pod of a Job; that of an index knows it by its name, a label and a variable."""
    template = job["spec"].get("template") or {}
    if new.ordinal is None:
        pod = pod_from_template(job, JOBS, template, rng)
    else:
        end = f"-{new.ordinal}"
        stem = name_of(job)[: MAX_GENERATED_BASE - 1 - len(end)] + end
        pod = pod_from_template(job, JOBS, template, rng, stem=stem)
        meta, spec = pod["metadata"], pod["spec"]
        meta["labels"][INDEX] = str(new.ordinal)
        notes = {**(meta.get("annotations") or {}), INDEX: str(new.ordinal)}
        if job["spec"].get("backoffLimitPerIndex") is not None:
            notes |= inherited_failures(job["spec"], new.instead_of)
        meta["annotations"] = notes
        spec["hostname"] = name_of(job) + end
        for field in ("initContainers", "containers"):
            for container in spec.get(field) or ():
                _add_index_env(container)
    finalizers = pod["metadata"].setdefault("finalizers", [])
    if FINALIZER not in finalizers:
        finalizers.append(FINALIZER)
    return pod


def _add_index_env(container: Object) -> None:
    name = "JOB_COMPLETION_INDEX"
    env = container.setdefault("env", [])
    if all(variable["name"] != name for variable in env):
        path = f"metadata.labels['{INDEX}']"
        env.append({"name": name, "valueFrom": {"fieldRef": {"fieldPath": path}}})
