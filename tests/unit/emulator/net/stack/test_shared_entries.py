"""Short connections share flow cache entries, with no observable difference."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.net.addr import IP_MAX, V6, format_ip
from podwire.emulator.net.sim.segment import SimTransport
from podwire.emulator.net.stack.ip.fib import Route
from podwire.emulator.net.stack.sock.tcp import Endpoint
from podwire.emulator.net.wire import tcp, tcp_segment
from tests.support.net.joined_kernels import Segment
from tests.support.networks.calico_kernels import CalicoSegment

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.stack.netns import NetNs

PORTS = range(40000, 40012)
PATHS = [(0, Segment), (1, Segment), (1, CalicoSegment), (1, partial(Segment, version=6))]
NAT = """*nat
-A PREROUTING -d 10.3.0.1/32 -p tcp --dport 80 -j DNAT --to-destination {0}:8080
-A PREROUTING -d 10.3.0.1/32 -p tcp --dport 81 -j DNAT --to-destination {0}:8081
-A PREROUTING -d 10.3.0.1/32 -p udp --dport 53 -j DNAT --to-destination {0}:5353
-A OUTPUT -d 10.3.0.1/32 -p udp --dport 53 -j DNAT --to-destination {0}:5353
-A POSTROUTING -p tcp -j MASQUERADE --random-fully
-A POSTROUTING -p udp --dport 5353 -j MASQUERADE --random-fully
COMMIT
"""


class Shop:
    """A client, and a server behind a Service."""

    def __init__(
        self, server_node: int, rules: str = "", kind: Callable[[], Segment] = Segment
    ) -> None:
        self.net = net = kind()
        self.client, self.server = net.pod(0, 2), net.pod(server_node, 3)
        self.service = Endpoint(net.ip("10.3.0.1"), 80)
        self.any = V6 if net.version == 6 else 0
        address = format_ip(net.subnet(server_node).host(3) & IP_MAX)
        for kernel in net.kernels:
            if kind is not CalicoSegment:
                kernel.root.device("flannel.1").srcport = SimTransport.source_ports
            net.restore(kernel.root, NAT.format(address))
            net.restore(kernel.root, f"*filter\n{rules}\nCOMMIT\n")
        self.listeners = {
            port: self.server.sockets.tcp_listen(self.any, 8000 + port) for port in (80, 81)
        }
        self.name_server = self.server.sockets.udp_bind(self.any, 5353)

    def without_cache(self) -> Shop:
        for kernel in self.net.kernels:
            kernel.capture(kernel.root, "lo", lambda *_: None, promiscuous=False)
        return self

    def request(self, port: int, service_port: int = 80) -> bytes:
        net, remote = self.net, self.service._replace(port=service_port)
        connection = self.client.sockets.tcp_connect(remote, Endpoint(self.any, port))
        net.settle()
        connection.send(b"GET")
        net.settle()
        if (accepted := self.listeners[service_port].accept()) is not None:
            accepted.send(accepted.read() * (port % 3 * 300 + 1))
            accepted.close(now=net.now)
            net.settle()
        answer = connection.read()
        connection.close(now=net.now)
        net.advance(0.001)
        return answer

    def look_up(self, port: int, client: NetNs | None = None, *, waits: bool = True) -> list[bytes]:
        """Send two queries from one socket, as libc does, and return the responses."""
        sockets = (client or self.client).sockets
        sock = sockets.udp_bind(self.any, port, self.service._replace(port=53))
        for query in (b"the A records of web", b"the AAAA records of web"):
            sock.send(query)
            self.net.settle()
        if not waits:
            sock.close()
        while (received := self.name_server.receive()) is not None:
            self.name_server.send(received.data * 2, received.source)
            self.net.settle()
        responses = [each.data for each in iter(sock.receive, None)]
        sock.close()
        return responses

    def observed(self) -> list[object]:
        found: list[object] = []
        for kernel in self.net.kernels:
            for ns in map(kernel.netns, kernel.netns_names()):
                found += [
                    ns.links(),
                    ns.netfilter.of(self.net.version).snapshot(),
                    ns.sockets.counters(),
                ]
                found += [
                    (c.original, c.reply, c.tcp_state, c.status, c.packets, c.octets, c.expire_at)
                    for c in ns.netfilter.conntrack
                ]
        return found


RULES = [
    "",
    "-A FORWARD -m conntrack --ctstate INVALID -j DROP",
    "-A FORWARD -p tcp --sport 40007 -m conntrack --ctstate ESTABLISHED -j DROP",
    "-A FORWARD -p tcp --dport 40007 -j DROP",
    "-A FORWARD -p tcp --dport 8081 -m conntrack --ctstate ESTABLISHED -j DROP",
    "-A FORWARD -p tcp --tcp-flags FIN FIN",
    "-A FORWARD -p tcp -m multiport --ports 40005,40006",
    "-A FORWARD -m conntrack --ctorigsrcport 40007",
    "-A FORWARD -m conntrack --ctstatus ASSURED",
    "\n".join(f"-A FORWARD -p tcp --dport {port}" for port in PORTS[3:]),
]
# What a rule depends on is the same on each path, so only one path gets all of them.
CASES = [
    (*path, rules) for path in PATHS for rules in (RULES if path == (1, Segment) else RULES[:3])
]


@pytest.mark.parametrize(("server_node", "kind", "rules"), CASES)
def test_results_and_counters_are_those_of_the_slow_path(
    server_node: int, kind: Callable[[], Segment], rules: str
) -> None:
    cached, slow = Shop(server_node, rules, kind), Shop(server_node, rules, kind).without_cache()
    for port in PORTS:
        service_port = 81 if port % 5 == 4 else 80
        assert cached.request(port, service_port) == slow.request(port, service_port)
    assert cached.observed() == slow.observed()
    assert not any(kernel.flows.hits for kernel in slow.net.kernels)


@pytest.mark.parametrize(("server_node", "kind"), PATHS)
def test_later_connections_make_no_entries_and_only_their_syn_takes_the_slow_path(
    server_node: int, kind: Callable[[], Segment]
) -> None:
    shop = Shop(server_node, kind=kind)
    for port in range(30000, 30060, 3):
        shop.request(port)
    flows = shop.net.kernels[0].flows
    entries, hits, sent = len(flows), flows.hits, shop.client.link("eth0")
    for port in range(33000, 33030, 3):
        assert shop.request(port) == b"GET"
    now = shop.client.link("eth0")
    packets = now.tx_packets + now.rx_packets - sent.tx_packets - sent.rx_packets
    assert flows.hits - hits == packets - 10
    assert len(flows) == entries


UDP_RULES = [
    "-A FORWARD -m conntrack --ctstate NEW",
    "-A FORWARD -p udp --sport 40007 -j DROP",
    "-A FORWARD -p udp --dport 40007 -j DROP",
    "-A FORWARD -m conntrack --ctstatus SEEN_REPLY",
]


@pytest.mark.parametrize(
    ("server_node", "kind", "rules"),
    [(*path, "") for path in PATHS] + [(1, Segment, rules) for rules in UDP_RULES],
)
@pytest.mark.parametrize("is_from_node", [False, True])
def test_lookups_have_the_results_and_counters_of_the_slow_path(
    server_node: int, kind: Callable[[], Segment], rules: str, is_from_node: bool
) -> None:
    shops = Shop(server_node, rules, kind), Shop(server_node, rules, kind).without_cache()
    results = []
    for shop in shops:
        node = shop.net.kernels[0].root
        node.route_replace(Route(shop.net.prefix("10.3.0.1/32"), dev="eth0"))
        client = node if is_from_node else shop.client
        # The responses to a closed socket cause ICMP errors, which NAT has to translate.
        results.append([shop.look_up(port, client, waits=port % 5 != 4) for port in PORTS])
    assert results[0] == results[1]
    assert len(results[0][0]) == 2
    assert shops[0].observed() == shops[1].observed()


@pytest.mark.parametrize(("server_node", "kind"), PATHS)
def test_only_the_first_query_of_a_later_lookup_takes_the_slow_path(
    server_node: int, kind: Callable[[], Segment]
) -> None:
    shop = Shop(server_node, kind=kind)
    for port in range(30000, 30060, 3):
        shop.look_up(port)
    flows = shop.net.kernels[0].flows
    entries, hits = len(flows), flows.hits
    for port in range(33000, 33030, 3):
        assert len(shop.look_up(port)) == 2
    assert (len(flows), flows.hits - hits) == (entries, 30)


@pytest.mark.parametrize(
    ("ahead", "flags"),
    [(1 << 30, tcp.ACK), (0, tcp.SYN | tcp.FIN | tcp.ACK), (0, tcp.RST | tcp.ACK)],
)
def test_conntrack_still_checks_each_segment(ahead: int, flags: int) -> None:
    rules = "-A FORWARD -m conntrack --ctstate INVALID -j DROP"
    shops = Shop(1, rules), Shop(1, rules).without_cache()
    for shop in shops:
        for port in PORTS:
            shop.request(port)
        connection = shop.client.sockets.tcp_connect(shop.service, Endpoint(0, 50000))
        shop.net.settle()
        seq, ack = (connection.snd.nxt + ahead) % 2**32, connection.rcv.next % 2**32
        odd = tcp_segment.Segment(seq, ack, flags, 100)
        shop.client.output(
            tcp_segment.emit_packet(connection.local.ip, shop.service.ip, 50000, 80, 1, odd)
        )
        shop.net.settle()
        statistics = shop.net.kernels[0].root.netfilter.conntrack.statistics
        assert bool(statistics.invalid) is not bool(flags & tcp.RST)
    assert shops[0].observed() == shops[1].observed()


def test_entries_that_keep_being_invalidated_are_made_only_for_busy_flows() -> None:
    shop = Shop(0)
    kernel = shop.net.kernels[0]

    def hits_of_a_request(port: int) -> int:
        before = kernel.flows.hits
        assert shop.request(port).startswith(b"GET")
        return kernel.flows.hits - before

    kernel.invalidate_flows()
    eager = hits_of_a_request(30000)
    pinger = shop.client.sockets.tcp_connect(shop.service, Endpoint(0, 29999))
    for _ in range(100):
        kernel.invalidate_flows()
        pinger.send(b"x")
        shop.net.advance(0.1)
    assert shop.listeners[80].accept() is not None
    kernel.invalidate_flows()
    assert hits_of_a_request(30003) < eager
    assert [hits_of_a_request(port) for port in range(30006, 30060, 3)][-1] > eager
