"""Every listed sysctl changes what packets do, in virtual time.

A new sysctl fails ``test_a_listed_sysctl_is_observed`` until it has a row in EFFECTS.
"""

from __future__ import annotations

import errno
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.net.addr import BROADCAST_MAC, Prefix, format_ip, parse_ip
from podwire.emulator.net.stack.devices.qdisc import TSO, configure
from podwire.emulator.net.stack.ip.fib import NextHop, Route
from podwire.emulator.net.stack.ip.rules import Rule
from podwire.emulator.net.stack.skb import Skb
from podwire.emulator.net.stack.sock.credentials import Credentials, check_bind, check_ping
from podwire.emulator.net.stack.sock.tcp import Endpoint
from podwire.emulator.net.stack.sock.tcp_state import State
from podwire.emulator.net.wire import icmpv4, ipv4
from podwire.emulator.net.wire.arp import REPLY, REQUEST, Arp
from podwire.emulator.userland.shell.proc_sys import read_sysctl, write_sysctl
from tests.support.net.joined_kernels import Segment

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.stack.sock.tcp import TcpConnection

A, NEAR, FAR, C = "10.71.1.1", "10.71.1.2", "10.71.2.1", "10.71.2.2"
ABSENT = "10.71.1.9"
NOBODY = Credentials(may_bind_low_ports=False, may_open_raw_sockets=False, groups=(7,))


class Lab:
    """A router ``ns`` under test, with host ``a`` on e1 and host ``c`` on f1."""

    def __init__(self) -> None:
        self.net = Segment(1)
        self.kernel = self.net.kernels[0]
        self.ns = self.kernel.root
        self.ns.sysctl["net.ipv4.conf.all.accept_redirects"] = 1
        self.a, self.c = self.kernel.netns_add("a"), self.kernel.netns_add("c")
        for host, dev, ip, gateway in ((self.a, "e1", A, NEAR), (self.c, "f1", C, FAR)):
            host.link_add("eth0", "veth", peer=dev, peer_ns=self.ns)
            for ns, name, address in ((host, "eth0", ip), (self.ns, dev, gateway)):
                ns.link_set(name, up=True)
                ns.addr_add(name, parse_ip(address), 24)
            host.route_add(Route(Prefix(0, 0), gateway=parse_ip(gateway), dev="eth0"))
        # What the router sends on e1: (time, frame).
        self.sent: list[tuple[float, bytes]] = []
        self.kernel.capture(self.ns, "e1", self._captured)

    def _captured(self, at: float, frame: bytes, outbound: bool) -> None:
        if outbound:
            self.sent.append((at, frame))

    def set(self, name: str, value: str) -> Lab:
        write_sysctl(self.ns, f"net.ipv4.{name}", value)
        return self

    def arps(self, op: int) -> list[tuple[float, Arp]]:
        found = [(at, Arp.parse(f[14:])) for at, f in self.sent if f[12:14] == b"\x08\x06"]
        return [(at, arp) for at, arp in found if arp.op == op]

    def times(self) -> list[float]:
        """When the router sent IP packets."""
        return [at for at, frame in self.sent if frame[12:14] == b"\x08\x00"]

    def inject(self, ethertype: int, data: bytes) -> None:
        dev = self.a.device("eth0")
        to = BROADCAST_MAC if ethertype == 0x0806 else self.ns.device("e1").mac
        self.kernel.enter()
        dev.transmit(Skb(to, dev.mac, ethertype, data))
        self.kernel.leave()

    def ask(self, *targets: str, sender: str = A) -> list[float]:
        """Send ARP requests; return when the replies came."""
        for target in targets:
            mac = self.a.device("eth0").mac
            self.inject(
                0x0806, Arp(REQUEST, mac, parse_ip(sender), bytes(6), parse_ip(target)).emit()
            )
        self.net.advance(2)
        return [at for at, _ in self.arps(REPLY)]

    def delivers(self, src: str, dst: str) -> bool:
        sock = self.ns.sockets.ping_open()
        reply = icmpv4.echo_request(sock.ident, 1, b"").emit()
        reply = b"\0\0" + (int.from_bytes(reply[2:4]) + 0x800).to_bytes(2) + reply[4:]
        self.inject(0x0800, ipv4.build(parse_ip(src), parse_ip(dst), ipv4.ICMP, reply))
        return sock.receive() is not None

    def send(self, to: str, *, source: str = NEAR, wait_s: float = 0.0) -> Lab:
        self.ns.sockets.udp_bind(parse_ip(source)).send(b"x", Endpoint(parse_ip(to), 9))
        self.net.advance(wait_s)
        return self

    def connect(self) -> tuple[TcpConnection, TcpConnection]:
        """Connect from the router to ``a``."""
        listener = self.a.sockets.tcp_listen(0, 80)
        ours = self.ns.sockets.tcp_connect(Endpoint(parse_ip(A), 80))
        self.net.advance(0)
        theirs = listener.accept()
        assert theirs is not None
        listener.close()
        self.sent.clear()
        return ours, theirs

    def silence(self) -> None:
        self.a.netfilter.restore("*filter\n-A INPUT -j DROP\nCOMMIT\n")


