"""rp_filter: strict mode needs a route back through the same device, loose mode through any."""

from __future__ import annotations

import pytest

from podwire.emulator.net.addr import parse_ip
from podwire.emulator.net.stack.packet import DropReason
from podwire.emulator.net.stack.sock.tcp import Endpoint
from tests.support.net.joined_kernels import Segment

OWN, BEHIND_ANOTHER_DEVICE, WITHOUT_ROUTE = "10.2.1.2", "10.2.2.77", "198.51.100.1"


@pytest.mark.parametrize(
    ("mode", "accepted"),
    [
        (0, [OWN, BEHIND_ANOTHER_DEVICE, WITHOUT_ROUTE]),
        (1, [OWN]),
        (2, [OWN, BEHIND_ANOTHER_DEVICE]),
    ],
)
def test_sources_that_a_mode_accepts(mode: int, accepted: list[str]) -> None:
    net = Segment()
    pod, root = net.pod(0, 2), net.kernels[0].root
    server = root.sockets.udp_bind(0, 53)
    root.sysctl["net.ipv4.conf.cni0.rp_filter"] = mode
    for source in (BEHIND_ANOTHER_DEVICE, WITHOUT_ROUTE):
        pod.addr_add("lo", parse_ip(source), 32)
    for source in (OWN, BEHIND_ANOTHER_DEVICE, WITHOUT_ROUTE):
        client = pod.sockets.udp_bind(parse_ip(source), 0)
        client.send(source.encode(), Endpoint(parse_ip("10.2.1.1"), 53))
        net.settle()
    assert [each.data.decode() for each in iter(server.receive, None)] == accepted
    assert root.drops[DropReason.MARTIAN].packets == 3 - len(accepted)
