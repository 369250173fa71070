"""Generates a case from a seed.  A change here needs a new recording."""

from __future__ import annotations

import random
from functools import partial
from typing import TYPE_CHECKING, Final

from tests.generated.kubelet.pods.design import (
    INVALID_PROBES,
    LONG_GRACE_S,
    UPDATED_VOLUMES,
    WORKING_PROBES,
    Container,
    Pod,
)
from tests.generated.kubelet.pods.plan import Plan

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    WeightedSteps = Iterator[tuple[float, Callable[[], Plan]]]


# Too short for a container on a busy host to react, so all containers ignore SIGTERM.
SHORT_GRACE_S: Final = 3
# Long enough to react, and short enough to wait for the containers that do not.
MEDIUM_GRACE_S: Final = 30
# By the grace period of the manifest, those that a deletion may have instead.
OTHER_GRACE_S: Final = {SHORT_GRACE_S: (0, 1, 15), MEDIUM_GRACE_S: (40,), LONG_GRACE_S: (300,)}
# Further restarts would only wait longer.
MAX_RESTARTS: Final = 2


def generate(seed: int) -> Plan:
    """Return a pod and its steps."""
    rng = random.Random(seed)
    plan = Plan(_pod(rng))
    for _ in range(rng.randint(0, 3) + len(plan.pod.containers)):
        if plan.is_finished:
            break
        weights, steps = zip(*_possible_steps(rng, plan), strict=True)
        rng.choices(steps, weights)[0]()
    return plan.delete(_sometimes(rng, 0.4, OTHER_GRACE_S[plan.pod.grace_s], None))


def _sometimes[T](rng: random.Random, share: float, values: Sequence[T], default: T = "") -> T:
    return rng.choice(values) if rng.random() < share else default


def _pod(rng: random.Random) -> Pod:
    pod = Pod(
        restart_policy=rng.choice(("Always", "OnFailure", "Never")),
        containers=(),
        grace_s=_sometimes(rng, 0.25, (SHORT_GRACE_S, SHORT_GRACE_S, MEDIUM_GRACE_S), LONG_GRACE_S),
        volume=_sometimes(
            rng, 0.5, (*UPDATED_VOLUMES, "emptyDir", "missing", "optional", "unused")
        ),
    )
    roles = [rng.choice(("init", "sidecar")) for _ in range(rng.choice((0, 0, 1, 1, 1, 2, 2, 3)))]
    roles += ["main"] * rng.choice((1, 1, 1, 2))
    containers = (_container(rng, pod, role, number) for number, role in enumerate(roles, 1))
    return pod._replace(containers=tuple(containers))


def _container(rng: random.Random, pod: Pod, role: str, number: int) -> Container:
    # A sidecar may get only what other containers have left of a medium grace period.
    ignores_sigterm = pod.grace_s == SHORT_GRACE_S or (
        pod.grace_s == MEDIUM_GRACE_S and (role == "sidecar" or rng.random() < 0.5)
    )
    # A container that is restarted without a command never settles.
    runs_once = pod.restart_policy == "Never" and role != "sidecar"
    container = Container(
        f"{role}-{number}",
        on_sigterm=None if ignores_sigterm else rng.choice((0, 0, 1, 143)),
        message=_sometimes(rng, 0.2, ("file", "log")),
        lacks=_sometimes(rng, 0.08, ("environment", "command" if runs_once else "")),
    )
    if role == "init":
        return container
    if pod.grace_s == LONG_GRACE_S:
        pre_stop = ("exec", "exec", "fails-once", "http", "sleep")
    else:
        pre_stop = ("sleep", "blocks") if ignores_sigterm else ("sleep",)
    return container._replace(
        startup=_sometimes(rng, 0.3, ("exec", *WORKING_PROBES)),
        readiness=_sometimes(rng, 0.35, (*WORKING_PROBES * 3, *INVALID_PROBES, "grpc")),
        liveness=_sometimes(rng, 0.35, (*WORKING_PROBES * 3, *INVALID_PROBES)),
        post_start=_sometimes(rng, 0.2, ("exec", "fails-once", "sleep")),
        pre_stop=_sometimes(rng, 0.3, pre_stop),
    )


def _possible_steps(rng: random.Random, plan: Plan) -> WeightedSteps:
    if plan.pod.volume == "missing" and not plan.is_supplied:
        yield 1, plan.supply
        return
    yield 0.4, plan.expire
    if any(each.state == "CreateContainerConfigError" for each in plan.progress.values()):
        yield 4, plan.supply
    for container in plan.running():
        if plan.pod.volume in UPDATED_VOLUMES and not plan.is_updated:
            yield 2, partial(plan.update, container.name)
        if plan.progress[container.name].restarts < MAX_RESTARTS:
            weight = {"init": 8, "sidecar": 1, "main": 2}[container.role]
            failures = 0.25 if container.role == "init" else 0.5
            code = _sometimes(rng, failures, (1, 2, 137, 255), 0)
            yield weight, partial(plan.exit, container.name, code)
        yield from _probe_steps(plan, container)


def _probe_steps(plan: Plan, container: Container) -> WeightedSteps:
    progress = plan.progress[container.name]
    probe = partial(plan.probe, container.name)
    # Whether a real kubelet restarts a killed container can depend on the backoff that remains.
    may_be_killed = progress.restarts == 0
    if not progress.started:
        yield 6, partial(probe, "startup", passes=True)
        if container.startup == "exec" and may_be_killed:
            yield 5, partial(probe, "startup", passes=False)
        return
    if container.readiness in WORKING_PROBES:
        yield 3, partial(probe, "readiness", passes=not progress.ready)
    if container.liveness in WORKING_PROBES and may_be_killed:
        yield 5, partial(probe, "liveness", passes=False)