def fails_with(action: Callable[[], object]) -> int | None:
    try:
        action()
    except OSError as error:
        return error.errno
    return 0


def forwards(lab: Lab) -> bool:
    return lab.net.ping(lab.a, C) is not None


def source_port(lab: Lab) -> int:
    return lab.connect()[1].remote.port


def syns(lab: Lab) -> int:
    lab.silence()
    lab.ns.sockets.tcp_connect(Endpoint(parse_ip(A), 80))
    lab.net.advance(200)
    return len(lab.times())


def syn_acks(lab: Lab) -> int:
    lab.silence()
    lab.ns.sockets.tcp_listen(0, 80)
    client = lab.a.sockets.tcp_connect(Endpoint(parse_ip(NEAR), 80))
    lab.net.advance(0)
    client.abort()
    lab.net.advance(200)
    return len(lab.times())


def transmissions(lab: Lab) -> int:
    ours, _ = lab.connect()
    lab.silence()
    ours.send(b"x")
    lab.net.advance(1000)
    return len(lab.times())


def keepalives(lab: Lab) -> tuple[float, float, int]:
    """The time of the first probe, the interval, and the number of probes before the reset."""
    ours, _ = lab.connect()
    lab.silence()
    ours.keep_alive(0, 0, 0, now=0)
    lab.net.advance(9000)
    times = lab.times()
    return times[0], times[1] - times[0], len(times) - 1


def late_fin_is_reset(lab: Lab) -> bool:
    ours, theirs = lab.connect()
    ours.close(now=0)
    lab.net.advance(10)
    theirs.shutdown()
    lab.net.advance(0)
    return theirs.error == 0 and ours.state is not State.TIME_WAIT


def reconnects(lab: Lab) -> int | None:
    ours, theirs = lab.set("ip_local_port_range", "40000 40000").connect()
    ours.close(now=0)
    lab.net.advance(0)
    theirs.close(now=0)
    lab.net.advance(2)
    return fails_with(lab.connect)


def accepted(lab: Lab) -> int:
    lab.ns.sockets.tcp_listen(0, 80, 100)
    clients = []
    for _ in range(5):
        clients.append(lab.a.sockets.tcp_connect(Endpoint(parse_ip(NEAR), 80)))
        lab.net.advance(0)
    return sum(each.connected for each in clients)


def unread_kib(lab: Lab) -> int:
    ours, theirs = lab.connect()
    theirs.send(bytes(100 * 1024))
    lab.net.advance(1)
    return round(ours.rcv.queued / 10240) * 10


def first_flight(lab: Lab) -> int:
    ours, _ = lab.connect()
    lab.silence()
    ours.send(bytes(100_000))
    lab.net.advance(0)
    return ours.snd.flight // ours.snd.mss


