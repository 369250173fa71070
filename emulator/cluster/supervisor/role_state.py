"""What the supervisor knows of one process of the cluster."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    import asyncio

# Backoff of a crashing role: it doubles at each restart, like the kubelet's, which begins at 10 s.
# It is shorter here since developers wait for it.  Like a container's, the first restart after a
# long run is at once.
RESTART_FIRST_S: Final = 0.1


@dataclass(slots=True)
class RoleState:
    """One process of the cluster; instants are monotonic seconds."""

    role: str
    pid: int = 0
    ready: bool = False
    info: str = ""
    restarts: int = 0
    error: str = ""
    last_exit: str = ""
    # How many times in a row it ended as it did last.
    repeated_exits: int = 0
    backoff_s: float = RESTART_FIRST_S
    started_at: float = 0.0
    # A node of a crowd that has not read the others yet.
    gathers: bool = False
    # It was removed from the cluster: its end is expected.
    is_leaving: bool = False
    # For the zygote, if it is a machine that no plan has.
    node: dict[str, Any] | None = None
    # The verb that made it fail on purpose: it is not restarted until it is healed.
    fault: str = ""
    # ``podwire slow``: how long it stands still at a time, and the task that stops it.
    pause_s: float = 0.0
    slowing: asyncio.Task[None] | None = None

    def be_fast(self) -> None:
        """End what ``podwire slow`` has begun."""
        self.pause_s = 0.0
        if self.slowing is not None:
            self.slowing.cancel()
            self.slowing = None
