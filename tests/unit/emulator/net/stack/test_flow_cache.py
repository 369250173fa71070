"""Which packets the flow cache may handle, and which it must not."""

from __future__ import annotations

import pytest

from podwire.emulator.net.addr import format_ip, parse_ip
from podwire.emulator.net.stack.packet import DropReason
from podwire.emulator.net.stack.records import NeighState
from podwire.emulator.net.stack.sock.tcp import Endpoint
from podwire.emulator.net.stack.trace import TraceFilter
from podwire.emulator.net.wire import ethernet, icmpv4, ipv4, udp, vxlan
from tests.support.net.conntrack import run_conntrack
from tests.support.net.joined_kernels import Segment
from tests.support.net.tcp_transfers import connected, transfer


def test_bulk_tcp_between_nodes_is_cached_as_whole_batches() -> None:
    net = Segment()
    a, b = net.pod(0, 2), net.pod(1, 2)
    sender, receiver = connected(net, a, b, "10.2.2.2")
    data = bytes(range(256)) * 4096
    transfer(net, sender, receiver, data[:20000])
    before = [kernel.flows.misses for kernel in net.kernels]
    packets = b.link("eth0").rx_packets
    assert transfer(net, sender, receiver, data) == data
    assert [kernel.flows.misses for kernel in net.kernels] == before
    # 750 segments crossed the wire; the pod saw them joined.
    assert b.link("eth0").rx_packets - packets < 120
    assert net.kernels[1].flows.hits > 700


def test_cached_bulk_tcp_through_a_service_is_translated() -> None:
    net = Segment()
    a, b = net.pod(0, 2), net.pod(1, 2)
    root = net.kernels[0].root
    root.netfilter.restore(
        "*nat\n-A PREROUTING -d 10.3.0.1/32 -p tcp --dport 80 -j DNAT"
        " --to-destination 10.2.2.2:80\nCOMMIT\n"
    )
    sender, receiver = connected(net, a, b, "10.3.0.1")
    assert format_ip(receiver.remote.ip) == "10.2.1.2"
    data = bytes(range(251)) * 2000
    transfer(net, sender, receiver, data)
    before = net.kernels[0].flows.misses
    assert transfer(net, sender, receiver, data) == data
    assert transfer(net, receiver, sender, data) == data
    assert net.kernels[0].flows.misses - before < 10


def test_a_service_on_the_same_bridge_answers_from_its_own_address() -> None:
    net = Segment()
    a, b = net.pod(0, 2), net.pod(0, 3)
    root = net.kernels[0].root
    root.netfilter.restore(
        "*nat\n-A PREROUTING -d 10.3.0.1/32 -p tcp --dport 80 -j DNAT"
        " --to-destination 10.2.1.3:80\nCOMMIT\n"
    )
    sender, receiver = connected(net, a, b, "10.3.0.1")
    data = b"through the bridge" * 1000
    assert transfer(net, sender, receiver, data) == data
    assert transfer(net, receiver, sender, data) == data


def test_without_bridge_nf_the_same_service_does_not_work() -> None:
    net = Segment()
    a, b = net.pod(0, 2), net.pod(0, 3)
    root = net.kernels[0].root
    root.sysctl["net.bridge.bridge-nf-call-iptables"] = 0
    root.netfilter.restore(
        "*nat\n-A PREROUTING -d 10.3.0.1/32 -p tcp --dport 80 -j DNAT"
        " --to-destination 10.2.1.3:80\nCOMMIT\n"
    )
    b.sockets.tcp_listen(0, 80)
    connection = a.sockets.tcp_connect(Endpoint(parse_ip("10.3.0.1"), 80))
    net.settle()
    assert not connection.connected


def test_a_pod_reaches_itself_through_its_service_only_with_hairpin() -> None:
    for hairpin in (False, True):
        net = Segment()
        a = net.pod(0, 2)
        root = net.kernels[0].root
        root.link_set("veth2", hairpin=hairpin)
        root.netfilter.restore(
            "*nat\n-A PREROUTING -d 10.3.0.1/32 -p tcp --dport 80 -j DNAT"
            " --to-destination 10.2.1.2:80\n"
            "-A POSTROUTING -s 10.2.1.2/32 -d 10.2.1.2/32 -j MASQUERADE\nCOMMIT\n"
        )
        a.sockets.tcp_listen(0, 80)
        net.ping(a, "10.2.1.1")
        net.ping(root, "10.2.1.2")
        connection = a.sockets.tcp_connect(Endpoint(parse_ip("10.3.0.1"), 80))
        net.settle()
        assert connection.connected is hairpin