def logged(lab: Lab) -> list[str]:
    lab.delivers(FAR, NEAR)
    lab.delivers(A, "127.0.0.1")
    return [each.text for each in lab.kernel.log.records() if "martian" in each.text]


def learns_gratuitous(lab: Lab) -> bool:
    lab.ask(ABSENT, sender=ABSENT)
    return bool(lab.send(ABSENT).times())


def announced(lab: Lab) -> str:
    return format_ip(lab.send(A, source=FAR).arps(REQUEST)[0][1].sender_ip)


def notifies(lab: Lab) -> bool:
    lab.ns.link_set("e1", mac=b"\x02\0\0\0\0\x01")
    lab.net.advance(0)
    return bool(lab.arps(REQUEST))


def unanswered(lab: Lab) -> list[float]:
    return [at for at, _ in lab.send(ABSENT, wait_s=10).arps(REQUEST)]


def probes(lab: Lab) -> list[float]:
    lab.ns.neigh_replace("e1", parse_ip(ABSENT), b"\x02\0\0\0\0\x09", "STALE")
    return unanswered(lab)


def confirms_again(lab: Lab) -> bool:
    return len(lab.send(A, wait_s=3).send(A, wait_s=8).arps(REQUEST)) > 1


def queued(lab: Lab) -> int:
    for _ in range(5):
        lab.send(ABSENT)
    lab.a.addr_add("eth0", parse_ip(ABSENT), 24)
    lab.net.advance(2)
    return len(lab.times())


def kept(lab: Lab, wait_s: float, count: int = 1) -> int:
    """How many stale neighbours still get packets without an ARP request."""
    ips = [f"10.71.1.{100 + number}" for number in range(count)]
    for ip in ips:
        lab.ns.neigh_replace("e1", parse_ip(ip), b"\x02\0\0\0\0\x09", "STALE")
        lab.net.advance(wait_s)
    for ip in ips:
        lab.send(ip)
    return len(lab.times())


def paths(lab: Lab) -> int:
    hops = (NextHop("e1", parse_ip(A)), NextHop("f1", parse_ip(C)))
    lab.ns.route_add(Route(Prefix.parse("10.99.0.0/16"), nexthops=hops))
    for _ in range(20):
        lab.send("10.99.0.1")
    return 1 + (0 < sum(frame[23] == 17 for _, frame in lab.sent if len(frame) == 43) < 20)


def bridged_is_filtered(lab: Lab) -> bool:
    one, _ = lab.net.pod(0, 2), lab.net.pod(0, 3)
    lab.ns.netfilter.restore("*filter\n-A FORWARD -j DROP\nCOMMIT\n")
    return lab.net.ping(one, "10.2.1.3") is None


def proxied(lab: Lab, *targets: str) -> list[float]:
    return lab.set("conf.e1.proxy_arp", "1").ask(*targets)


def answers_broadcast(lab: Lab) -> bool:
    return lab.net.ping(lab.a, "10.71.1.255") is not None


def redirected(lab: Lab, setting: str, is_sender: bool) -> bool:
    """Whether a host learns a better gateway; both ``all`` and the device's setting count."""
    router, host = (lab.ns, lab.a) if is_sender else (lab.a, lab.ns)
    names = [f"net.ipv4.conf.{dev}.{setting}" for dev in ("all", "e1")]
    if is_sender and any(read_sysctl(lab.ns, name) == "0" for name in names):
        for name in names:
            write_sysctl(lab.ns, name, "0")
    write_sysctl(router, "net.ipv4.ip_forward", "1")
    target = Prefix.parse("10.99.0.1/32")
    router.route_add(Route(target, gateway=parse_ip(ABSENT)))
    host.route_add(Route(target, gateway=parse_ip(NEAR if is_sender else A)))
    lab.net.ping(host, "10.99.0.1")
    return bool(host.icmp.cached_destinations())


