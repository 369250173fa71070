"""What counts towards the limits of kernel tables, and how a full one is reported."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import BROADCAST_MAC, parse_ip
from podwire.emulator.net.stack.devices import fdb
from podwire.emulator.net.stack.ip.neigh import MAX_ENTRIES
from podwire.emulator.net.stack.netfilter.iptables.restore import restore
from podwire.emulator.net.stack.records import NeighState
from podwire.emulator.net.stack.skb import Skb
from podwire.emulator.net.stack.sysctl import GC_THRESH1, GC_THRESH2, GC_THRESH3
from tests.support.net.joined_kernels import Segment

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netns import NetNs

FIRST = parse_ip("10.128.0.0")


def mac(number: int) -> bytes:
    return b"\x02\x99" + number.to_bytes(4, "big")


def fill(ns: NetNs, count: int, state: NeighState, first: int = 0) -> None:
    for number in range(first, first + count):
        ns.neigh_replace("flannel.1", FIRST + number, mac(number), state)


def count(ns: NetNs, state: NeighState) -> int:
    return sum(entry.state is state for entry in ns.neighs())


def reports(net: Segment) -> list[str]:
    messages: list[str] = []
    net.kernels[0].on_table_full = lambda table, message: messages.append(message)
    return messages


@pytest.mark.parametrize("permanent", [1000, 10_000])
def test_permanent_neighbours_leave_room_for_110_pods(permanent: int) -> None:
    net = Segment(1)
    root = net.kernels[0].root
    fill(root, permanent, NeighState.PERMANENT)
    for host in range(2, 112):
        net.pod(0, host)
    assert all(net.ping(root, f"10.2.1.{host}") for host in range(2, 112))
    assert count(root, NeighState.REACHABLE) == 110
    assert count(root, NeighState.PERMANENT) == permanent


def test_an_entry_counts_only_while_it_is_not_permanent() -> None:
    net = Segment(1)
    root = net.kernels[0].root
    root.sysctl[GC_THRESH3] = 2
    fill(root, 2, NeighState.REACHABLE)
    fill(root, 1, NeighState.PERMANENT, first=5)
    with pytest.raises(UsageError, match="No buffer space"):
        fill(root, 1, NeighState.REACHABLE, first=2)
    fill(root, 1, NeighState.PERMANENT)
    fill(root, 1, NeighState.REACHABLE, first=2)
    root.neigh_del("flannel.1", FIRST + 5)
    root.neigh_del("flannel.1", FIRST + 2)
    fill(root, 1, NeighState.REACHABLE)
    with pytest.raises(UsageError, match="No buffer space"):
        fill(root, 1, NeighState.REACHABLE, first=2)


def test_stale_neighbours_are_collected_down_to_the_second_threshold() -> None:
    net = Segment(1)
    root = net.kernels[0].root
    net.pod(0, 2)
    fill(root, MAX_ENTRIES, NeighState.STALE)
    net.advance(6)
    assert net.ping(root, "10.2.1.2")
    assert len(root.neighs()) == root.sysctl[GC_THRESH2] == 512


def test_a_full_table_evicts_a_recent_stale_neighbour() -> None:
    net = Segment(1)
    root = net.kernels[0].root
    net.pod(0, 2)
    fill(root, MAX_ENTRIES, NeighState.STALE)
    assert net.ping(root, "10.2.1.2")
    assert len(root.neighs()) == MAX_ENTRIES


@pytest.mark.parametrize(("threshold", "left"), [(10, 0), (12, 10)])
def test_unused_neighbours_expire_from_the_first_threshold(threshold: int, left: int) -> None:
    net = Segment(1)
    root = net.kernels[0].root
    root.sysctl[GC_THRESH1] = threshold
    fill(root, 10, NeighState.STALE)
    fill(root, 1, NeighState.PERMANENT, first=10)
    net.advance(59)
    assert count(root, NeighState.STALE) == 10
    net.advance(30)
    assert (count(root, NeighState.STALE), count(root, NeighState.PERMANENT)) == (left, 1)
    assert net.kernels[0].get_timer() is None


def test_the_thresholds_of_the_root_namespace_apply_to_pods() -> None:
    net = Segment(1)
    root, messages = net.kernels[0].root, reports(net)
    pod, *_ = (net.pod(0, host) for host in (2, 3, 4))
    assert pod.sysctl.read(GC_THRESH3, pod.devices) is None
    root.sysctl[GC_THRESH3] = 1
    assert net.ping(pod, "10.2.1.3")
    assert net.ping(pod, "10.2.1.4") is None
    assert messages == [
        f"neighbour table of namespace pod-2 is full: 1 entries; raise {GC_THRESH3}"
    ]
    root.sysctl[GC_THRESH3] = 2
    assert net.ping(pod, "10.2.1.4")


def test_a_full_conntrack_table_is_reported() -> None:
    net = Segment(1)
    root, messages = net.kernels[0].root, reports(net)
    net.pod(0, 2)
    restore(root.netfilter, "*nat\n-A POSTROUTING -j MASQUERADE\nCOMMIT\n")
    root.sysctl["net.netfilter.nf_conntrack_max"] = 1
    assert net.ping(root, "127.0.0.1") is not None
    assert net.ping(root, "10.2.1.2") is None
    assert messages[0].startswith("conntrack table is full")


def test_a_bridge_learns_all_pods_of_the_largest_weave_cluster() -> None:
    net = Segment(1)
    messages, table = reports(net), fdb.Fdb(net.kernels[0])
    for number in range(fdb.MAX_LEARNED + 1):
        table.learn(Skb(BROADCAST_MAC, mac(number), 0x0806, b""))
    assert len(table.entries) == fdb.MAX_LEARNED > 200 * 110
    assert [message.partition(":")[0] for message in messages] == ["forwarding database is full"]
