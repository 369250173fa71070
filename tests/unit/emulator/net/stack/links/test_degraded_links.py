"""Links between pods and between nodes that lose packets, or deliver them late or changed."""

from __future__ import annotations

import itertools
import random
from typing import TYPE_CHECKING

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.net.addr import format_ip, parse_ip
from podwire.emulator.net.faults import (
    POD,
    Impairment,
    LinkFault,
    Target,
    impairments,
    machine,
    machines,
)
from podwire.emulator.net.stack.devices.impairment import MAX_WAITING, ImpairedLink
from podwire.emulator.net.stack.devices.link_impairments import LinkImpairments
from podwire.emulator.net.stack.devices.pod_impairments import PodImpairments
from podwire.emulator.net.stack.devices.real_senders import RealSenders
from podwire.emulator.net.stack.packet import DropReason
from podwire.emulator.net.stack.sock.tcp import Endpoint
from podwire.emulator.net.wire.icmpv4 import ECHO_REPLY
from tests.support.net.joined_kernels import Segment

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.stack.netns import NetNs

A, B, C = "10.2.1.2", "10.2.2.2", "10.2.2.3"
SERVICE = "10.3.0.9"
PODS = {
    parse_ip(ip): frozenset([Target(POD, name, "default")])
    for name, ip in zip("abc", (A, B, C), strict=True)
}


class Pods:
    """Pod a on one node, b and c on another; b is behind a Service."""

    def __init__(self) -> None:
        self.segment = Segment()
        self.a, self.b, self.c = (self.segment.pod(*at) for at in ((0, 2), (1, 2), (1, 3)))
        rule = f"-A PREROUTING -d {SERVICE} -j DNAT --to-destination {B}"
        self.segment.kernels[0].root.netfilter.restore(f"*nat\n{rule}\nCOMMIT\n")

    def fail(self, *faults: LinkFault) -> None:
        hosts = {self.segment.node_ip(number): machine(f"node-{number}") for number in range(2)}
        for kernel in self.segment.kernels:
            senders = RealSenders(lambda _: "", lambda *_: None, kernel.flows.clear)
            kernel.pod_impairments = PodImpairments(kernel, faults, senders) if faults else None
            if faults:
                kernel.pod_impairments.set_endpoints(PODS, hosts)
            kernel.invalidate_flows()

    def reaches(self, ns: NetNs, address: str) -> bool:
        answer = self.segment.ping(ns, address)
        return answer is not None and answer.icmp_type == ECHO_REPLY

    def round_trip(self, ns: NetNs, address: str) -> float:
        """The time of one echo, in seconds."""
        with_answer = ns.sockets.ping_open()
        began = self.segment.now
        with_answer.send(parse_ip(address), 1, bytes(56))
        while with_answer.receive() is None:
            self.segment.advance(0.001)
            assert self.segment.now < began + 5
        with_answer.close()
        return self.segment.now - began


@pytest.fixture
def pods() -> Pods:
    return Pods()


def cut(*names: str, one_way: bool = False, **fields: float) -> LinkFault:
    near, *far = (Target(POD, name, "default") for name in names)
    return LinkFault((near,), tuple(far), Impairment(**{"loss": 100, **fields}), one_way)


def test_a_link_fault_between_two_pods_also_breaks_their_services(pods: Pods) -> None:
    assert pods.reaches(pods.a, SERVICE)
    pods.fail(cut("a", "b"))
    assert not pods.reaches(pods.a, B)
    assert not pods.reaches(pods.b, A)
    assert not pods.reaches(pods.a, SERVICE)
    assert pods.reaches(pods.a, C)
    assert pods.reaches(pods.c, B)
    for kernel in pods.segment.kernels:
        assert kernel.root.drops[DropReason.LINK_BROKEN].packets
    pods.fail()
    assert pods.reaches(pods.a, SERVICE)


def connect(pods: Pods, source: NetNs, address: str, port: int = 80) -> Callable[[], bool]:
    """Connect to b; return a function that sends a byte, and says whether it has arrived."""
    listener = pods.b.sockets.tcp_listen(0, port, 1)
    client = source.sockets.tcp_connect(Endpoint(parse_ip(address), port))
    pods.segment.advance(0.01)
    server = listener.accept()

    def send() -> bool:
        client.send(b"x")
        pods.segment.advance(0.1)
        return server is not None and bool(server.read())

    return send


