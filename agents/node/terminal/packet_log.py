"""Prints the first packet of each flow between this node and another, with all its headers.

It reads the real sockets instead of capturing a device.  So it knows the real addresses, and the
flow cache stays in use.
"""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING

from podwire.agents.node.terminal.core.flows import FlowTable, is_routing_traffic
from podwire.agents.node.terminal.core.headers import packets_in
from podwire.agents.node.terminal.limited_log import LimitedLog
from podwire.emulator.net.addr import format_ip, join_host_port
from podwire.emulator.net.udp.tapped_socket import TappedSocket
from podwire.emulator.net.udp.underlay import UnderlayDriver

if TYPE_CHECKING:
    from podwire.agents.node.core.probe_samples import ProbeSamples
    from podwire.agents.node.terminal.core.headers import Header, Headers
    from podwire.agents.node.uplink import Uplink
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.net.link import Address
    from podwire.emulator.net.udp.tapped_socket import Datagram


class PacketLog:
    """The output of ``podwire node --show packets``."""

    def __init__(
        self, config: NodeConfig, env: RoleEnv, uplink: Uplink, samples: ProbeSamples
    ) -> None:
        self._config = config
        self._clock = env.clock
        self._uplink = uplink
        self._node_networks = [each for each in (config.site, config.site6) if each is not None]
        self._flows = FlowTable(samples)
        self._log = LimitedLog(env.log.getChild("packet"), "flow")

    def tap_sockets(self) -> None:
        """Observe the sockets that the uplink opens when it starts."""
        transport = self._uplink.transport
        assert isinstance(transport, UnderlayDriver)
        transport.create_socket = functools.partial(TappedSocket, self._observe)

    def _observe(self, datagram: Datagram) -> None:
        remote = datagram.destination if datagram.is_sent else datagram.source
        for headers in packets_in(datagram.payload):
            if is_routing_traffic(headers, self._node_networks):
                continue
            is_first = self._flows.begins_flow(headers[0], remote[0], self._clock.monotonic())
            # The transport drops the datagrams of senders that are not its peers.
            if is_first and (peer := self._peer_at(remote)):
                self._log.write(*self._describe(datagram, headers, peer))

    def _peer_at(self, remote: Address) -> int:
        """Return the emulated address of the machine with a real socket; 0 if there is none."""
        for peer in self._uplink.transport.peers():
            owns_host = peer.carrier[0] == remote[0] and not self._config.shared_host
            if owns_host or remote in (peer.vxlan, peer.carrier):
                return peer.ip
        return 0

    def _describe(self, datagram: Datagram, headers: Headers, peer: int) -> list[str]:
        inner, *tunnels = headers
        if tunnels and not tunnels[-1].source:
            tunnels[-1] = self._restored(tunnels[-1], datagram, peer)
        name = self._uplink.links.name_of(peer) or format_ip(peer)
        real = f"{join_host_port(*datagram.source)} > {join_host_port(*datagram.destination)}"
        return [
            f"{'to' if datagram.is_sent else 'from'} {name}: {inner}",
            *(f"  outer {tunnel}" for tunnel in tunnels),
            f"  real  {real} UDP, {len(datagram.payload)} bytes",
        ]

    def _restored(self, tunnel: Header, datagram: Datagram, peer: int) -> Header:
        """Return the outer header of a real VXLAN datagram, as the receiving NIC restores it."""
        own = self._config.ip
        return tunnel._replace(
            source=own if datagram.is_sent else peer,
            destination=peer if datagram.is_sent else own,
            source_port=datagram.source[1],
            destination_port=self._uplink.nic.vxlan_port,
        )
