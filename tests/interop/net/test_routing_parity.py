"""Scripts that configure links and routing print the same here and in a namespace of Linux."""

from __future__ import annotations

import re

import pytest

from tests.interop.net.test_iproute2_compare import both_outputs
from tests.support.net.families import VERSIONS

pytestmark = pytest.mark.root

SETUP = """
sysctl -w net.ipv4.ip_forward=1 net.ipv4.conf.all.rp_filter=0 >/dev/null
sysctl -w net.ipv4.conf.default.rp_filter=0 >/dev/null
ip link set lo up
ip link add e0 address 02:00:00:00:00:01 type veth peer name e1 address 02:00:00:00:00:02
ip addr add 10.1.0.1/24 dev e0; ip addr add 10.2.0.1/24 dev e1
ip link set e0 up; ip link set e1 up
for dev in e0 e1; do until ip link show $dev | grep -q 'state UP'; do sleep 0.02; done; done
"""
SCRIPTS = {
    "rules": """
        ip rule add from 10.1.0.1 table 100
        ip rule add not to 10.9.0.0/16 fwmark 0x10/0xf0 iif e0 oif gone lookup 7 pref 50
        ip rule add fwmark 1 prohibit
        ip rule add to 10.5.0.0/16 unreachable
        ip rule add pref 10 to 10.6.0.1 blackhole
        ip rule add pref 10 to 10.6.0.1 blackhole
        ip rule add pref 20 goto 32766 to 10.8.0.0/16
        ip rule add pref 30 lookup main suppress_prefixlength 0
        ip rule add bogus
        ip rule; ip -j rule
        ip rule show table 100
        ip rule del pref 50
        ip rule del pref 50
        ip route add default via 10.1.0.2
        ip route add default via 10.2.0.2 table 100
        ip route add throw 10.7.0.0/16 table 100
        for to in 10.4.0.1 10.7.0.1 10.5.0.1 10.6.0.1 10.8.0.1; do ip r get $to from 10.1.0.1; done
        ip route get 10.4.0.1 mark 1
        ip route get 10.4.0.1 mark 32
        ip route get 10.1.0.1
        ip route show table all
        ip route show table 9
        ip link set e1 down; ip route show table 100
        ip rule flush; ip rule
    """,
    "reverse path": """
        ip route get 10.2.0.9 from 10.3.0.9 iif e0
        sysctl -w net.ipv4.conf.all.rp_filter=1
        ip route get 10.2.0.9 from 10.3.0.9 iif e0
        ip route add 10.3.0.0/16 via 10.1.0.2 table 5; ip rule add from 10.2.0.0/24 table 5
        ip route get 10.2.0.9 from 10.3.0.9 iif e0
        ip route get 10.1.0.1 from 10.1.0.9 iif e0
        ip -j route get 10.2.0.9 from 10.3.0.9 iif e0
    """,
    "selectors": """
        ip route add default via 10.1.0.2 metric 5 proto static
        ip route add blackhole 10.9/16
        ip route add 10.9.1.0/24 via 10.2.0.2 mtu 1300
        ip route add 10.8.0.0/16 nexthop via 10.1.0.2 nexthop via 10.2.0.2 weight 2
        ip route add local 10.7.0.0/16 dev lo
        ip route add 10.6.0.1/16 dev e0
        for s in 'type blackhole' 'match 10.9.1.1' 'root 10.9.0.0/16' 'proto static' 'dev e1' \
            'scope link' 'via 10.1.0.2' 'src 10.1.0.1' 'metric 5' default 'table local' bogus; \
            do echo $s; ip route show $s; done
        ip -d route; ip -o route; ip -j route; ip -j route get 10.9.1.1
        ip route get fibmatch 10.9.1.1
        ip route flush
        ip route flush root 10.9.0.0/16; ip route flush proto static; ip route flush cache; ip route
    """,
    "links": """
        ip link set e0 promisc on mtu 1400 txqueuelen 5; ip link show e0
        ip link set e0 mtu 1300 bogus
        ip link set e0 promisc maybe
        ip link add x address 02:00:00:00:00:03 type veth peer name y address 02:00:00:00:00:04
        ip -br link show up; ip -br link show type veth; ip -j link show e0; ip -j -br link show e0
        ip link show e0 e1
        ip addr add 10.1.0.7/24 dev e0; ip addr replace 10.1.0.7/24 dev e0
        ip addr add 10.1.0.8/24 10.1.0.9/24 dev e0
        ip -j addr show e0; ip -j -4 addr show lo; ip -j -br addr show e1
        ip -br addr show scope host; ip -br addr show to 10.2.0.0/16; ip -o addr show secondary
        ip addr flush to 10.1.0.7/32; ip -br -4 addr
        ip neigh add 10.1.0.5 lladdr 02:00:00:00:00:05 dev e0 nud stale
        ip neigh add 10.1.0.5 lladdr 02:00:00:00:00:05 dev e0
        ip neigh change 10.1.0.6 lladdr 02:00:00:00:00:05 dev e0
        ip neigh flush to 10.2.0.0/16; ip -j neigh; ip neigh show nud permanent
        ip neigh flush all; ip neigh
    """,
    "flood list": """
        ip -4 link add vx address 02:00:00:00:00:09 mtu 1500 type vxlan id 4 dstport 4789 dev e0
        ip link show vx | grep -o 'mtu [0-9]*'
        ip link set vx mtu 1451
        for n in 2 3 4 3; do bridge fdb append 00:00:00:00:00:00 dev vx dst 10.1.0.$n; done
        bridge fdb del 00:00:00:00:00:00 dev vx dst 10.1.0.2; bridge fdb show dev vx | sort
        ip link add br0 type bridge; ip link set e1 master br0; bridge link set dev e1 hairpin on
        bridge -d link show dev e1 | grep -o 'hairpin on'
        bridge fdb add 02:00:00:00:00:07 dev e1 master static; bridge fdb show br br0 | grep :07
    """,
    "net-tools": """
        route add -net 10.8.0.0 netmask 255.255.0.0 gw 10.1.0.9 metric 3
        route add -host 10.7.0.1 e1
        route add default gw 10.1.0.2; route add -net 10.6.0.0/16 reject; ip route
        route add default gw 10.1.0.2
        route add -net 10.5.0.0/16 gw 10.9.9.9
        route del default; route del -net 10.6.0.0/16 reject; route -n
        route del default
        arp -s 10.1.0.7 02:00:00:00:00:07; arp -n; arp -an -i e0; arp -d 10.1.0.7; ip neigh
        ifconfig e1 10.3.0.1 netmask 255.255.255.0 mtu 1400 promisc; ip addr show e1
        ifconfig e1 172.16.0.1 hw ether 02:00:00:00:00:08 down; ip addr show e1
    """,
}


_IPV4_ONLY = ("reverse path", "net-tools")


def _normalized(text: str) -> list[str]:
    """Linux reports a carrier, and with it the operational state, up to a second late."""
    return re.sub(r'(state |"operstate":")[A-Z]+', r"\1", text).splitlines()


@pytest.mark.parametrize(
    ("name", "version"),
    [(name, each) for name in SCRIPTS for each in VERSIONS if each == 4 or name not in _IPV4_ONLY],
)
def test_script_prints_the_same(name: str, version: int) -> None:
    ours, real = both_outputs(SETUP, SCRIPTS[name].strip().splitlines(), version)
    assert _normalized(ours) == _normalized(real)
