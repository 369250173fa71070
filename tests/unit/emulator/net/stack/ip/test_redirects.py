"""A router redirects a host to a better gateway on the same link."""

from __future__ import annotations

from podwire.emulator.net.addr import Prefix, parse_ip
from podwire.emulator.net.stack.ip.fib import Route
from podwire.emulator.net.stack.show.route import render_route_get
from podwire.emulator.net.wire import icmpv4
from tests.support.net.joined_kernels import Segment


def test_a_host_uses_the_new_gateway_until_the_redirect_expires() -> None:
    net = Segment(1)
    root, host, better = net.kernels[0].root, net.pod(0, 2), net.pod(0, 3)
    target = parse_ip("10.99.0.1")
    better.addr_add("eth0", target, 32)
    root.route_add(Route(Prefix(target, 32), gateway=parse_ip("10.2.1.3")))
    for _ in range(4):
        assert net.ping(host, "10.99.0.1").icmp_type == icmpv4.ECHO_REPLY
        net.advance(1)
    assert root.icmp.sent[icmpv4.REDIRECT] == 1
    assert "via 10.2.1.3 " in render_route_get(host, target)[0]
    assert "cache <redirected> expires" in render_route_get(host, target)[0]
    net.advance(300)
    assert "via 10.2.1.1 " in render_route_get(host, target)[0]
