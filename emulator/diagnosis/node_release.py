"""Rejects running nodes of releases before 0.5.0, which report too little for diagnosis.

``trace``, ``diagnose`` and the map meet every node here first, so no other code needs to allow for
what those releases omit.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.host.control.node import restart_request
from podwire.emulator.host.control.transport import UNIX_SOCKETS

if TYPE_CHECKING:
    from podwire.emulator.host.control.node import NodeClient
    from podwire.emulator.host.control.node_state import NodeState
    from podwire.emulator.host.control.transport import Connector


async def read_state(
    node: NodeClient, host: str, *, brief: bool = False, lean: bool = False
) -> NodeState:
    """Return a node's state with its history, or raise OutdatedNodeError.

    ``host`` names the node's machine in a cluster on many machines, and is otherwise "".
    """
    state = await node.inspect(brief=brief, lean=lean, history=True)
    # Nodes do not report their release, but all since 0.5.0 have this field.
    if "containers" not in state.get("history", ()):
        name = state["name"]
        raise restart_request(f"machine {host} with {name}" if host else f"the cluster of {name}")
    return state


async def check_release(node: NodeClient, host: str, transport: Connector) -> None:
    """Raise OutdatedNodeError like ``read_state``; call it before a node handles probes."""
    # Simulated nodes run this release, and another round trip would change recorded runs.
    if transport is UNIX_SOCKETS:
        await read_state(node, host, brief=True, lean=True)
