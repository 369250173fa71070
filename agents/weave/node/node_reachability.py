"""Reports which nodes a router does not reach directly, and why."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from podwire.agents.weave.core.mesh.names import format_name
from podwire.agents.weave.core.mesh.settings import PORT as MESH_PORT
from podwire.agents.weave.node.known_nodes import peer_name
from podwire.emulator.base.rate_limited_warnings import RateLimitedWarnings

if TYPE_CHECKING:
    from collections.abc import Iterator, Set

    from podwire.agents.node_base.underlay_map import UnderlayEntry
    from podwire.agents.weave.core.mesh.connection import Connection
    from podwire.agents.weave.core.mesh.mesh import Mesh
    from podwire.agents.weave.node.known_nodes import KnownNodes
    from podwire.emulator.host.control.node_state import Session
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.net.topology import Topology


class NodeReachability:
    """Outlasts restarts of the router, so methods take its ``mesh`` and the ring's ``owners``."""

    def __init__(self, nodes: KnownNodes, env: RoleEnv, topology: Topology) -> None:
        self._topology = topology
        self._nodes = nodes
        self._env = env
        # Why the last connection with a peer ended.
        self._ended: dict[int, str] = {}
        # The peers for which that was their ring.
        self._conflicting: set[int] = set()
        # Why peers other than nodes could not join.
        self._rejections = RateLimitedWarnings()

    def connection_ended(self, mesh: Mesh, connection: Connection, ring_error: str) -> None:
        """Log it, unless there is another connection with the same node.

        ``ring_error`` is the reason why the last received ring was rejected, if it was.
        """
        host = connection.address.partition(":")[0]
        others = [each.address.partition(":")[0] for each in mesh.connections.values()]
        if host in others:
            return
        address, reason = mesh.shown_address(connection.address), connection.close_reason
        if connection.peer is not None:
            self._ended[connection.peer.name] = reason
            self._conflicting.discard(connection.peer.name)
            if ring_error and ring_error in reason:
                self._conflicting.add(connection.peer.name)
            self._env.note_state("mesh", connection.peer.nickname, is_up=False, why=reason)
        elif connection.is_open and host not in map(self._nodes.address_of, self._nodes):
            if connection.wire.session_key is not None and "decrypted" not in reason:
                # The end that notices first closes the connection.
                reason += " before it identified itself: the passwords may differ"
            text = f"no connection to {address.partition(':')[0]}: {reason}"
            line = self._rejections.add(host, text, asyncio.get_running_loop().time())
            if line is not None:
                self._env.log.warning("%s", line)
            return
        self._env.log_event("connection closed", f"{address}: {reason}")

    def has_ring_conflict(self, mesh: Mesh) -> bool:
        """Return whether a node is disconnected because its ring was rejected."""
        disconnected = self._conflicting.difference(mesh.connections)
        return any(peer_name(node) in disconnected for node in self._nodes)

    def last_error(self, mesh: Mesh, node: UnderlayEntry) -> str:
        """Why the last connection to a node ended or could not be opened."""
        target = mesh.targets.by_address.get(f"{self._nodes.address_of(node)}:{MESH_PORT}")
        return self._ended.get(peer_name(node)) or (target.error if target is not None else "")

    def sessions(self, mesh: Mesh, owners: Set[int]) -> list[Session]:
        """Describe the connections to the nodes that have not left."""
        from podwire.agents.weave.node.sessions import mesh_session

        now, sessions = asyncio.get_running_loop().time(), []
        for node in self._members(mesh, owners):
            if node is not self._nodes.own:
                connection = mesh.connections.get(peer_name(node))
                sessions.append(mesh_session(node, connection, self.last_error(mesh, node), now))
        return sessions

    def faults(self, mesh: Mesh, owners: Set[int]) -> list[str]:
        """Describe the nodes that are not reached directly, and the peers that were rejected."""
        faults = (self._fault_of(mesh, node) for node in self._members(mesh, owners))
        return [*filter(None, faults), *self._rejections.current(asyncio.get_running_loop().time())]

    def detours(self, mesh: Mesh) -> dict[str, str]:
        """Return the relaying node for each node that is reached indirectly."""
        hops = {peer: hop for peer, hop in mesh.routes.unicast.items() if peer != hop}
        if not hops:
            return {}
        names = {peer_name(node): node.name for node in self._nodes}
        return {names[peer]: names.get(hop, "") for peer, hop in hops.items() if peer in names}

    def _members(self, mesh: Mesh, owners: Set[int]) -> Iterator[UnderlayEntry]:
        """Omit the nodes that have left: they are unreachable, and own no part of any ring."""
        for node in self._nodes:
            name = peer_name(node)
            is_owner = name in owners or name in self._conflicting
            if not owners or is_owner or name in mesh.routes.unicast:
                yield node

    def _fault_of(self, mesh: Mesh, node: UnderlayEntry) -> str:
        """How a node is reached, and why not directly; "" if it is."""
        name = peer_name(node)
        hop = mesh.routes.unicast.get(name)
        if hop == name:
            return ""
        if not self._topology.has_two_way_link(self._nodes.own.name, node.name):
            return f"{node.name} is unreachable" if hop is None else ""
        error = self.last_error(mesh, node)
        why = f": {error}" if error else ""
        if hop is None:
            return f"{node.name} is unreachable{why}"
        helper = next((each.name for each in self._nodes if peer_name(each) == hop), "")
        return f"{node.name} is reachable through {helper or format_name(hop)}{why}"