def test_a_rule_stops_an_established_flow_immediately() -> None:
    net = Segment()
    a, b = net.pod(0, 2), net.pod(1, 2)
    sender, receiver = connected(net, a, b, "10.2.2.2")
    transfer(net, sender, receiver, b"x" * 50000)
    root = net.kernels[1].root
    root.netfilter.restore("*filter\n-A FORWARD -d 10.2.2.2/32 -j DROP\nCOMMIT\n")
    sender.send(b"no more")
    net.advance(0.5)
    assert receiver.read() == b""
    assert root.drops[DropReason.NETFILTER_DROP].packets >= 1


def test_a_removed_route_stops_an_established_flow_immediately() -> None:
    net = Segment()
    a, b = net.pod(0, 2), net.pod(1, 2)
    sender, receiver = connected(net, a, b, "10.2.2.2")
    transfer(net, sender, receiver, b"x" * 50000)
    net.kernels[1].netns_del("pod-2")
    sender.send(b"no more")
    net.advance(0.5)
    assert len(net.kernels[1].flows) == 0


def test_a_capture_sees_every_frame_of_a_cached_flow() -> None:
    net = Segment()
    a, b = net.pod(0, 2), net.pod(1, 2)
    sender, receiver = connected(net, a, b, "10.2.2.2")
    transfer(net, sender, receiver, b"x" * 50000)
    frames = []
    kernel = net.kernels[1]
    handle = kernel.capture(kernel.root, "eth0", lambda at, frame, out: frames.append((frame, out)))
    transfer(net, sender, receiver, b"y" * 14000)
    inbound = [frame for frame, out in frames if not out]
    assert b"".join(frame[14 + 28 + 8 + 14 + 40 :] for frame in inbound) == b"y" * 14000
    count = len(frames)
    handle.close()
    transfer(net, sender, receiver, b"z" * 14000)
    assert len(frames) == count


def test_conntrack_entries_of_cached_flows_do_not_expire() -> None:
    net = Segment()
    a, b = net.pod(0, 2), net.pod(1, 2)
    root = net.kernels[1].root
    root.netfilter.restore("*nat\n-A POSTROUTING -s 10.9.9.9/32 -j MASQUERADE\nCOMMIT\n")
    there = b.sockets.udp_bind(0, 53)
    here = a.sockets.udp_bind(0, 0, Endpoint(parse_ip("10.2.2.2"), 53))
    for _ in range(100):
        for _ in range(3):  # the first two of a flow are not from the cache
            here.send(b"still here")
            net.settle()
            assert there.receive() is not None
        net.advance(20)
    flows = [c for c in root.netfilter.conntrack if c.original.dport == 53]
    assert [c.packets[0] for c in flows] == [300]
    assert net.kernels[1].flows.hits > 0


def test_expired_connections_are_freed_without_traffic() -> None:
    net = Segment()
    a = net.pod(0, 2)
    root = net.kernels[0].root
    root.netfilter.restore("*nat\n-A POSTROUTING -s 10.9.9.9/32 -j MASQUERADE\nCOMMIT\n")
    net.ping(a, "10.2.1.1")
    assert len(root.netfilter.conntrack) == 1
    net.advance(40)
    assert len(root.netfilter.conntrack) == 0


def test_a_fin_bypasses_the_flow_cache_so_that_conntrack_sees_it() -> None:
    net = Segment()
    a, b = net.pod(0, 2), net.pod(1, 2)
    root = net.kernels[0].root
    root.netfilter.restore(
        "*nat\n-A PREROUTING -d 10.3.0.1/32 -p tcp --dport 80 -j DNAT"
        " --to-destination 10.2.2.2:80\nCOMMIT\n"
    )
    client, server = connected(net, a, b, "10.3.0.1")
    transfer(net, server, client, b"page" * 5000)
    # As with a web server: the server closes first, so the last segment is its bare ACK.
    server.close(now=net.now)
    net.settle()
    client.close(now=net.now)
    for _ in range(10):
        net.settle()
        net.advance(0.05)
    states = [
        line.split()[3]
        for line in run_conntrack(root.netfilter, ["-L"]).stdout.splitlines()
        if line.startswith("tcp")
    ]
    assert states == ["TIME_WAIT"]


