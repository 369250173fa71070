"""The recorded state of running pods and containers, with their backoffs (pure)."""

from __future__ import annotations

import enum
from dataclasses import dataclass, field
from typing import NamedTuple

from podwire.emulator.base.backoff import BackoffPolicy

# Backoff of container restarts (kubelet.go); image pulls have the same.
BACKOFF = BackoffPolicy(10.0, 300.0)
# The volume manager's own backoff (pkg/util/goroutinemap/exponentialbackoff).
MOUNT_BACKOFF = BackoffPolicy(0.5, 122.0)
# pod_workers.go: when a sync failed the next comes after backOffPeriod, or, while only the network
# is not ready, after backOffOnTransientErrorPeriod; each is longer by up to
# workerBackOffPeriodJitterFactor.
SYNC_BACKOFF_S = 10.0
TRANSIENT_BACKOFF_S = 1.0
SYNC_JITTER = 0.5
# After a failed pull, ErrImagePull becomes ImagePullBackOff with the pod's next sync, which the
# real kubelet does about this much later.
PULL_BACKOFF_SHOWN_AFTER_S = 1.0
# The real kubelet needs up to this long to notice an exit and restart the container.
# ``kubectl run --rm -i`` relies on deleting its pod in that time.
RESTART_LATENCY_S = 2.0

# Reasons of waiting containers for which the whole sync counts as failed.
SYNC_ERRORS = (
    "CreateContainerConfigError",
    "CreateContainerError",
    "ErrImageNeverPull",
    "InvalidImageName",
)


class State(enum.Enum):
    """``state`` of a container status."""

    WAITING = "waiting"
    RUNNING = "running"
    TERMINATED = "terminated"


class Outcome(enum.Enum):
    """The final phase of a pod."""

    SUCCEEDED = "Succeeded"
    FAILED = "Failed"


class Progress(NamedTuple):
    """A pod's initialization progress and outcome; ``lifecycle.py`` has the transitions."""

    # The number of init containers that have let the next one start, in the current sandbox.
    initialized: int = 0
    # Once it is set, no container starts, and those that still run are stopped.
    outcome: Outcome | None = None


class Termination(NamedTuple):
    """The result of one run of a container; times are Unix seconds."""

    exit_code: int
    reason: str
    message: str
    started_at: float
    finished_at: float
    container_id: str


@dataclass(slots=True)
class ContainerRecord:
    """One container of a running pod.

    ``reason`` is empty while it waits for the pod's sandbox or for other containers.
    ``next_try_at`` is when it may start again; ``ready`` and ``started`` follow its probes.
    While ``is_in_hook``, its postStart hook runs, and it does not count as running yet.
    """

    name: str
    state: State = State.WAITING
    reason: str = ""
    message: str = ""
    container_id: str = ""
    image_id: str = ""
    started_at: float = 0.0
    restart_count: int = 0
    # The exit of the latest run (None until it exits), and that of the run before it.
    ended: Termination | None = None
    previous: Termination | None = None
    ready: bool = False
    started: bool = False
    is_in_hook: bool = False
    next_try_at: float = 0.0
    # The delay before the restart after the next exit, and the delay after the last failed pull.
    backoff_s: float = 0.0
    pull_backoff_s: float = 0.0
    # The status does not report a backoff before this time.
    backoff_shown_at: float = 0.0
    # Its image was changed: stop it and start the new one under any restart policy.
    is_outdated: bool = False
    # It is being stopped because its liveness or startup probe has failed.
    is_unhealthy: bool = False
    # Exit code 0 does not complete it: the kubelet interrupted it, or its sandbox was replaced.
    must_restart: bool = False
    # Its program runs outside the node, and has not been reported as ready.
    awaits_program: bool = False
    # Its host program has exited for good, whatever the restart policy is.
    is_final: bool = False

    @property
    def is_running(self) -> bool:
        """Whether the container counts as running, which it does after its postStart hook."""
        return self.state is State.RUNNING and not self.is_in_hook

    @property
    def is_ready(self) -> bool:
        """Whether the container is ready for traffic."""
        return self.ready and not self.awaits_program

    @property
    def has_succeeded(self) -> bool:
        """Whether its latest run has exited with 0."""
        return self.ended is not None and self.ended.exit_code == 0

    @property
    def has_run(self) -> bool:
        """Whether the container counts as running, or has exited before."""
        return self.is_running or self.ended is not None or self.previous is not None

    def run(self, container_id: str, image_id: str, now: float) -> None:
        """Record the start of a run, and count it as a restart if an earlier run has exited."""
        if self.ended is not None:
            self.restart_count += 1
            self.previous, self.ended = self.ended, None
        self.state = State.RUNNING
        self.reason = self.message = ""
        self.container_id, self.image_id = container_id, image_id
        self.started_at = now
        self.ready = self.started = False
        self.pull_backoff_s = 0.0
        self.is_outdated = self.is_unhealthy = self.must_restart = False

    def change(self) -> None:
        """Record a change of the image, and reset the backoffs that the old image caused."""
        self.is_outdated |= self.state is State.RUNNING
        self.next_try_at = self.backoff_s = self.pull_backoff_s = 0.0

    def end_backoff(self) -> None:
        """Allow an immediate restart, and forget earlier crashes."""
        self.next_try_at = self.backoff_s = 0.0

    def end(self, exit_code: int, reason: str, message: str, now: float) -> None:
        """Record an exit and schedule the restart; the backoff grows with each short run."""
        self.ended = Termination(
            exit_code, reason, message, self.started_at or now, now, self.container_id
        )
        self.state = State.TERMINATED
        self.reason, self.message = reason, message
        self.ready = self.started = self.is_in_hook = False
        if now - self.started_at > 2 * BACKOFF.max_s:
            self.backoff_s = 0.0
        # The first restart is immediate, the second waits 10 s (client-go's flowcontrol.Backoff).
        if self.is_outdated:
            self.backoff_s = 0.0
        self.next_try_at = now + self.backoff_s
        if self.is_unhealthy:
            # Upstream stops and restarts it in one sync, which sees only the exit before this one.
            if self.previous is None or now - self.previous.finished_at >= self.backoff_s:
                self.must_restart, self.next_try_at = True, now
            if self.previous is None:
                return
        self.backoff_s = BACKOFF.after(self.backoff_s)

    def delay_restart(self, now: float) -> None:
        """Let an immediate restart take as long as upstream's, without reporting a backoff."""
        if self.next_try_at <= now:
            self.next_try_at = self.backoff_shown_at = now + RESTART_LATENCY_S

    def wait(self, reason: str, message: str = "") -> None:
        """The container is waiting for this reason."""
        self.state = State.WAITING
        self.reason, self.message = reason, message
        self.ready = self.started = False

    def sync_failed(self, reason: str, message: str, now: float, share: float) -> None:
        """The container could not be created; ``share`` as in ``PodRecord.sync_failed``."""
        self.wait(reason, message)
        self.next_try_at = now + _sync_backoff_s(share)

    def pull_failed(self, message: str, now: float) -> None:
        """The image could not be pulled; the backoff grows each time."""
        self.wait("ErrImagePull", message)
        self.pull_backoff_s = BACKOFF.after(self.pull_backoff_s)
        self.next_try_at = now + self.pull_backoff_s
        self.backoff_shown_at = now + PULL_BACKOFF_SHOWN_AFTER_S


