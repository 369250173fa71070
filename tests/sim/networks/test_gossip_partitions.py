"""Clusters that are partitioned and merge again: no two pods keep the same address.

``--hypothesis-profile long`` runs thousands of these scenarios.
"""

from __future__ import annotations

import itertools
import logging
import random
from typing import TYPE_CHECKING

from hypothesis import given, settings
from hypothesis import strategies as st

from podwire.agents.cni.errors import CniError
from podwire.agents.gossip.core.routing import PodRoutes
from podwire.agents.gossip.core.streams import MemberState
from podwire.agents.gossip.core.subnets import SubnetPlan, known_subnets
from podwire.agents.gossip.core.tags import NodeTags
from podwire.agents.gossip.node.subnets import OwnSubnets
from podwire.emulator.net.addr import Prefix
from tests.support.effort import examples
from tests.support.networks.gossip_members import GossipWorld, Host

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

    import pytest

NODES = 4
# 32 subnets with three pods each.
POD_CIDR, LENGTH = Prefix.parse("10.244.0.0/25"), 30


class Pods:
    """Addresses of pods, as ``RoutedPods`` gives them; it is the data plane too."""

    def __init__(self) -> None:
        self.subnets: tuple[Prefix, ...] = ()
        self.take_subnet = lambda: None
        self.ips: dict[str, int] = {}
        self._count = itertools.count()

    def set_subnets(self, subnets: tuple[Prefix, ...]) -> None:
        assert subnets == self.subnets

    def sandboxes_in(self, subnet: Prefix) -> list[str]:
        return [pod for pod, ip in self.ips.items() if ip in subnet]

    def add(self) -> None:
        free = self._free()
        if not free:
            self.take_subnet()
            free = self._free()
        self.ips[str(next(self._count))] = free[0]

    def _free(self) -> list[int]:
        used = self.ips.values()
        return [ip for s in self.subnets for ip in range(s.network + 1, s.broadcast + 1)
                if ip not in used]  # fmt: skip

    def renew(self, pods: Iterable[str]) -> None:
        pods = [*pods]
        for pod in pods:
            del self.ips[pod]
        for _ in pods:
            self.add()


def routes_of(host: Host) -> PodRoutes:
    routes = PodRoutes(host.name, POD_CIDR, LENGTH)
    for member in host.member.members():
        routes.update(member)
    return routes


class Cluster:
    """Members with subnets and pods, and the routes that each of them has."""

    def __init__(self, seed: int, home: Path) -> None:
        self.world = GossipWorld(NODES, seed=seed, on_event=self._changed)
        self.pods = [Pods() for _ in range(NODES)]
        self.subnets = [self._own(number, home) for number in range(NODES)]
        for number, host in enumerate(self.world.hosts):
            self.subnets[number].start(0.0)
            self.world.settle(host)

    def _own(self, number: int, home: Path) -> OwnSubnets:
        host, pods = self.world.hosts[number], self.pods[number]
        plan = SubnetPlan(POD_CIDR, LENGTH, number, NODES)

        def announce(subnets: tuple[Prefix, ...]) -> None:
            host.member.set_meta(NodeTags(host.ip, subnets, 1, 1).emit())

        return OwnSubnets(
            plan,
            home / str(number),
            pods,  # type: ignore[arg-type]
            pods,  # type: ignore[arg-type]
            rng=random.Random(number),
            log=logging.getLogger("test"),
            known=lambda: known_subnets(host.member.members(), host.name),
            announce=announce,
            renew_pods=pods.renew,
        )

    def _changed(self, host: Host) -> None:
        if hasattr(self, "subnets"):
            for subnet, owner in routes_of(host).lost:
                self.subnets[host.number].leave(subnet, owner, self.world.now)

    def add_pod(self, number: int) -> None:
        try:
            self.pods[number].add()
        except CniError:
            return
        self.world.settle(self.world.hosts[number])

    def delete_pod(self, number: int) -> None:
        ips = self.pods[number].ips
        if ips:
            del ips[next(iter(ips))]

    def give_back(self) -> None:
        for subnets, host in zip(self.subnets, self.world.hosts, strict=True):
            subnets.give_back(self.world.now)
            self.world.settle(host)

    def is_settled(self) -> bool:
        """Every address has one pod, and all nodes know where it is."""
        for host in self.world.hosts:
            routes = routes_of(host)
            changes = routes.take_changes()
            told = {subnet: route.node for subnet, route in changes.items() if route}
            real = {s: f"node-{n}" for n, own in enumerate(self.subnets) for s in own.current}
            if routes.problems or told != {s: n for s, n in real.items() if n != host.name}:
                return False
        return self.world.agree(MemberState.ALIVE)


SCENARIOS = st.lists(
    st.tuples(
        st.sampled_from(["cut", "heal", "add", "add", "add", "delete", "wait"]),
        st.integers(0, NODES - 1),
        st.integers(1, 9),
    ),
    max_size=25,
)


@settings(max_examples=examples(30), deadline=None)
@given(SCENARIOS, st.integers(0, 2**32 - 1))
def test_no_address_has_two_pods_after_all_partitions_heal(
    tmp_path_factory: pytest.TempPathFactory, scenario: list[tuple[str, int, int]], seed: int
) -> None:
    cluster = Cluster(seed, tmp_path_factory.getbasetemp())
    world = cluster.world
    world.until(world.agree, 60)
    for kind, node, count in scenario:
        if kind == "cut":
            world.cut(world.hosts[: count % NODES], world.hosts[count % NODES :])
        elif kind == "heal":
            world.heal()
        elif kind == "wait":
            world.run(4.0 * count)
            cluster.give_back()
        for _ in range(count):
            if kind == "add":
                cluster.add_pod(node)
            elif kind == "delete":
                cluster.delete_pod(node)
    world.heal()
    world.until(cluster.is_settled, 180)
    ips = [ip for pods in cluster.pods for ip in pods.ips.values()]
    assert len({*ips}) == len(ips)
    assert all(
        any(ip in subnet for subnet in own.current)
        for own, pods in zip(cluster.subnets, cluster.pods, strict=True)
        for ip in pods.ips.values()
    )
