"""Keeps the peers of a node's link transport up to date."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.node.core.peer_claims import PeerClaims
from podwire.emulator.base.errors import UsageError, WireError
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.topology import mac_of
from podwire.emulator.net.wire import ipv4, marked_frame

if TYPE_CHECKING:
    from collections.abc import Set as AbstractSet

    from podwire.agents.node_base.links import Links
    from podwire.agents.node_base.underlay_map import UnderlayEntry
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.net.link import Address, LinkTransport


class Peers:
    """The machines that the cluster reports, and those learned from their packets before that."""

    def __init__(
        self,
        config: NodeConfig,
        env: RoleEnv,
        driver: LinkTransport,
        links: Links,
        own: AbstractSet[int],
    ) -> None:
        """``own`` are this node's addresses."""
        self._config = config
        self._env = env
        self._driver = driver
        self._links = links
        self._own = own
        own_socket = config.host, config.carrier_port
        self._claims = PeerClaims(own_socket, shared_host=config.shared_host)
        # The addresses of learned peers, by the source of their first datagram.
        self._learned: dict[Address, int] = {}

    def change(
        self, up: list[UnderlayEntry], removed: list[UnderlayEntry]
    ) -> tuple[list[UnderlayEntry], list[UnderlayEntry]]:
        """Apply reported changes; return the machines that were set, and those that were lost."""
        for entry in removed:
            # Only the emulator knows this.  In a terminal, it would read as the pod network's news.
            self._env.log.debug("%s (%s) has left the underlay", entry.name, entry.ip)
            self._driver.del_peer(entry.ip_number)
        self._links.add_nodes(up)
        current, outdated = self._claims.apply(up, removed)
        for entry in outdated:
            self._driver.del_peer(entry.ip_number)
        lost = {entry.ip: entry for entry in outdated}
        for entry in current:
            if lost.pop(entry.ip, None) is not None:
                self._env.log.info("%s is now at the host address %s", entry.name, entry.underlay)
            if self._learned:
                self._forget_learned(entry)
            try:
                self._driver.set_peer(
                    entry.ip_number,
                    entry.underlay,
                    entry.vxlan_port,
                    entry.carrier_port,
                    mac=entry.mac_bytes,
                )
            except UsageError as error:
                self._env.log.error("ignoring peer %s: %s", entry.name, error)
        return current, list(lost.values())

    def real_address(self, ip: str) -> str | None:
        """The real address of a node, by its emulated one; None if it is not known."""
        peers = self._driver.peers()
        return next((peer.carrier[0] for peer in peers if format_ip(peer.ip) == ip), None)

    def learn(self, source: Address, payload: bytes) -> None:
        """Add the unknown sender of a datagram as a peer, so that a joining node gets replies."""
        ip = sender_of(payload)
        config = self._config
        known = {*self._own, *(peer.ip for peer in self._driver.peers())}
        if ip not in config.site or ip in known:
            return
        host, port = source
        ports = self._driver.vxlan_port, self._driver.carrier_port
        if config.shared_host:
            # The VXLAN port of a machine that is not in the cluster file is unknown until reported.
            planned = (each for each in (*config.nodes, *config.machines) if each.ip_number == ip)
            ports = (
                next((each.vxlan_port for each in planned if each.carrier_port == port), port),
                port,
            )
        self._learned[host, ports[1]] = ip
        self._driver.set_peer(ip, host, *ports, mac=mac_of(ip))

    def _forget_learned(self, entry: UnderlayEntry) -> None:
        """Remove a peer that was learned under another of the reported machine's addresses."""
        ip = self._learned.pop((entry.underlay, entry.carrier_port), entry.ip_number)
        if ip != entry.ip_number and self.real_address(format_ip(ip)) == entry.underlay:
            self._driver.del_peer(ip)


def sender_of(payload: bytes) -> int:
    """Return the sending machine of a frame, or the source of a packet; 0 if it is invalid."""
    if not payload.startswith(marked_frame.MARK):
        return ipv4.source(payload) if ipv4.has_header(payload) else 0
    try:
        return marked_frame.parse(payload)[0]
    except WireError:
        return 0
