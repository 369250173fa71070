"""A router's connections to the other nodes, as sessions."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.weave.core.mesh.sleeve import SILENCE_S
from podwire.agents.weave.network import WEAVE
from podwire.emulator.host.control.wants import session

if TYPE_CHECKING:
    from podwire.agents.node.underlay_map import UnderlayEntry
    from podwire.agents.weave.core.mesh.connection import Connection
    from podwire.emulator.host.control.node_state import Session


def mesh_session(
    node: UnderlayEntry, connection: Connection | None, error: str, now: float
) -> Session:
    """Describe the connection to a node; ``error`` is why the last one failed."""
    if connection is None:
        state = "failed" if error else "connecting"
        return session(WEAVE, "mesh", node.ip, state, up=False, peer=node.name, error=error)
    sleeve = connection.sleeve
    # A connection is established as soon as the peer hears this node.
    is_heard = sleeve is not None and sleeve.is_heard
    is_up = connection.is_established and is_heard
    silent_s = 0.0 if sleeve is None else SILENCE_S - (sleeve.expires_at - now)
    return session(
        WEAVE,
        "mesh",
        node.ip,
        "established" if is_up else "pending",
        up=is_up,
        peer=node.name,
        error="" if is_up else error or "UDP heartbeats have not passed in both directions",
        timer=("heartbeat timeout", SILENCE_S - silent_s),
        silent_for_s=silent_s,
    )
