"""The tunnel for IPv6, which IP in IP cannot carry: VXLAN between the nodes' IPv4 addresses.

The MAC address of a node's device, and its link-local address, follow from the node's IPv4 address.
So nodes advertise nothing about the device, and a detour changes only a route's gateway.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Final

from podwire.agents.gossip.node.dataplane import Tunnel
from podwire.agents.gossip.node.traffic import VxlanCounters
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.control.wants import WantedVtep
from podwire.emulator.net.stack.devices.tunnel import Vxlan
from podwire.emulator.net.stack.records import NeighState
from podwire.emulator.net.wire import ip, udp, vxlan
from podwire.emulator.net.wire.ethernet import ETHERTYPE_IPV6
from podwire.emulator.net.wire.ipv6 import link_local

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Sequence

    from podwire.agents.gossip.core.routing import PodRoute
    from podwire.agents.pod_network import Machine

VNI: Final = 6


def _mac(node: int) -> bytes:
    return b"\x02\x06" + node.to_bytes(4, "big")


class VxlanTunnel(Tunnel):
    """See ``Tunnel``."""

    name = "gossip-v6"
    overhead = 50

    def __init__(self, machine: Machine, families: Collection[int]) -> None:
        super().__init__(machine.kernel.root, machine.nic, machine.config.ip)
        self._machine = machine
        self._families = families
        self.vxlan = VNI, machine.config.pod_network.ports.vxlan
        self.counters = VxlanCounters(self._linux.netfilter.conntrack, self._own_ip, self.vxlan[1])
        self._peers: set[int] = set()

    def create(self) -> None:
        machine, config = self._machine, self._machine.config
        self._linux.link_add(
            self.name,
            "vxlan",
            mac=_mac(config.ip),
            mtu=self.mtu,
            vni=VNI,
            local=config.ip,
            port=config.pod_network.ports.vxlan,
            learning=False,
            srcport=machine.vxlan_source_ports,
        )
        self._linux.sysctl[f"net.ipv6.conf.{self.name}.accept_dad"] = 0
        if 4 not in self._families:
            # The counters come from conntrack, which ignores IPv4 until a rule needs it.
            rule = f"-A OUTPUT -p udp --dport {self.vxlan[1]} -m conntrack --ctstate NEW"
            self._linux.netfilter.of(4).restore(f"*mangle\n{rule}\nCOMMIT\n")

    def send_raw(self, packet: bytes, node: int) -> None:
        device = self._linux.link_table.by_name.get(self.name)
        if not isinstance(device, Vxlan):
            return
        own = self._own_ip
        frame = _mac(node) + _mac(own) + ETHERTYPE_IPV6.to_bytes(2, "big") + packet
        source_port = device.source_port(packet)
        datagram = udp.build(own, node, source_port, device.port, vxlan.header(VNI) + frame)
        self._linux.output(ip.build(own, node, udp.PROTO, datagram))

    def next_hop(self, node: int) -> int:
        return link_local(_mac(node))

    def set_peers(self, routes: Iterable[PodRoute], *, repairs: bool = False) -> None:
        linux, before = self._linux, self._peers
        self._peers = {route.gateway for route in routes}
        for node in sorted(before - self._peers):
            # An administrator may have deleted the entries.
            with contextlib.suppress(UsageError):
                linux.neigh_del(self.name, self.next_hop(node))
            with contextlib.suppress(UsageError):
                linux.fdb_del(self.name, _mac(node))
        for node in sorted(self._peers if repairs else self._peers - before):
            linux.neigh_replace(self.name, self.next_hop(node), _mac(node), NeighState.PERMANENT)
            linux.fdb_replace(self.name, _mac(node), node)

    def vteps(self) -> Sequence[WantedVtep]:
        return [
            WantedVtep(self.name, self.next_hop(node), _mac(node), node)
            for node in sorted(self._peers)
        ]
