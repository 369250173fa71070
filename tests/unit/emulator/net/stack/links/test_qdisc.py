"""A qdisc applies to flows that were cached before it, and appears in traces."""

from __future__ import annotations

from podwire.emulator.net.addr import parse_ip
from podwire.emulator.net.faults import Impairment
from podwire.emulator.net.stack.devices.impairment import ImpairedLink
from podwire.emulator.net.stack.devices.qdisc import Qdisc, configure
from podwire.emulator.net.stack.trace import TraceFilter
from tests.support.net.joined_kernels import Segment


def test_netem_holds_every_packet_of_a_cached_flow_until_it_is_deleted() -> None:
    net = Segment()
    sender, receiver = net.pod(0, 2), net.pod(1, 2)
    kernel = net.kernels[0]
    sock = sender.sockets.ping_open()

    def send(seq: int) -> None:
        sock.send(parse_ip("10.2.2.2"), seq, b"T" * 16)
        net.settle()

    for seq in range(5):
        send(seq)
        assert sock.receive() is not None
    device = kernel.root.device("flannel.1")
    qdisc = Qdisc("netem", 1, ImpairedLink(Impairment(delay_s=0.3), kernel.rng))
    configure(device, qdisc, frozenset())
    for seq in range(5):
        send(seq)
        assert sock.receive() is None
        net.advance(0.4)
        assert sock.receive() is not None

    trace = kernel.trace_arm(TraceFilter.icmp(7, 9, token=b"T" * 16))
    received = receiver.device("eth0").rx.packets
    send(9)
    configure(device, None, frozenset())
    net.advance(0.4)
    assert receiver.device("eth0").rx.packets == received
    assert [step.detail for step in trace.take()[-2:]] == [
        "qdisc netem on flannel.1 holds the packet for 300 ms",
        "qdisc_drop: qdisc netem on flannel.1 was deleted",
    ]