@dataclass(slots=True)
class PodRecord:
    """The state of one pod.

    ``ip`` is empty until the sandbox has a network, and stays when the sandbox is deleted
    (``sandbox_gone``).  ``rejected`` is the reason and message of a pod that never ran because the
    node cannot have it.  ``sync_try_at`` is the next time to create or delete the sandbox after an
    error, ``mount_try_at`` the next time to set up volumes.
    """

    uid: str
    start_time: float
    sandbox_id: str = ""
    ips: tuple[str, ...] = ()
    containers: dict[str, ContainerRecord] = field(default_factory=dict)
    progress: Progress = field(default_factory=Progress)
    terminating: bool = False
    sandbox_gone: bool = False
    rejected: tuple[str, str] | None = None
    # The reason and message of a pod that had to end.
    ended_early: tuple[str, str] | None = None
    # Condition -> its status and lastTransitionTime.
    condition_times: dict[str, tuple[str, str]] = field(default_factory=dict)
    sync_try_at: float = 0.0
    mount_try_at: float = 0.0
    mount_backoff_s: float = 0.0

    def leave_sandbox(self) -> None:
        """The sandbox is deleted, and the pod will have another one."""
        self.sandbox_id, self.ips = "", ()
        self.sandbox_gone = False

    def sync_failed(self, now: float, share: float, *, transient: bool = False) -> None:
        """The sync failed; adds ``share`` (0 to 1) of the maximal jitter to the backoff."""
        self.sync_try_at = now + _sync_backoff_s(share, transient=transient)

    def reset_sync_backoff(self) -> None:
        """Retry immediately, as the pod was changed; backoffs of pulls and restarts stay."""
        self.sync_try_at = 0.0
        for each in self.containers.values():
            if each.reason in SYNC_ERRORS:
                each.next_try_at = 0.0

    def end_waits(self) -> None:
        """Retry everything immediately; the backoffs after further failures keep growing."""
        self.sync_try_at = self.mount_try_at = 0.0
        for each in self.containers.values():
            each.next_try_at = 0.0

    def mount_failed(self, now: float) -> None:
        """A volume could not be set up; the backoff grows each time."""
        self.mount_backoff_s = MOUNT_BACKOFF.after(self.mount_backoff_s)
        self.mount_try_at = now + self.mount_backoff_s

    def container(self, name: str) -> ContainerRecord:
        """The record of a container, created by the first call."""
        if name not in self.containers:
            self.containers[name] = ContainerRecord(name)
        return self.containers[name]


def _sync_backoff_s(share: float, *, transient: bool = False) -> float:
    base_s = TRANSIENT_BACKOFF_S if transient else SYNC_BACKOFF_S
    return base_s * (1 + SYNC_JITTER * share)