def marked_source_is_valid(lab: Lab) -> bool:
    lab.set("conf.e1.rp_filter", "1")
    lab.ns.netfilter.restore("*mangle\n-A PREROUTING -j MARK --set-mark 1\nCOMMIT\n")
    lab.ns.route_add(Route(Prefix(0, 0), dev="e1", table="7"))
    lab.ns.routing_policy().add(Rule(10, mark=1, mask=1, table="7"))
    return lab.delivers(C, NEAR)


def trusts_redirect(lab: Lab, setting: str) -> bool:
    """Whether a gateway that is no default gateway is accepted; either of two settings enables."""
    names = [f"conf.{dev}.{setting}" for dev in ("all", "e1")]
    if any(read_sysctl(lab.ns, f"net.ipv4.{name}") == "0" for name in names):
        for name in names:
            lab.set(name, "0")
    if setting == "secure_redirects":
        lab.set("conf.all.shared_media", "0").set("conf.e1.shared_media", "0")
    return redirected(lab, "accept_redirects", False)


def ttls(lab: Lab) -> set[int]:
    """Of TCP, a reset, UDP, an ICMP error, an echo request and an echo reply."""
    lab.connect()[0].send(b"x")
    lab.a.sockets.tcp_connect(Endpoint(parse_ip(NEAR), 81))
    lab.a.sockets.udp_bind().send(b"x", Endpoint(parse_ip(NEAR), 9))
    lab.net.ping(lab.send(A).ns, A)
    lab.net.ping(lab.a, NEAR)
    return {frame[22] for _, frame in lab.sent if frame[12:14] == b"\x08\x00"}


def passes_black_hole(lab: Lab) -> bool:
    """Whether data crosses a silent MTU of 1300, in segments of nearly that size at the end."""
    ours, theirs = lab.connect()
    lab.a.link_set("eth0", mtu=1300)
    configure(lab.ns.device("e1"), None, frozenset({TSO}))
    data, received = bytes(range(250)) * 2400, b""
    ours.send(data)
    for _ in range(20):
        lab.net.advance(1)
        received += theirs.read()
    return received == data and 1250 < ours.snd.mss <= 1264


def connects_in_a_flood(lab: Lab) -> bool:
    listener = lab.ns.sockets.tcp_listen(0, 80, 2)
    for _ in range(3):
        lab.c.sockets.tcp_connect(Endpoint(parse_ip(FAR), 80))
    lab.c.netfilter.restore("*filter\n-A INPUT -j DROP\nCOMMIT\n")
    lab.net.advance(0)
    lab.a.sockets.tcp_connect(Endpoint(parse_ip(NEAR), 80)).send(bytes(200_000))
    lab.net.advance(0.5)
    server = listener.accept()
    logged = any("SYN flooding" in each.text for each in lab.kernel.log.records())
    return server is not None and len(server.read()) == 200_000 and logged


