"""A probe is recognized inside a tunnel."""

from __future__ import annotations

import pytest

from podwire.emulator.net.stack.packet import TCP, UDP, Packet
from podwire.emulator.net.stack.trace import TraceFilter
from podwire.emulator.net.stack.trace_headers import layers
from podwire.emulator.net.wire import ethernet, ipv4, vxlan
from podwire.emulator.net.wire.tcp import SYN, Tcp
from podwire.emulator.net.wire.udp import Udp


@pytest.mark.parametrize("port", [8472, 4790])
def test_vxlan_is_recognized_by_its_header(port: int) -> None:
    probe = ipv4.build(1, 2, TCP, Tcp(40000, 80, 7, 0, SYN, 64240).emit(1, 2))
    frame = ethernet.Frame(bytes(6), bytes(6), 0x0800, probe).emit()

    def datagram(payload: bytes) -> bytes:
        return ipv4.build(3, 4, UDP, Udp(40000, port, payload).emit(3, 4))

    tunneled = datagram(vxlan.Vxlan(5, frame).emit())
    assert TraceFilter.tcp(7).matches(tunneled)
    inner, outer = layers(Packet(tunneled), b"")
    assert outer is not None
    assert (inner.dport, outer["vni"]) == (80, 5)
    assert not TraceFilter.tcp(7).matches(datagram(bytes(vxlan.HEADER_LEN) + frame))
