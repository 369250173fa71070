"""Every listed IPv6 sysctl changes what packets do, in virtual time."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.net.addr import V6, format_ip, parse_address
from podwire.emulator.net.stack.ip.fib import NextHop
from podwire.emulator.net.stack.packet import UDP
from podwire.emulator.net.wire import ipv6, udp
from podwire.emulator.net.wire.ndp import ADVERTISEMENT, SOLICITATION, Ndp
from podwire.emulator.userland.shell.proc_sys import read_sysctl, write_sysctl
from tests.support.net.ipv6_lab import ABSENT, NEAR, A, B, Ipv6Lab, route

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.stack.packet import Packet


def times(sent: list[tuple[float, Packet]], kind: int) -> list[float]:
    return [round(at - 2, 2) for at, each in sent if each.data[40] == kind]


def probes_duplicates(lab: Ipv6Lab) -> int:
    sent = lab.watch(lab.router, "e1")
    lab.router.addr_add("e1", parse_address(ABSENT), 64)
    lab.advance(5)
    return len(sent)


def probes_if_not_enabled_on_the_device(lab: Ipv6Lab) -> int:
    lab.router.sysctl["net.ipv6.conf.e1.accept_dad"] = 0
    return probes_duplicates(lab)


def hop_limit(lab: Ipv6Lab) -> int:
    sent = lab.watch(lab.router, "e1")
    lab.ping(lab.a, NEAR)
    return sent[-1][1].ttl


def solicitations(lab: Ipv6Lab, to: str = ABSENT) -> list[float]:
    sent = lab.watch(lab.router, "e1")
    lab.ping(lab.router, to, wait_s=10)
    return times(sent, SOLICITATION)


def probes(lab: Ipv6Lab) -> list[float]:
    lab.router.neigh_replace("e1", parse_address(ABSENT), b"\x02other", "STALE")
    return solicitations(lab)


def proxied(lab: Ipv6Lab, count: int = 1, *, enable: bool = True) -> list[float]:
    if enable:
        lab.router.sysctl["net.ipv6.conf.e1.proxy_ndp"] = 1
    sent = lab.watch(lab.router, "e1")
    for target in range(parse_address(ABSENT), parse_address(ABSENT) + count):
        lab.router.ipv6().ndp.proxy_add(lab.router.device("e1"), target)
        message = Ndp(SOLICITATION, target, lab.a.device("eth0").mac)
        lab.a.output(message.emit(parse_address(A), ipv6.solicited_node(target)), oif="eth0")
    lab.advance(1)
    return times(sent, ADVERTISEMENT)


def state_after(lab: Ipv6Lab, seconds: float) -> list[str]:
    lab.router.sysctl["net.ipv4.neigh.default.gc_thresh1"] = 0
    lab.ping(lab.router, A, wait_s=seconds)
    return [each.state for each in lab.router.neighs(6) if format_ip(each.ip) == A]


def is_kept(lab: Ipv6Lab) -> bool:
    lab.router.sysctl["net.ipv4.neigh.default.gc_thresh1"] = 0
    lab.router.neigh_replace("e1", parse_address(ABSENT), b"\x02other", "STALE")
    lab.advance(20)
    return bool(lab.router.neighs(6))


def queued(lab: Ipv6Lab) -> int:
    for _ in range(4):
        lab.ping(lab.router, ABSENT)
    return len(lab.ping(lab.router, ABSENT, wait_s=4))


def paths(lab: Ipv6Lab) -> int:
    hops = (NextHop("e1", parse_address(A)), NextHop("f1", parse_address(B)))
    lab.router.route_add(route("fd99::/64", nexthops=hops))
    src, dst = parse_address(NEAR), parse_address("fd99::1")
    sent = [lab.watch(lab.router, dev) for dev in ("e1", "f1")]
    for port in range(1, 20):
        lab.router.output(ipv6.build(src, dst, UDP, udp.build(src, dst, port, 9, b"")))
    return sum(any(each.proto == UDP for _, each in packets) for packets in sent)


def shares_a_port_with_ipv4(lab: Ipv6Lab) -> bool:
    lab.router.sockets.tcp_listen(0, 80)
    try:
        lab.router.sockets.tcp_listen(V6, 80)
    except OSError:
        return False
    return True


def bridged_is_filtered(lab: Ipv6Lab) -> bool:
    lab.router.link_add("br0", "bridge")
    lab.router.link_set("br0", up=True)
    for port in ("e1", "f1"):
        lab.router.link_set(port, master="br0")
    lab.router.netfilter.of(6).restore("*filter\n-A FORWARD -j DROP\nCOMMIT\n")
    return not lab.reaches(lab.a, "fe80::ff:fe00:202%eth0")


# By the end of the name: a value, an experiment, and its result before and after the change.
EFFECTS: dict[str, tuple[str, Callable[[Ipv6Lab], Any], Any, Any]] = {
    "all.accept_dad": ("1", probes_if_not_enabled_on_the_device, 0, 1),
    "accept_dad": ("0", probes_duplicates, 1, 0),
    "all.forwarding": ("0", lambda lab: lab.reaches(lab.a, B), True, False),
    "base_reachable_time_ms": ("1000", lambda lab: state_after(lab, 2), ["REACHABLE"], ["DELAY"]),
    "bindv6only": ("1", shares_a_port_with_ipv4, False, True),
    "bridge-nf-call-ip6tables": ("0", bridged_is_filtered, True, False),
    "dad_transmits": ("3", probes_duplicates, 1, 3),
    "delay_first_probe_time": ("1", probes, [5, 6, 7], [1, 2, 3]),
    "disable_ipv6": ("1", lambda lab: lab.reaches(lab.a, NEAR), True, False),
    "echo_ignore_all": ("1", lambda lab: lab.reaches(lab.a, NEAR), True, False),
    "fib_multipath_hash_policy": ("1", paths, 1, 2),
    "forwarding": ("0", lambda lab: lab.reaches(lab.a, "ff02::2%eth0"), True, False),
    "gc_stale_time": ("5", is_kept, True, False),
    "hop_limit": ("9", hop_limit, 64, 9),
    "mcast_solicit": ("2", solicitations, [0, 1, 2], [0, 1]),
    "proxy_delay": ("0", lambda lab: proxied(lab) == [0], False, True),
    "proxy_ndp": ("1", lambda lab: len(proxied(lab, enable=False)), 0, 1),
    "proxy_qlen": ("1", lambda lab: len(proxied(lab, 3)), 3, 2),
    "retrans_time_ms": ("500", solicitations, [0, 1, 2], [0, 0.5, 1]),
    "ucast_solicit": ("1", probes, [5, 6, 7], [5]),
    "unres_qlen": ("2", queued, 5, 2),
}
_LISTED = [
    name
    for name in Ipv6Lab().router.sysctl.names(["e1"])
    if ".f1." not in name and ".lo." not in name
]


@pytest.mark.parametrize("name", [each for each in _LISTED if "ipv6" in each or "ip6" in each])
def test_a_listed_sysctl_is_observed(name: str) -> None:
    lab = Ipv6Lab()
    *_, parent, key = name.split(".")
    value, experiment, usual, changed = EFFECTS.get(f"{parent}.{key}") or EFFECTS[key]
    write_sysctl(lab.router, name, value)
    assert read_sysctl(lab.router, name) == value
    if parent == "default":
        lab.router.link_add("new0", "veth", peer="new1")
        assert read_sysctl(lab.router, name.replace("default", "new0")) == value
    else:
        assert (experiment(Ipv6Lab()), experiment(lab)) == (usual, changed)


def test_the_forwarding_settings_of_the_two_versions_are_independent() -> None:
    lab = Ipv6Lab()
    write_sysctl(lab.router, "net.ipv4.ip_forward", "0")
    assert lab.reaches(lab.a, B)
    assert lab.reaches(lab.a, "ff02::2%eth0")