@pytest.mark.parametrize("address", [B, SERVICE])
@pytest.mark.parametrize("names", [("b", "c"), ("c",)])
def test_a_bystander_uses_the_flow_cache_until_its_address_matches(
    pods: Pods, address: str, names: tuple[str, ...]
) -> None:
    pods.fail(cut(*names))
    send = connect(pods, pods.a, address)
    assert all(send() for _ in range(40))
    before = [kernel.flows.hits for kernel in pods.segment.kernels]
    assert send()
    for kernel, hits in zip(pods.segment.kernels, before, strict=True):
        assert kernel.flows.hits == hits + 2  # the byte and its ACK
        kernel.pod_impairments.set_endpoints({**PODS, parse_ip(A): PODS[parse_ip(C)]}, {})
    assert not send()


def test_traffic_on_another_port_does_not_hide_a_fault(pods: Pods) -> None:
    # Within a node, no outer source port keeps the two connections apart in the flow cache.
    pods.fail(cut("c", "b", port=81))
    send = connect(pods, pods.c, B)
    assert all(send() for _ in range(40))
    assert not connect(pods, pods.c, B, 81)()


@pytest.mark.parametrize("address", [B, SERVICE])
def test_a_packet_that_survives_does_not_end_the_loss(pods: Pods, address: str) -> None:
    pods.fail(cut("a", "b", one_way=True, loss=30))
    echoes = pods.a.sockets.ping_open()
    for number in range(200):
        echoes.send(parse_ip(address), number, bytes(56))
        pods.segment.advance(0.001)
    assert 30 < pods.segment.kernels[1].root.drops[DropReason.LINK_BROKEN].packets < 90


def download(pods: Pods, source: NetNs, address: str, data: bytes) -> None:
    """Send data from b to a client, and check that all of it arrives."""
    listener = pods.b.sockets.tcp_listen(0, 80, 1)
    client = source.sockets.tcp_connect(Endpoint(parse_ip(address), 80))
    server, received = None, bytearray()
    while len(received) < len(data):
        pods.segment.advance(0.005)
        assert pods.segment.now < 120
        if server is None and (server := listener.accept()) is not None:
            server.send(data)
        received += client.read()
    assert received == data


@pytest.mark.parametrize("address", [B, SERVICE])
@pytest.mark.parametrize("names", [("a", "b"), ("a",), ("b",)])
@pytest.mark.parametrize("fields", [{"delay_s": 0.01}, {"loss": 1}, {"rate": 10**8}], ids=str)
def test_an_impaired_transfer_stays_in_the_flow_cache(
    pods: Pods, address: str, names: tuple[str, ...], fields: dict[str, float]
) -> None:
    pods.fail(cut(*names, **{"loss": 0, **fields}))
    download(pods, pods.a, address, random.Random(1).randbytes(2_000_000))
    for kernel in pods.segment.kernels:
        assert kernel.flows.misses < 25 < kernel.flows.hits
    assert pods.a.link("eth0").rx_packets < 350  # of 1,400 segments


def test_a_capture_shows_each_segment_of_an_impaired_transfer(pods: Pods) -> None:
    sizes = list[int]()
    pods.c.kernel.capture(pods.c, "eth0", lambda _, frame, __: sizes.append(len(frame)))
    pods.fail(cut("c", "b", loss=0, delay_s=0.01))
    download(pods, pods.c, B, bytes(141_000))
    assert max(sizes) == 1464
    assert sizes.count(1464) == 100


DATAGRAM_FAULTS = st.builds(
    lambda names, **fields: cut(*names, **fields),
    st.sampled_from([("a", "b"), ("b", "a"), ("a",), ("b",), ("c", "b")]),
    one_way=st.booleans(),
    loss=st.sampled_from([0, 20]),
    delay_s=st.sampled_from([0, 0.004]),
    jitter_s=st.sampled_from([0, 0.003]),
    rate=st.sampled_from([0, 10**6]),
    duplicate=st.sampled_from([0, 20]),
    port=st.sampled_from([0, 0, 7, 8]),
    mtu=st.sampled_from([0, 0, 150]),
)


