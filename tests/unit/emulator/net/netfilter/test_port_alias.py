"""An allow list admits a built-in daemon by its own port or by the usual one."""

from __future__ import annotations

import pytest

from podwire.emulator.net.stack.flow_cache.log import FlowLog
from podwire.emulator.net.stack.hooks import Hook
from podwire.emulator.net.stack.netfilter.conntrack.connection import STEADY, Connection, Tuple
from podwire.emulator.net.stack.netfilter.port_alias import PortAlias
from podwire.emulator.net.stack.packet import UDP, Packet
from podwire.emulator.net.wire import ip, udp
from tests.support.net.joined_kernels import Segment

OWN, PEER, STRANGER = 1, 2, 3
PORT, USUAL = 61946, 7946
ALLOW_LIST = (f"--dport {USUAL} -j ACCEPT", "-j DROP")


class Firewall:
    def __init__(self, *rules: str) -> None:
        self.netfilter = Segment(1).kernels[0].root.netfilter
        lines = "".join(f"-A INPUT -p udp {rule}\n" for rule in rules)
        self.netfilter.restore(f"*filter\n{lines}COMMIT\n")
        self.alias = PortAlias(self.netfilter, PORT, USUAL)
        self.alias.addresses = {OWN, PEER}
        self.alias.enable()

    def admits(self, packet: Packet) -> bool:
        return self.netfilter.hook(Hook.INPUT, packet, "eth0", "") is None


def datagram(src: int = PEER, dst: int = OWN, sport: int = PORT, dport: int = PORT) -> Packet:
    return Packet(ip.build(src, dst, UDP, udp.build(src, dst, sport, dport, b"")), in_dev="eth0")


@pytest.mark.parametrize(
    ("rules", "is_admitted"),
    [
        (ALLOW_LIST, True),
        ((f"--sport {USUAL} -j ACCEPT", "-j REJECT"), True),
        ((f"-m multiport ! --dports 22,{USUAL} -j DROP",), True),
        ((f"--dport {PORT} -j ACCEPT", "-j DROP"), True),
        ((f"--dport {USUAL} -j DROP",), True),
        (("--dport 22 -j ACCEPT", "-j DROP"), False),
        ((f"--dport {PORT} -j DROP",), False),
        ((f"--dport {PORT} -j DROP", *ALLOW_LIST), False),
        (("-s 0.0.0.2 -j DROP", *ALLOW_LIST), False),
    ],
)
def test_either_port_admits_but_only_its_own_blocks(
    rules: tuple[str, ...], is_admitted: bool
) -> None:
    assert Firewall(*rules).admits(datagram()) == is_admitted


def test_other_hosts_ports_and_later_programs_are_not_admitted() -> None:
    firewall = Firewall(*ALLOW_LIST)
    assert not firewall.admits(datagram(src=STRANGER))
    assert not firewall.admits(datagram(dst=STRANGER))
    assert not firewall.admits(datagram(dport=53))
    assert firewall.admits(datagram(sport=40000))
    firewall.alias.disable()
    assert not firewall.admits(datagram())


def test_only_the_admitting_rule_has_effects() -> None:
    admit = f"--dport {USUAL} -m conntrack --ctstate ESTABLISHED -j ACCEPT"
    firewall = Firewall(admit, "-j CONNMARK --set-mark 1", "-j DROP")
    packet = datagram()
    packet.flow = FlowLog()
    packet.ct = Connection(Tuple(UDP, PEER, OWN, PORT, PORT))
    packet.ct.status, packet.ct.mark = STEADY, 4
    assert firewall.admits(packet)
    rules = firewall.netfilter.table("filter").present["INPUT"].rules
    assert [rule.counter.packets for rule in rules] == [1, 0, 0]
    assert (packet.sport, packet.dport, packet.ct.mark) == (PORT, PORT, 4)
    assert not packet.flow.cacheable
