"""What changes of leases do to a node's kernel, and what each costs."""

from __future__ import annotations

import logging
import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.agents.flannel.core.backend import desired_link, link_actions
from podwire.agents.flannel.core.config import NetworkConfig, parse_network_config
from podwire.agents.flannel.core.lease import Lease, LeaseAttrs, format_vxlan_data
from podwire.agents.flannel.core.rules import masquerade_rules
from podwire.agents.flannel.core.view import LeaseView
from podwire.agents.flannel.node.kernel_sync import LeaseProgrammer
from podwire.agents.flannel.node.netlink import FlannelKernel
from podwire.emulator.net.addr import Prefix, parse_ip
from podwire.emulator.net.stack.kernel import Kernel
from tests.support.operations import executed_lines

NETWORK = parse_network_config(b'{"Network": "10.2.0.0/16", "Backend": {"Type": "vxlan"}}')
OWN = Prefix.parse("10.2.0.0/24")


def lease(subnet: int, node: int, kind: str = "vxlan") -> Lease:
    mac = bytes((2, 0, 0, 0, node >> 8, node & 0xFF))
    attrs = LeaseAttrs(parse_ip("172.17.8.0") + node, kind, format_vxlan_data(1, mac))
    return Lease(Prefix(OWN.network + (subnet << 8), 24), attrs, 1)


class Node:
    """A kernel, and flannel's part of it."""

    def __init__(self, network: NetworkConfig = NETWORK) -> None:
        self.kernel = Kernel("node", clock=lambda: 0.0, rng=random.Random(1))
        root = self.kernel.root
        root.link_add("eth0", "underlay", mac=bytes((2, 0, 0, 0, 0, 1)))
        root.link_set("eth0", up=True)
        root.addr_add("eth0", parse_ip("172.17.4.1"), 16)
        access = FlannelKernel(root)
        iface = access.external_interface("eth0", parse_ip("172.17.4.1"))
        access.apply(link_actions(desired_link(network.backend, iface), None))
        self.view = LeaseView(OWN)
        log = logging.getLogger("flannel")
        self.programmer = LeaseProgrammer(access, network, iface, OWN, log)
        self.programmer.program(self.view)

    def state(self) -> tuple[object, ...]:
        root = self.kernel.root
        neighs = sorted((each.ip, each.mac or b"") for each in root.neighs())
        return list(root.routes()), neighs, sorted((each.mac, each.dst) for each in root.fdb())


# A subnet is leased by one of a few nodes, or free again.
changes = st.tuples(st.integers(1, 6), st.sampled_from([None, 1, 1, 2, 3, 4]))
kinds = st.sampled_from(["vxlan", "vxlan", "vxlan", "host-gw"])


@given(st.lists(st.lists(st.tuples(changes, kinds), min_size=1, max_size=4), max_size=8))
def test_incremental_changes_match_full_programming(
    batches: list[list[tuple[tuple[int, int | None], str]]],
) -> None:
    node = Node()
    for batch in batches:
        made = []
        for (subnet, holder), kind in batch:
            if holder is None:
                made += node.view.remove(Prefix(OWN.network + (subnet << 8), 24))
            else:
                made += node.view.put(lease(subnet, holder, kind))
        if made:
            node.programmer.program_changes(node.view, made)
    anew = Node()
    anew.view.reset(node.view.leases())
    anew.programmer.program(anew.view)
    assert node.state() == anew.state()


def cost_of_a_node(others: int) -> tuple[int, int]:
    """Count the lines executed when a node joins and leaves a cluster of this size."""
    node = Node()
    node.view.reset([lease(number, number) for number in range(1, others)])
    node.programmer.program(node.view)
    new = lease(others, others)

    def come() -> None:
        node.programmer.program_changes(node.view, node.view.put(new))

    def leave() -> None:
        node.programmer.program_changes(node.view, node.view.remove(new.subnet))

    return executed_lines(come), executed_lines(leave)


def test_one_more_node_costs_the_same_among_ten_times_as_many() -> None:
    few, many = cost_of_a_node(20), cost_of_a_node(200)
    assert many[0] < 1.1 * few[0]
    assert many[1] < 1.1 * few[1]


@pytest.mark.parametrize(("kind", "back"), [("vxlan", False), ("host-gw", True)])
def test_only_the_backend_of_plain_routes_puts_removed_ones_back(kind: str, back: bool) -> None:
    config = '{"Network": "10.2.0.0/16", "Backend": {"Type": "%s"}}' % kind  # noqa: UP031
    node = Node(parse_network_config(config.encode()))
    node.programmer.program_changes(node.view, node.view.put(lease(3, 3, kind)))
    root = node.kernel.root
    route = next(each for each in root.routes() if each.gateway is not None)
    root.route_del(route)
    node.programmer.repair(node.view)
    assert (route in root.routes()) == back


def test_checking_the_rules_does_not_force_postponed_changes_and_detects_a_flush() -> None:
    root = Node().kernel.root
    access, rules = FlannelKernel(root), masquerade_rules(NETWORK.network, OWN)
    access.ensure_rules(rules)
    whole = root.netfilter.snapshot()
    written: list[bool] = []
    root.netfilter.postpone(lambda: written.append(True))
    for _ in range(2):
        access.ensure_rules(rules)
    assert not written
    root.netfilter.restore("*nat\n-F POSTROUTING\nCOMMIT\n")
    assert written
    access.ensure_rules(rules)
    assert root.netfilter.snapshot() == whole
