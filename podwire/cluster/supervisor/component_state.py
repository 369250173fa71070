"""The supervisor's state for one process of the cluster."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.backoff import BackoffPolicy
from podwire.emulator.net.faults import SLOW

if TYPE_CHECKING:
    import asyncio

    from podwire.emulator.host.control.supervisor_messages import ProgramStatus
    from podwire.emulator.net.faults import ProcessFault

# Backoff of a crashing component: it doubles at each restart, like the kubelet's, which begins at
# 10 s. It is shorter here since developers wait for it.  Like a container's, the first restart
# after a long run is immediate.
RESTART: Final = BackoffPolicy(0.1, 10.0)


@dataclass(slots=True)
class ComponentState:
    """One process of the cluster; instants are monotonic seconds."""

    component: str
    # 0 while no process runs.
    pid: int = 0
    ready: bool = False
    restarts: int = 0
    # The failure that the running process has reported; its exit moves this to ``last_exit``.
    error: str = ""
    last_exit: str = ""
    # How many times in a row it exited in the same way.
    repeated_exits: int = 0
    backoff_s: float = RESTART.initial_s
    started_at: float = 0.0
    # A node of a large cluster that has not discovered its peers yet.
    waits_at_barrier: bool = False
    # It was removed from the cluster: its end is expected.
    is_leaving: bool = False
    # It was forked with a pod network that the cluster no longer has.
    is_outdated: bool = False
    # The supervisor stops it in order to start it again: its end is expected.
    is_restarting: bool = False
    # The zygote has yet to report the requested process.
    is_forking: bool = False
    # The laptop's description for the zygote, whose plan does not have that machine.
    node: dict[str, Any] | None = None
    # The process is not restarted until its fault is healed.
    injected: ProcessFault | None = None
    # The real programs that were frozen before that fault, and that healing it does not resume.
    frozen: frozenset[int] = frozenset()
    # The task that suspends a slow process.
    slowing: asyncio.Task[None] | None = None
    # The programs of a real control plane, by name, as it last reported them.
    programs: dict[str, ProgramStatus] = field(default_factory=dict)

    @property
    def fault(self) -> str:
        """The kind of the fault that has stopped the process, or ""."""
        return "" if self.injected is None or self.injected.kind == SLOW else self.injected.kind

    @property
    def pause_s(self) -> float:
        """How long a slow process is suspended at a time, or 0."""
        return 0.0 if self.injected is None else float(self.injected.delay_s)

    def end_slowness(self) -> None:
        """Heal the fault of ``podwire slow``."""
        if self.slowing is not None:
            self.slowing.cancel()
            self.injected = self.slowing = None