def test_a_packet_that_moves_a_station_voids_entries_for_the_rest_of_its_batch() -> None:
    net = Segment()
    root, pod = net.kernels[0].root, net.pod(0, 2)
    root.link_set("flannel.1", master="cni0")
    socket = pod.sockets.udp_bind(0, 53)
    pod_mac, remote_mac = pod.link("eth0").mac, b"\x02\0\0\0\0\1"
    src, dst = parse_ip("10.2.1.9"), parse_ip("10.2.1.2")

    def frame(source: bytes, target: bytes, proto: int, body: bytes) -> bytes:
        packet = ipv4.build(src, dst, proto, body)
        return vxlan.Vxlan(1, ethernet.Frame(target, source, 0x0800, packet).emit()).emit()

    data = frame(remote_mac, pod_mac, 17, udp.Udp(1000, 53, b"12345678").emit(src, dst))
    # The pod's address is behind the tunnel now.
    move = frame(pod_mac, remote_mac, 1, icmpv4.echo_request(1, 1, b"12345678").emit())
    nic = root.device("eth0")
    pod.neigh_replace("eth0", src, remote_mac, NeighState.PERMANENT)
    nic.receive_vxlan(net.node_ip(1), 40000, data, 0)
    # Only packets of a connection with replies are cached.
    socket.send(b"reply", Endpoint(src, 1000))
    for batch in (data, data, data, move + data):
        nic.receive_vxlan(net.node_ip(1), 40000, batch, len(data))
    assert net.kernels[0].flows.hits > 0
    received = 0
    while socket.receive() is not None:
        received += 1
    assert received == 4


@pytest.mark.parametrize("masquerade", [False, True])
def test_cached_pings_are_counted_and_answered_like_others(masquerade: bool) -> None:
    seen = []
    for is_cached in (True, False):
        net = Segment()
        a, b = net.pod(0, 2), net.pod(1, 2)
        root = net.kernels[0].root
        rule = "-p icmp -j MASQUERADE" if masquerade else "-m conntrack --ctstate NEW"
        root.netfilter.restore(f"*nat\n-A POSTROUTING {rule}\nCOMMIT\n")
        for kernel in () if is_cached else net.kernels:
            kernel.trace_arm(TraceFilter.udp(b"nothing holds this"))
        sock, answers = a.sockets.ping_open(), []
        for seq in range(10):
            misses = [kernel.flows.misses for kernel in net.kernels]
            sock.send(parse_ip("10.2.2.2"), seq, bytes([seq]) * seq)
            net.settle()
            answers.append(sock.receive())
        assert [kernel.flows.misses for kernel in net.kernels] == misses
        assert all(bool(kernel.flows.hits) == is_cached for kernel in net.kernels)
        assert [(each.seq, each.ttl, each.data) for each in answers] == [
            (seq, 62, bytes([seq]) * seq) for seq in range(10)
        ]
        counted = [(each.packets, each.octets) for each in root.netfilter.conntrack]
        seen.append((counted, [ns.links() for ns in (a, root, net.kernels[1].root, b)]))
    assert seen[0] == seen[1]


def test_a_datagram_of_a_cached_flow_that_was_cut_short_is_dropped_by_the_node() -> None:
    net = Segment()
    root, pod = net.kernels[1].root, net.pod(1, 2)
    src, dst, mac = parse_ip("10.2.1.9"), parse_ip("10.2.2.2"), root.link("flannel.1").mac
    socket = pod.sockets.udp_bind(0, 53)
    packet = ipv4.build(src, dst, 17, udp.Udp(1000, 53, b"12345678").emit(src, dst))
    data = vxlan.Vxlan(1, ethernet.Frame(mac, b"\2\0\0\0\0\1", 0x0800, packet).emit()).emit()
    for _ in range(4):
        root.device("eth0").receive_vxlan(net.node_ip(0), 40000, data, 0)
        net.settle()
    assert socket.receive() is not None
    assert net.kernels[1].flows.hits > 0
    arrived = pod.link("eth0").rx_packets
    root.device("eth0").receive_vxlan(net.node_ip(0), 40000, data[:-2], 0)
    assert pod.link("eth0").rx_packets == arrived
    assert root.drops[DropReason.BAD_HEADER].packets == 1
