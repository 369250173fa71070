"""Where packets to other nodes go."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.topology import mac_of

if TYPE_CHECKING:
    from collections.abc import Set as AbstractSet

    from podwire.agents.node.config import NodeConfig
    from podwire.agents.node.links import Links
    from podwire.agents.node.underlay_map import UnderlayEntry
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.net.link import Address, LinkTransport


class Peers:
    """The nodes that the cluster reports, and guesses from their packets until then."""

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
        # Names of nodes whose entry was removed.
        self._left: set[str] = set()

    def change(self, up: list[UnderlayEntry], removed: list[UnderlayEntry]) -> None:
        """Take over what was reported."""
        for entry in removed:
            self._left.add(entry.name)
            self._env.log_event("node left", f"{entry.name} ({entry.ip})")
            self._driver.del_peer(entry.ip_number)
        self._links.add_nodes(up)
        for entry in up:
            if entry.name in self._left:
                self._left.remove(entry.name)
                self._env.log_event("node is back", f"{entry.name} ({entry.ip})")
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

    def real_address(self, ip: str) -> str | None:
        """The real address of a node, by its emulated one; None if it is not known."""
        peers = self._driver.peers()
        return next((peer.carrier[0] for peer in peers if format_ip(peer.ip) == ip), None)

    def learn(self, source: Address, packet: bytes) -> None:
        """Learn an unknown node's underlay address from its packet, as a switch does from a frame.

        So a node that is joining gets replies.  Its VXLAN port is only a guess until the network
        reports it.
        """
        ip = int.from_bytes(packet[12:16], "big")
        known = {*self._own, *(peer.ip for peer in self._driver.peers())}
        if ip not in self._config.site or ip in known:
            return
        host, port = source
        ports = self._driver.vxlan_port, self._driver.carrier_port
        if self._config.shared_host:
            ports = port, port
        self._driver.set_peer(ip, host, *ports, mac=mac_of(ip))
