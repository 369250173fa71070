"""The conntrack limit, timeouts, events and filters, on a node's kernel."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire.emulator.net.addr import parse_ip
from podwire.emulator.net.stack.netfilter.conntrack import settings
from podwire.emulator.net.stack.netfilter.conntrack.command import render_event
from podwire.emulator.net.stack.sock.tcp import Endpoint
from podwire.emulator.userland.shell.proc_sys import SysctlError, read_sysctl, write_sysctl
from tests.support.net.conntrack import run_conntrack
from tests.support.net.joined_kernels import Segment

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netns import NetNs

TRACK = "*filter\n-A FORWARD -m conntrack --ctstate INVALID -j DROP\nCOMMIT\n"
FULL = "nf_conntrack: table full, dropping packet"
SERVER = Endpoint(parse_ip("10.2.1.3"), 80)


class TrackingNode:
    """A node that tracks the connections between two pods."""

    def __init__(self) -> None:
        self.net = Segment(1)
        self.root = self.net.kernels[0].root
        self.root.netfilter.restore(TRACK)
        self.client, self.server = self.net.pod(0, 2), self.net.pod(0, 3)
        self.listener = self.server.sockets.tcp_listen(0, 80)

    def connect(self):
        connection = self.client.sockets.tcp_connect(SERVER)
        self.net.settle()
        return connection

    def flood(self, ns: NetNs, count: int) -> None:
        sock = ns.sockets.udp_bind(0, 0)
        for number in range(count):
            sock.send(b"?", Endpoint(SERVER.ip, 9000 + number))
            self.net.settle()

    def conntrack(self, line: str) -> str:
        result = run_conntrack(self.root.netfilter, line.split())
        assert result.exit_code == 0, result.stderr
        return result.stdout


def test_a_full_table_drops_new_connections_and_logs_at_a_limited_rate() -> None:
    world = TrackingNode()
    old = world.connect()
    world.root.sysctl[settings.MAX] = 3
    world.flood(world.client, 20)
    assert world.conntrack("-C") == "3\n"
    assert " drop=18 early_drop=0 " in world.conntrack("-S")
    assert [record.text for record in world.root.kernel.log.records()] == [FULL] * 10
    old.send(b"still open")
    world.net.settle()
    assert world.listener.accept().read() == b"still open"
    world.root.sysctl[settings.MAX] = 0
    world.flood(world.client, 5)
    assert world.conntrack("-C") == "8\n"


def test_the_limit_of_the_root_namespace_applies_to_pods() -> None:
    world = TrackingNode()
    world.client.netfilter.restore(TRACK)
    world.root.sysctl[settings.MAX] = 2
    world.flood(world.client, 5)
    assert len(world.client.netfilter.conntrack) == 2


def test_pods_read_the_limit_and_their_own_count() -> None:
    world = TrackingNode()
    write_sysctl(world.root, "net.nf_conntrack_max", "77")
    world.connect()
    assert read_sysctl(world.client, settings.MAX) == "77"
    assert [read_sysctl(ns, settings.COUNT) for ns in (world.root, world.client)] == ["1", "0"]
    for ns, name, reason in (
        (world.client, settings.MAX, "Permission denied"),
        (world.root, settings.COUNT, "Permission denied"),
    ):
        with pytest.raises(SysctlError, match=reason):
            write_sysctl(ns, name, "1")


def test_timeouts_apply_from_the_next_packet() -> None:
    world = TrackingNode()
    connection = world.connect()
    world.root.sysctl[settings.TCP_ESTABLISHED_TIMEOUT] = 7
    world.root.sysctl[settings.UDP_TIMEOUT] = 3
    connection.send(b"x")
    world.flood(world.client, 1)
    assert [line.split()[2] for line in world.conntrack("-L").splitlines()] == ["7", "3"]
    world.net.advance(9)
    assert world.conntrack("-C") == "0\n"


@pytest.mark.parametrize("loose", [0, 1])
def test_only_loose_tracking_picks_up_a_forgotten_connection(loose: int) -> None:
    world = TrackingNode()
    world.root.sysctl[settings.TCP_LOOSE] = loose
    connection = world.connect()
    world.conntrack("-F")
    connection.send(b"x")
    world.net.settle()
    assert world.conntrack("-C") == f"{loose}\n"
    assert (" invalid=0 " in world.conntrack("-S")) is bool(loose)


def test_events_follow_the_states_of_a_connection() -> None:
    world, lines = TrackingNode(), []
    world.root.netfilter.conntrack.listeners.append(
        lambda event, entry: lines.append(render_event(event, entry, world.net.now, ()))
    )
    world.connect().abort()
    world.net.advance(12)
    assert [line.partition(" src=")[0] for line in lines] == [
        "    [NEW] tcp      6 120 SYN_SENT",
        " [UPDATE] tcp      6 60 SYN_RECV",
        " [UPDATE] tcp      6 432000 ESTABLISHED",
        " [UPDATE] tcp      6 10 CLOSE",
        "[DESTROY] tcp      6 CLOSE",
    ]


@pytest.mark.parametrize(
    ("line", "protocols"),
    [
        ("-L -p tcp --state ESTABLISHED", ["tcp"]),
        ("-L -p tcp --state TIME_WAIT", []),
        ("-L -u ASSURED", ["tcp"]),
        ("-L -u SEEN_REPLY", ["tcp", "icmp"]),
        ("-L -p icmp --icmp-type 8", ["icmp"]),
        ("-L -p icmp --icmp-code 1", []),
        ("-L -f ipv6", []),
        ("-L -pudp --dport=9000", ["udp"]),
        ("-L -p udp -o extended", ["ipv4"]),
    ],
)
def test_filters(line: str, protocols: list[str]) -> None:
    world = TrackingNode()
    world.connect()
    world.flood(world.client, 1)
    world.net.ping(world.client, "10.2.1.3")
    assert [each.split()[0] for each in world.conntrack(line).splitlines()] == protocols