# By the last word of the name: a value, an experiment, and its result before and after the change.
EFFECTS: dict[str, tuple[str, Callable[[Lab], Any], Any, Any]] = {
    "accept_local": ("1", lambda lab: lab.delivers(FAR, NEAR), False, True),
    "accept_redirects": ("0", lambda lab: redirected(lab, "accept_redirects", False), True, False),
    "arp_accept": ("1", learns_gratuitous, False, True),
    "arp_announce": ("2", announced, FAR, NEAR),
    "arp_filter": ("1", lambda lab: len(lab.ask(NEAR, sender=C)), 1, 0),
    "arp_ignore": ("1", lambda lab: len(lab.ask(FAR)), 1, 0),
    "arp_notify": ("1", notifies, False, True),
    "base_reachable_time_ms": ("1000", confirms_again, False, True),
    "bridge-nf-call-iptables": ("0", bridged_is_filtered, True, False),
    "delay_first_probe_time": ("1", probes, [5, 6, 7], [1, 2, 3]),
    "fib_multipath_hash_policy": ("1", paths, 1, 2),
    "forwarding": ("0", forwards, True, False),
    "gc_stale_time": ("5", lambda lab: kept(lab.set("neigh.default.gc_thresh1", "0"), 20), 1, 0),
    "gc_thresh1": ("0", lambda lab: kept(lab, 100), 1, 0),
    "gc_thresh2": ("1", lambda lab: kept(lab, 6, 3) == 3, True, False),
    "gc_thresh3": ("0", forwards, True, False),
    "icmp_echo_ignore_all": ("1", lambda lab: bool(lab.net.ping(lab.a, NEAR)), True, False),
    "icmp_echo_ignore_broadcasts": ("0", answers_broadcast, False, True),
    "ip_default_ttl": ("9", ttls, {64}, {9}),
    "ip_forward": ("0", forwards, True, False),
    "ip_local_port_range": ("2000 2001", lambda lab: source_port(lab) // 2 == 1000, False, True),
    "ip_local_reserved_ports": (
        "32768-39999,40001-60999",
        lambda lab: source_port(lab) == 40000,
        False,
        True,
    ),
    "ip_unprivileged_port_start": (
        "80",
        lambda lab: fails_with(lambda: check_bind(lab.ns.sockets.settings, NOBODY, 80)),
        errno.EACCES,
        0,
    ),
    "log_martians": (
        "1",
        logged,
        [],
        [
            f"IPv4: martian source {NEAR} from {FAR}, on dev e1",
            f"IPv4: martian destination 127.0.0.1 from {A}, dev e1",
        ],
    ),
    "mcast_solicit": ("2", unanswered, [0, 1, 2], [0, 1]),
    "medium_id": ("3", lambda lab: len(proxied(lab.set("conf.f1.medium_id", "3"), C)), 1, 0),
    "ping_group_range": (
        "7 7",
        lambda lab: fails_with(lambda: check_ping(lab.ns.sockets.settings, NOBODY)),
        errno.EACCES,
        0,
    ),
    "proxy_arp": ("1", lambda lab: len(lab.ask(C)), 0, 1),
    "proxy_arp_pvlan": ("1", lambda lab: len(lab.ask(ABSENT)), 0, 1),
    "proxy_delay": ("0", lambda lab: proxied(lab, C) == [0], False, True),
    "proxy_qlen": ("1", lambda lab: len(proxied(lab, C, "10.71.2.3", "10.71.2.4")), 3, 2),
    "retrans_time_ms": ("500", unanswered, [0, 1, 2], [0, 0.5, 1]),
    "route_localnet": ("1", lambda lab: lab.delivers(A, "127.0.0.1"), False, True),
    "rp_filter": ("1", lambda lab: lab.delivers(C, NEAR), True, False),
    "secure_redirects": ("0", lambda lab: trusts_redirect(lab, "secure_redirects"), False, True),
    "shared_media": ("0", lambda lab: trusts_redirect(lab, "shared_media"), True, False),
    "send_redirects": ("0", lambda lab: redirected(lab, "send_redirects", True), True, False),
    "somaxconn": ("2", accepted, 5, 3),
    "src_valid_mark": ("1", marked_source_is_valid, False, True),
    "tcp_fin_timeout": ("5", late_fin_is_reset, False, True),
    "tcp_keepalive_intvl": ("10", keepalives, (7200, 75, 9), (7200, 10, 9)),
    "tcp_keepalive_probes": ("2", keepalives, (7200, 75, 9), (7200, 75, 2)),
    "tcp_keepalive_time": ("60", keepalives, (7200, 75, 9), (60, 75, 9)),
    "tcp_mtu_probing": ("1", passes_black_hole, False, True),
    "tcp_retries2": ("3", transmissions, 17, 5),
    "tcp_rmem": ("4096 10240 10240", unread_kib, 100, 10),
    "tcp_syn_retries": ("2", syns, 7, 3),
    "tcp_synack_retries": ("1", syn_acks, 6, 2),
    "tcp_syncookies": ("0", connects_in_a_flood, True, False),
    "tcp_tw_reuse": ("1", reconnects, errno.EADDRNOTAVAIL, 0),
    "tcp_wmem": ("4096 8192 8192", first_flight, 10, 5),
    "ucast_solicit": ("1", probes, [5, 6, 7], [5]),
    "unres_qlen": ("2", queued, 5, 2),
}
# tests/unit/emulator/net/netfilter and test_ipv6_effects.py observe these.
ELSEWHERE = ("net.netfilter.", "net.nf_conntrack_max", "net.ipv6.", "net.bridge.bridge-nf-call-ip6")
_LISTED = Lab().ns.sysctl.names(["e1"])


def key_of(name: str) -> str:
    return name.rpartition(".")[2]


@pytest.mark.parametrize("name", [each for each in _LISTED if not each.startswith(ELSEWHERE)])
def test_a_listed_sysctl_is_observed(name: str) -> None:
    lab = Lab()
    before = read_sysctl(lab.ns, name)
    write_sysctl(lab.ns, name, before)
    value, experiment, usual, changed = EFFECTS[key_of(name)]
    write_sysctl(lab.ns, name, value)
    assert read_sysctl(lab.ns, name).split() == value.split()
    if ".default." in name and "gc_thresh" not in name:
        lab.ns.link_add("new0", "veth", peer="new1")
        assert read_sysctl(lab.ns, name.replace("default", "new0")) == value
    else:
        assert (experiment(Lab()), experiment(lab)) == (usual, changed)


def test_a_change_of_ip_forward_applies_to_every_device() -> None:
    lab = Lab().set("conf.e1.forwarding", "0").set("ip_forward", "1")
    assert not forwards(lab)
    assert forwards(lab.set("conf.all.forwarding", "0").set("ip_forward", "1"))


def test_a_small_receive_buffer_does_not_stall_on_loopback() -> None:
    lab = Lab().set("tcp_rmem", "4096 8192 8192")
    listener = lab.ns.sockets.tcp_listen(0, 80)
    lab.ns.sockets.tcp_connect(Endpoint(parse_ip("127.0.0.1"), 80)).send(bytes(50_000))
    lab.net.advance(0)
    server, received = listener.accept(), 0
    assert server is not None
    for _ in range(20):
        received += len(server.read())
        lab.net.advance(0)
    assert received == 50_000


@pytest.mark.parametrize(
    ("name", "value", "number"),
    [
        ("net.ipv4.ip_local_port_range", "3000 2000", errno.EINVAL),
        ("net.ipv4.ip_local_port_range", "80 2000", errno.EINVAL),
        ("net.ipv4.ip_local_reserved_ports", "9-1", errno.EINVAL),
        ("net.ipv4.ip_unprivileged_port_start", "40000", errno.EINVAL),
        ("net.ipv4.tcp_syn_retries", "0", errno.EINVAL),
        ("net.ipv4.ip_forward", "on", errno.EINVAL),
        ("net.ipv4.fib_multipath_hash_policy", "2", errno.ENOTSUP),
        ("net.ipv4.tcp_congestion_control", "bbr", errno.ENOTSUP),
        ("net.ipv4.conf.e1.promote_secondaries", "1", errno.ENOTSUP),
        ("net.ipv4.conf.e1.accept_source_route", "0", errno.ENOTSUP),
        ("net.ipv4.neigh.e1.unres_qlen_bytes", "1", errno.ENOTSUP),
        ("vm.max_map_count", "262144", errno.ENOTSUP),
        ("net.ipv4.ip_froward", "1", errno.ENOENT),
    ],
)
def test_rejected_writes(name: str, value: str, number: int) -> None:
    assert fails_with(lambda: write_sysctl(Lab().ns, name, value)) == number
