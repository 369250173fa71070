"""A vxlan device sends a frame without a known destination to every VTEP of its flood list."""

from __future__ import annotations

from podwire.emulator.net.addr import ZERO_MAC, parse_ip
from podwire.emulator.net.stack.fdb_commands import fdb_append
from tests.support.net.joined_kernels import Segment


def test_arp_reaches_every_appended_vtep() -> None:
    net = Segment(3)
    roots = [kernel.root for kernel in net.kernels]
    for number, root in enumerate(roots):
        root.link_add("vx", "vxlan", vni=42, dev="eth0", port=8472)
        root.link_set("vx", up=True)
        root.addr_add("vx", parse_ip(f"10.50.0.{number + 1}"), 24)
    for number in (1, 2):
        fdb_append(roots[0], "vx", ZERO_MAC, net.node_ip(number))
    assert [net.ping(roots[0], f"10.50.0.{host}").icmp_type for host in (2, 3)] == [0, 0]
