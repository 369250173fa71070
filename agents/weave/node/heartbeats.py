"""Logs the peers whose heartbeats are missing."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.weave.core.mesh.sleeve import SILENCE_S, SLOW_HEARTBEAT_S
from podwire.emulator.base.silence import Countdown, SilenceLog, SilenceWatch

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.agents.weave.core.mesh.mesh import Mesh
    from podwire.emulator.host.role import RoleEnv

# A peer is silent after this time without a heartbeat.
OVERDUE_S: Final = 2.5 * SLOW_HEARTBEAT_S


def watch_heartbeats(mesh: Mesh, env: RoleEnv) -> SilenceWatch:
    """Return the watch of a router's connections."""

    def timers() -> Iterator[Countdown]:
        for each in mesh.connections.values():
            if each.peer is not None and each.sleeve is not None and each.sleeve.is_heard:
                silent_at = each.sleeve.expires_at - SILENCE_S + OVERDUE_S
                yield Countdown(each.peer.nickname, silent_at, each.expires_at)

    log = SilenceLog(env.log, "Weave heartbeat timeout", "the connection closes")
    return SilenceWatch(log, timers, env.gate)
