"""Wraps an Ethernet frame in an IP packet of each kind of tunnel."""

from __future__ import annotations

from podwire.emulator.net.addr import parse_address
from podwire.emulator.net.wire import ethernet, ip, ipip, sleeve, udp, vxlan

NODES = parse_address("10.9.0.1"), parse_address("10.9.0.2")
_PEER = bytes(range(6))


def datagram(port: int, payload: bytes) -> bytes:
    return ip.build(*NODES, udp.PROTO, udp.build(*NODES, port, port, payload))


TUNNELS = {
    "VXLAN": lambda frame: datagram(99, vxlan.header(7) + frame),
    "flannel": lambda frame: datagram(vxlan.PORT_LINUX, vxlan.header(1) + frame),
    "IP in IP": lambda frame: ip.build(*NODES, ipip.PROTO, frame[ethernet.HEADER_LEN :]),
    "sleeve": lambda frame: datagram(
        sleeve.PORT, _PEER + sleeve.MeshFrame(_PEER, _PEER, frame).emit()
    ),
}
