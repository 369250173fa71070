"""TCP window tracking with the flow cache; tests/interop compares the bounds with Linux."""

from __future__ import annotations

import pytest

from podwire.emulator.net.stack.netfilter.conntrack import settings
from podwire.emulator.net.stack.packet import Packet
from podwire.emulator.net.wire.tcp import ACK, FIN, SYN
from podwire.emulator.net.wire.tcp_segment import SEQ_MASK, Segment, emit_packet
from tests.support.net.joined_kernels import Segment as Network
from tests.support.net.tcp_transfers import connected, transfer

RULES = "*filter\n-A FORWARD -m conntrack --ctstate INVALID -j DROP\nCOMMIT\n"


def world():
    net = Network(2)
    for kernel in net.kernels:
        kernel.root.netfilter.restore(RULES)
    pod = net.pod(0, 2)
    return net, pod, *connected(net, pod, net.pod(1, 2), "10.2.2.2")


def invalid(net: Network) -> int:
    return sum(kernel.root.netfilter.conntrack.statistics.invalid for kernel in net.kernels)


def test_no_segment_is_invalid_after_traffic_that_bypassed_conntrack() -> None:
    net, _, client, server = world()
    data = bytes(12_000_000)  # more than the largest window
    for sender, receiver in ((client, server), (server, client), (client, server)):
        assert transfer(net, sender, receiver, data) == data
        for kernel in net.kernels:
            assert kernel.flows.hits
            kernel.invalidate_flows()
    client.shutdown()
    server.shutdown()
    net.settle()
    assert (client.eof, server.eof, invalid(net)) == (True, True, 0)


@pytest.mark.parametrize("liberal", [0, 1])
def test_a_cached_connection_still_has_a_bound(liberal: int) -> None:
    net, pod, client, server = world()
    transfer(net, client, server, bytes(100_000))
    for kernel in net.kernels:
        kernel.root.sysctl[settings.TCP_BE_LIBERAL] = liberal
    stray = Segment((client.snd.nxt + 2**30) & SEQ_MASK, client.rcv.next & SEQ_MASK, FIN | ACK, 9)
    local, remote = client.local, client.remote
    pod.send(Packet(emit_packet(local.ip, remote.ip, local.port, remote.port, 0, stray)))
    net.settle()
    assert invalid(net) == 1 - liberal


def test_a_corrupt_syn_starts_no_entry() -> None:
    net, pod, client, _ = world()
    syn = bytearray(emit_packet(client.local.ip, client.remote.ip, 9, 80, 0, Segment(1, 0, SYN, 9)))
    syn[25] ^= 1
    pod.send(Packet(bytes(syn)))
    net.settle()
    assert invalid(net) == 1