def exchange(faults: list[LinkFault], address: str, *, is_cached: bool) -> list[object]:
    """Return what a client of two echo servers receives when, and the counters of both pods."""
    pods, seen = Pods(), list[object]()
    assert pods.reaches(pods.a, address)
    for kernel in () if is_cached else pods.segment.kernels:
        kernel.capture(kernel.root, "lo", lambda *_: None)
    pods.fail(*faults)
    servers = [pods.b.sockets.udp_bind(0, port) for port in (7, 8)]
    client = pods.a.sockets.udp_bind(0, 5000)
    for number in range(60):
        client.send(bytes([number]) * (3 * number + 1), Endpoint(parse_ip(address), 7 + number % 2))
        pods.segment.advance(0.002)
        for server in servers:
            while (request := server.receive()) is not None:
                server.send(*request[:2])
        while (reply := client.receive()) is not None:
            seen.append((number, reply))
    links = (pod.link("eth0") for pod in (pods.a, pods.b))
    return [*seen, *((each.rx_bytes, each.tx_bytes, each.tx_dropped) for each in links)]


@given(st.lists(DATAGRAM_FAULTS, max_size=2), st.sampled_from([B, SERVICE]))
def test_the_flow_cache_changes_nothing_that_a_fault_does(
    faults: list[LinkFault], address: str
) -> None:
    assert exchange(faults, address, is_cached=True) == exchange(faults, address, is_cached=False)


def test_a_one_way_fault_drops_only_the_replies_through_a_service(pods: Pods) -> None:
    pods.fail(cut("b", "a", one_way=True))
    sent = pods.b.sockets.tcp_listen(0, 80, 1)
    client = pods.a.sockets.tcp_connect(Endpoint(parse_ip(SERVICE), 80))
    pods.segment.advance(0.5)
    rows = [row.tcp.state.name for row in pods.b.sockets.sockets() if row.proto == "tcp"]
    assert "SYN_RECEIVED" in rows, "requests arrive"
    assert client.state.name == "SYN_SENT", "answers do not"
    client.abort()
    sent.close()


def test_a_pod_alone_is_cut_off_from_all_and_its_node(pods: Pods) -> None:
    pods.fail(cut("b"))
    assert not pods.reaches(pods.a, B)
    assert not pods.reaches(pods.c, B)
    assert not pods.reaches(pods.b, "10.2.2.1")
    assert pods.reaches(pods.a, C)


def test_packets_are_delayed_once_in_each_direction(pods: Pods) -> None:
    assert pods.round_trip(pods.a, SERVICE) < 0.002
    pods.fail(cut("a", "b", loss=0, delay_s=0.1))
    assert 0.2 <= pods.round_trip(pods.a, B) < 0.21
    assert 0.2 <= pods.round_trip(pods.a, SERVICE) < 0.21
    assert pods.round_trip(pods.a, C) < 0.002


def test_tcp_carries_all_bytes_over_a_link_that_reorders_and_duplicates(pods: Pods) -> None:
    pods.fail(
        cut("a", "b", loss=3, delay_s=0.01, jitter_s=0.005, duplicate=5, reorder=10, corrupt=3)
    )
    listener = pods.b.sockets.tcp_listen(0, 80, 1)
    client = pods.a.sockets.tcp_connect(Endpoint(parse_ip(SERVICE), 80))
    data = random.Random(5).randbytes(200_000)
    client.send(data)
    pods.segment.advance(1)
    client.shutdown()
    server, received = None, bytearray()
    while server is None or not server.eof:
        pods.segment.advance(0.05)
        assert pods.segment.now < 120
        server = server or listener.accept()
        if server is not None:
            received += server.read()
    assert bytes(received) == data


def test_a_fault_of_one_port_leaves_others_alone(pods: Pods) -> None:
    pods.fail(cut("a", "b", port=80))
    states = {}
    for port in (80, 81):
        pods.b.sockets.tcp_listen(0, port, 1)
        client = pods.a.sockets.tcp_connect(Endpoint(parse_ip(B), port))
        pods.segment.advance(0.2)
        states[port] = client.state.name
    assert states == {80: "SYN_SENT", 81: "ESTABLISHED"}


def test_all_faults_of_a_link_between_pods_have_their_effect(pods: Pods) -> None:
    pods.fail(
        cut("a", "b", port=80),
        cut("a", "b", port=81),
        cut("a", "b", loss=0, delay_s=0.1),
        cut("b", loss=0, delay_s=0.02),
    )
    pods.round_trip(pods.a, B)  # resolves the neighbours
    assert 0.24 <= pods.round_trip(pods.a, B) < 0.25
    states = {}
    for port in (80, 81, 82):
        pods.b.sockets.tcp_listen(0, port, 1)
        client = pods.a.sockets.tcp_connect(Endpoint(parse_ip(B), port))
        pods.segment.advance(0.5)
        states[port] = client.state.name
    assert states == {80: "SYN_SENT", 81: "SYN_SENT", 82: "ESTABLISHED"}


