"""Address allocation over the mesh in virtual time: a partitioned cluster works, and heals."""

from __future__ import annotations

import random

import pytest

from podwire.agents.weave.core.ipam.allocator import CHANNEL, RETRY_S, Allocator
from podwire.agents.weave.core.ipam.messages import NodeId
from podwire.emulator.net.addr import Prefix, format_ip
from tests.support.effort import examples
from tests.support.networks.weave_peers import Machine, MeshWorld

# Each one takes about a second.
SEEDS = range(examples(8))
POOL = Prefix.parse("10.32.0.0/24")


class Cluster:
    """Nodes that share one small range, so that they often need addresses of each other."""

    def __init__(self, count: int, seed: int) -> None:
        self.world = MeshWorld(count, seed=seed)
        self.rng = random.Random(seed)
        self.allocators: dict[Machine, Allocator] = {}
        self.pods = 0
        for machine in self.world.machines:
            own = machine.mesh.topology.own
            allocator = Allocator(
                NodeId(own.name, own.uid),
                own.nickname,
                POOL,
                quorum=count // 2 + 1,
                rng=self.rng,
                wall_time=lambda: self.world.now,
                save=lambda text: None,
            )
            allocator.connect(machine.mesh.add_channel(CHANNEL, allocator))
            self.allocators[machine] = allocator
            self.world.join(machine, *self.world.machines)

    def live(self, seconds: float) -> None:
        """Let pods come and go."""
        until = self.world.now + seconds
        while self.world.now < until:
            machine = self.rng.choice(self.world.machines)
            allocator = self.allocators[machine]
            machine.mesh.now = self.world.now
            if allocator.owned and self.rng.random() < 0.3:
                allocator.delete(self.rng.choice([*allocator.owned]))
            else:
                self.pods += 1
                allocator.allocate(f"pod-{self.pods}", POOL, lambda error: None)
            self.world.settle(machine)
            self.world.run(self.rng.random())
            self.check()

    def retry(self) -> None:
        """What each node does every five seconds."""
        for machine, allocator in self.allocators.items():
            machine.mesh.now = self.world.now
            allocator.retry()
            self.world.settle(machine)
        self.world.run(RETRY_S)

    def check(self) -> None:
        """No two pods have the same address."""
        found: set[int] = set()
        for allocator in self.allocators.values():
            for addresses in allocator.owned.values():
                for ip, _ in addresses:
                    assert ip not in found, f"{format_ip(ip)} is given twice"
                    found.add(ip)

    def count(self, machine: Machine) -> int:
        return len(self.allocators[machine].owned)


@pytest.mark.parametrize("seed", SEEDS)
def test_both_halves_of_a_partitioned_cluster_keep_working_and_heal(seed: int) -> None:
    cluster = Cluster(5, seed)
    world = cluster.world
    world.until(world.is_complete)
    cluster.live(10)
    halves = world.machines[:2], world.machines[2:]
    world.cut(*halves)
    before = [sum(map(cluster.count, half)) for half in halves]
    # At first the connections still exist; later each half is a separate mesh.
    cluster.live(90)
    after = [sum(map(cluster.count, half)) for half in halves]
    assert all(now > then for now, then in zip(after, before, strict=True))
    assert not world.is_complete()
    world.heal()
    world.until(world.is_complete, within_s=400)
    for _ in range(8):
        cluster.retry()
        cluster.check()
    # The gossip every 30 s has spread the free counts to all peers.
    world.run(60)
    rings = [allocator.ring.entries for allocator in cluster.allocators.values()]
    assert rings == rings[:1] * 5
