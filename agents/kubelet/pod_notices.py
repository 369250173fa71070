"""Reports the main events of a pod in the node's terminal."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from podwire.emulator.host.role import RoleEnv


class PodNotices:
    """Reports events of one pod."""

    __slots__ = ("_env", "_key", "_running", "_warned")

    def __init__(self, env: RoleEnv, key: str) -> None:
        self._env = env
        self._key = key
        self._running = False
        # Reasons of reported warnings, which the kubelet repeats until their cause is gone.
        self._warned: tuple[str, ...] = ()

    def started(self, container: str, ip: str, restarts: int) -> None:
        """A container has started; the first one of a sandbox counts as the pod's start."""
        if not self._running:
            self._env.log_routine("pod started", f"{self._key} at {ip}")
        elif restarts:
            self._env.log_event("container restarted", f"{container} of pod {self._key}")
        self._running = True

    def container_ended(self, container: str, exit_code: int) -> None:
        """A container has exited while its pod continues to run."""
        self._env.log_event(
            "container exited", f"{container} of pod {self._key} with exit status {exit_code}"
        )

    def warned(self, reason: str, message: str) -> None:
        """A Warning event of the pod; only the first of each reason is reported."""
        if reason not in self._warned:
            self._warned += (reason,)
            self._env.log_event(reason, f"pod {self._key}: {message}")

    def ended(self) -> None:
        """The pod's containers and network have been removed."""
        if self._running:
            self._env.log_routine("pod stopped", self._key)
        self._running = False