def test_a_fault_between_a_pod_and_a_machine_applies_once_in_each_direction(pods: Pods) -> None:
    own, other = (format_ip(pods.segment.node_ip(number)) for number in range(2))
    pods.fail(LinkFault(cut("a").near, machines("node-0"), Impairment(delay_s=0.1)))
    assert 0.2 <= pods.round_trip(pods.a, own) < 0.21
    assert pods.round_trip(pods.a, other) < 0.002


def impair_nodes(pods: Pods, *settings: Impairment) -> None:
    faults = [LinkFault(machines("one"), machines("two"), each) for each in settings]
    found = impairments(faults, machine("one"), machine("two"))
    for kernel in pods.segment.kernels:
        kernel.root.device("eth0").impairments = LinkImpairments(lambda _: found, random.Random(0))


def test_delays_of_a_link_between_nodes_add_up_when_combined_with_loss(pods: Pods) -> None:
    impair_nodes(pods, Impairment(delay_s=0.05), Impairment(loss=1e-9), Impairment(delay_s=0.01))
    pods.round_trip(pods.a, B)  # resolves the neighbours
    assert 0.12 <= pods.round_trip(pods.a, B) < 0.13


def echoes(pods: Pods, size: int) -> bool:
    """Return whether an IP packet of this size gets from a to b and back."""
    socket = pods.a.sockets.ping_open()
    socket.send(parse_ip(B), 1, bytes(size - 28))
    pods.segment.advance(0.1)
    reply = socket.receive()
    socket.close()
    assert reply is None or reply.icmp_type == ECHO_REPLY, "the drop must be silent"
    return reply is not None


def test_an_mtu_between_nodes_counts_the_vxlan_headers_also_of_cached_flows(pods: Pods) -> None:
    assert all(echoes(pods, 1151) for _ in range(3))
    impair_nodes(pods, Impairment(mtu=1200))
    assert [echoes(pods, size) for size in (1150, 1150, 1151)] == [True, True, False]


@pytest.mark.parametrize("between_nodes", [True, False])
@pytest.mark.parametrize(("mtu", "arrives"), [(1500, True), (1200, False)])
def test_an_mtu_applies_to_the_segments_of_gso_packets(
    pods: Pods, mtu: int, *, arrives: bool, between_nodes: bool
) -> None:
    listener = pods.b.sockets.tcp_listen(0, 80, 1)
    client = pods.a.sockets.tcp_connect(Endpoint(parse_ip(B), 80))
    pods.segment.advance(0.1)
    server = listener.accept()
    if between_nodes:
        impair_nodes(pods, Impairment(mtu=mtu))
    else:
        pods.fail(cut("a", "b", loss=0, mtu=mtu))
    client.send(bytes(10_000))
    pods.segment.advance(1)
    assert len(server.read()) == (10_000 if arrives else 0)


def test_a_rate_spaces_packets_and_what_waits_is_limited() -> None:
    link = ImpairedLink(Impairment(rate=8000), random.Random(0))
    arrivals = [at for _ in range(2000) for at, _ in link.carry(bytes(100), 0.0)]
    assert arrivals[:3] == pytest.approx([0.1, 0.2, 0.3])
    assert len(arrivals) == MAX_WAITING
    assert [at for at, _ in link.carry(bytes(100), 1000.0)] == pytest.approx([1000.1])


def test_jitter_keeps_the_order_and_the_spacing_of_a_rate() -> None:
    link = ImpairedLink(Impairment(delay_s=1, jitter_s=0.5, rate=8000), random.Random(0))
    arrivals = [at for index in range(100) for at, _ in link.carry(bytes(100), index * 0.2)]
    gaps = [later - earlier for earlier, later in itertools.pairwise(arrivals)]
    assert min(gaps) == pytest.approx(0.1)
    assert max(gaps) > 0.5


def test_a_reordered_packet_neither_waits_for_the_rate_nor_uses_it() -> None:
    link = ImpairedLink(Impairment(delay_s=1, reorder=50, rate=8000), random.Random(0))
    arrivals = [at for _ in range(100) for at, _ in link.carry(bytes(100), 0.0)]
    delayed = [at for at in arrivals if at]
    assert 30 < len(delayed) < 70
    assert delayed == pytest.approx([1.1 + index * 0.1 for index in range(len(delayed))])


