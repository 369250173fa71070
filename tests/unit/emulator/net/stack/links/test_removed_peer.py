"""A node that is removed from the underlay gets no more packets."""

from __future__ import annotations

from podwire.emulator.net.addr import parse_ip
from podwire.emulator.net.stack.packet import DropReason
from podwire.emulator.net.stack.sock.tcp import Endpoint
from tests.support.net.joined_kernels import Segment


def test_a_cached_flow_stops_when_its_peer_is_removed() -> None:
    net = Segment()
    node = net.kernels[0]
    client = net.pod(0, 2).sockets.udp_bind(0, 40000)
    server = net.pod(1, 2).sockets.udp_bind(0, 53)

    def is_delivered() -> bool:
        client.send(b"query", Endpoint(parse_ip("10.2.2.2"), 53))
        net.settle()
        return server.receive() is not None

    assert is_delivered()
    server.send(b"reply", Endpoint(parse_ip("10.2.1.2"), 40000))
    assert all(is_delivered() for _ in range(10))
    hits = node.flows.hits
    assert is_delivered()
    assert node.flows.hits == hits + 1
    node.root.device("eth0").peer_del(net.node_ip(1))
    assert not is_delivered()
    assert node.root.drops[DropReason.UNDERLAY_UNKNOWN_PEER].packets == 1
