"""The nodes that a router knows, with their names in the mesh and their current addresses."""

from __future__ import annotations

import functools
import hashlib
from collections import deque
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.agents.node_base.underlay_map import advertised_address
from podwire.agents.weave.core.mesh.records import MAX_PEERS
from podwire.agents.weave.core.node_moves import Place, find_moves
from podwire.agents.weave.core.peer_list import MAX_UNLISTED
from podwire.agents.weave.node.node_addresses import NodeAddresses
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_mac, local_mac, parse_ip
from podwire.emulator.net.topology import mac_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.agents.node_base.underlay_map import UnderlayEntry
    from podwire.agents.pod_network import Machine
    from podwire.agents.weave.core.mesh.connection import Connection
    from podwire.agents.weave.node.daemon import MeshDaemon

# The interval at which a separately started node looks up the others.
LOOKUP_S: Final = 1.0


def peer_name(node: UnderlayEntry) -> int:
    """A node's name in the mesh, which is the address of its bridge, too.

    Upstream derives it from the machine's identity, which here is the node's name and address.
    """
    return _peer_name(node.name, node.ip)


@functools.lru_cache(MAX_PEERS)
def _peer_name(name: str, ip: str) -> int:
    digest = hashlib.sha256(f"9oBJ0Jmip-{name} {ip}".encode()).digest()
    return int.from_bytes(local_mac(digest), "big")


class KnownNodes:
    """Iterates over all known nodes, including ``own``.

    A supervised node begins with those of the cluster file.  A separately started node begins
    alone, and knows only nodes that have run; ``underlay`` is empty for one that has left its host
    address and has no new one.
    """

    def __init__(self, machine: Machine) -> None:
        self._machine, config = machine, machine.config
        own = next((node for node in config.nodes if node.name == config.name), None)
        if own is None:
            raise UsageError(f"node {config.name} is not in the cluster file")
        self.own = own
        self._nodes = config.nodes if config.find_nodes is None else (own,)
        self._removed: deque[UnderlayEntry] = deque(maxlen=MAX_UNLISTED)
        # On a shared host: the entries whose ports are known to be right.
        self._found = frozenset(self._nodes if config.shared_host else ())
        self.addresses = NodeAddresses(
            self.address_of(own),
            [(self.address_of(node), node.ip) for node in self._nodes],
            self._find_address,
        )

    def address_of(self, node: UnderlayEntry) -> str:
        """Return the address that a node has in the mesh."""
        return advertised_address(node, shared_host=self._machine.config.shared_host)

    def _find_address(self, ip: str) -> str | None:
        """Return the mesh address of a machine that only the link transport knows."""
        host = self._machine.real_address(ip)
        return ip if host and self._machine.config.shared_host else host

    def __iter__(self) -> Iterator[UnderlayEntry]:
        return iter(self._nodes)

    @property
    def others(self) -> list[UnderlayEntry]:
        """The other nodes that have a host address."""
        return [node for node in self._nodes if node is not self.own and node.underlay]

    @property
    def located(self) -> list[UnderlayEntry]:
        """The ``others`` whose host sockets are known, for the link transport."""
        is_shared = self._machine.config.shared_host
        return [node for node in self.others if not is_shared or node in self._found]

    def initial_peer_list(self) -> dict[int, str]:
        """Return the names of the Node objects to write to a new peer list, by peer name."""
        config = self._machine.config
        # A separately started node lists itself before it owns addresses.
        return self._object_names(config.nodes if config.find_nodes is None else (self.own,))

    def past_and_present(self) -> dict[int, str]:
        """Return the names of the Node objects by peer name, including those of removed nodes."""
        return self._object_names((*self._removed, *self._nodes))

    def _object_names(self, nodes: Iterable[UnderlayEntry]) -> dict[int, str]:
        config = self._machine.config
        uses_names = config.kubernetes_name == config.name
        return {peer_name(node): node.name if uses_names else node.ip for node in nodes}

    def look_up(self, daemon: MeshDaemon) -> None:
        """Connect to separately started nodes that are new, or have another address now."""
        find_nodes = self._machine.config.find_nodes
        if find_nodes is None:
            return
        found, others = find_nodes(), self.others
        if self._machine.config.shared_host:
            # A node with other ports has not moved in the mesh, but the link transport needs them.
            if changed := [node for node in found if node not in self._found]:
                self._machine.nodes_changed(changed, [])
            self._found = frozenset(found)
        connected = {node.name for node in others if daemon.is_connected(peer_name(node))}
        moves = find_moves(self._places(others), self._places(found), connected)
        if not (moves.departed or moves.arrived):
            return
        nodes = {node.name: node for node in self._nodes}
        # Departures come first, because nodes may have exchanged their addresses.
        for name in moves.departed:
            daemon.disconnect(self.address_of(nodes[name]), "the node has left its host address")
            self._forget_address(nodes[name], daemon)
            nodes[name] = replace(nodes[name], underlay="")
        arrived = [node for node in found if node.name in moves.arrived]
        for node in arrived:
            self.addresses.add(self.address_of(node), node.ip)
            nodes[node.name] = node
        if len(nodes) > MAX_PEERS:
            nodes = {name: node for name, node in nodes.items() if node.underlay}
        self._nodes = tuple(nodes.values())
        self._machine.nodes_changed(arrived, [])
        if daemon.is_serving:
            daemon.connect(node.ip for node in arrived)

    def learn(self, connection: Connection) -> None:
        """Report a node that has joined later: of all peers only nodes are named so."""
        peer, host = connection.peer, connection.address.partition(":")[0]
        ip = self.addresses.shown(host)
        if peer is None or any(node.ip == ip and node.underlay for node in self._nodes):
            return
        mac = format_mac(mac_of(parse_ip(ip)))
        entry = replace(self.own, name=peer.nickname, ip=ip, mac=mac, underlay=host)
        if peer_name(entry) == peer.name:
            kept = (node for node in self._nodes if node.underlay or node.name != entry.name)
            self._nodes = (*kept, entry)
            # On a shared host, the entry has the wrong ports; the right ones are reported to us.
            if not self._machine.config.shared_host:
                self._machine.nodes_changed([entry], [])

    def remove(self, name: str, daemon: MeshDaemon) -> None:
        """Forget a node that was removed from the cluster."""
        for node in self._nodes:
            if node.name == name:
                daemon.disconnect_peer(peer_name(node), "removed")
                self._removed.append(node)
                self._forget_address(node, daemon)
        self._nodes = tuple(node for node in self._nodes if node.name != name)

    def _forget_address(self, node: UnderlayEntry, daemon: MeshDaemon) -> None:
        # Otherwise it would be dialed forever, at an address that is now unassigned.
        daemon.forget([node.ip])
        self.addresses.remove(self.address_of(node), node.ip)

    def _places(self, nodes: Iterable[UnderlayEntry]) -> dict[str, Place]:
        return {node.name: Place(self.address_of(node), node.ip) for node in nodes}
