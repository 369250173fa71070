"""A new UDP hostPort also receives the datagrams of clients that were sending before."""

from __future__ import annotations

from podwire.agents.cni.portmap import PortMapping, set_up, tear_down
from podwire.emulator.net.stack.sock.tcp import Endpoint
from tests.support.net.joined_kernels import Segment


def test_a_udp_client_reaches_the_pod_that_takes_over_a_host_port() -> None:
    net = Segment()
    root = net.kernels[0].root
    old, new = (net.pod(0, host).sockets.udp_bind(0, 53) for host in (2, 3))
    client = net.kernels[1].root.sockets.udp_bind(0, 40000)
    mappings = [PortMapping("udp", 5353, 53, "")]

    def send(data: bytes, port: int = 5353) -> None:
        client.send(data, Endpoint(net.node_ip(0), port))
        net.settle()

    set_up(root, "cbr0", "old", "10.2.1.2", "10.2.1.0/24", mappings)
    root.sockets.udp_bind(0, 7)
    send(b"unrelated", 7)
    send(b"first")
    tear_down(root, "cbr0", "old")
    set_up(root, "cbr0", "new", "10.2.1.3", "10.2.1.0/24", mappings)
    assert [each.original.dport for each in root.netfilter.conntrack] == [7]
    send(b"second")
    assert [each.data for each in iter(old.receive, None)] == [b"first"]
    assert [each.data for each in iter(new.receive, None)] == [b"second"]