def test_an_impairment_has_a_readable_description() -> None:
    told = str(cut("a", "b", loss=5, delay_s=0.1, jitter_s=0.02, rate=2_000_000))
    assert told == (
        "default/a ↔ default/b loses 5 % of packets, delays packets by 100 ms ± 20 ms, "
        "carries 2 Mbit/s"
    )


def test_a_fault_with_one_side_applies_once_between_its_pods(pods: Pods) -> None:
    pods.fail(LinkFault((*cut("a").near, *cut("b").near), (), Impairment(delay_s=0.1)))
    pods.round_trip(pods.a, B)  # resolves the neighbours
    assert 0.2 <= pods.round_trip(pods.a, B) < 0.21
    assert 0.2 <= pods.round_trip(pods.a, SERVICE) < 0.21


def datagram_times(pods: Pods, *sizes: int, to: str = B, port: int = 7000) -> list[float]:
    """Send datagrams of a new flow from a, and return when they arrive at b's port 7000."""
    sender, receiver = pods.a.sockets.udp_bind(0, 0), pods.b.sockets.udp_bind(0, 7000)
    began, times = pods.segment.now, []
    for size in sizes:
        sender.send(bytes(size), Endpoint(parse_ip(to), port))
    for _ in range(100):
        pods.segment.advance(0.01)
        while receiver.receive() is not None:
            times.append(round(pods.segment.now - began - 0.01, 1))
    sender.close()
    receiver.close()
    return times


def translate_port(pods: Pods, *, masquerades: bool = False) -> None:
    """Forward the Service's UDP port 80 to port 7000."""
    rules = f"-I PREROUTING -d {SERVICE} -p udp -j DNAT --to-destination {B}:7000\n"
    rules += f"-A POSTROUTING -d {B} -p udp -j MASQUERADE\n" if masquerades else ""
    pods.segment.kernels[0].root.netfilter.restore(f"*nat\n{rules}COMMIT\n")
    assert pods.reaches(pods.a, B)


def test_a_fault_of_a_port_applies_to_all_fragments(pods: Pods) -> None:
    assert pods.reaches(pods.a, B)
    pods.fail(cut("a", "b", loss=0, rate=80_000, port=7000))
    assert datagram_times(pods, 4000) == [0.4]


def test_a_clients_fault_of_a_port_applies_to_the_first_packets_to_a_service(pods: Pods) -> None:
    translate_port(pods)
    pods.fail(cut("a", loss=0, delay_s=0.1, port=7000))
    assert datagram_times(pods, 10, 10, 10, to=SERVICE, port=80) == [0.1] * 3


@pytest.mark.parametrize(("mtu", "arrivals"), [(1500, 1), (1400, 0)])
def test_behind_nat_an_mtu_applies_to_fragments(pods: Pods, mtu: int, arrivals: int) -> None:
    translate_port(pods, masquerades=True)
    pods.fail(cut("a", "b", loss=0, mtu=mtu))
    assert len(datagram_times(pods, 4000, to=SERVICE, port=80)) == arrivals


def test_another_fault_does_not_empty_the_queue_of_a_rate_limit(pods: Pods) -> None:
    assert pods.reaches(pods.a, B)
    limit = cut("a", "b", loss=0, rate=8000)
    pods.fail(limit)
    pods.a.sockets.udp_bind(0, 0).send(bytes(472), Endpoint(parse_ip(B), 9))
    pods.segment.settle()
    pods.fail(limit, cut("c"))
    assert datagram_times(pods, 72) == [0.6]


def test_a_duplicate_to_a_service_is_translated_like_the_original(pods: Pods) -> None:
    translate_port(pods)
    pods.segment.kernels[0].root.sysctl["net.bridge.bridge-nf-call-iptables"] = 1
    pods.fail(cut("a", loss=0, duplicate=100, one_way=True))
    receiver = pods.b.sockets.udp_bind(0, 7000)
    pods.a.sockets.udp_bind(0, 0).send(b"once", Endpoint(parse_ip(SERVICE), 80))
    pods.segment.advance(0.1)
    first, second = receiver.receive(), receiver.receive()
    assert first is not None
    assert first == second
