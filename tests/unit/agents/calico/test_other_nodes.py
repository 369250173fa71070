"""Other nodes and their blocks: felix and confd follow each, at one cost among few and many."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
import random
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.bird.core.config import SpeakerConfig
from podwire.agents.bird.core.speaker import Speaker
from podwire.agents.calico.confd.daemon import CONFIG_DIR, ConfdConfig, run_confd
from podwire.agents.calico.felix.daemon import FelixConfig, run_felix
from podwire.agents.calico.ipam.core.model import block_key
from podwire.agents.calico.resources.kinds import key_of_resource, new_resource, to_stored
from podwire.agents.calico.resources.net import read_cidr
from podwire.emulator.base.clock import loop_clock
from podwire.emulator.host.role import RoleEnv
from podwire.emulator.net.sim.loop import SimLoop
from tests.support.networks.calico_far_pods import sets_of
from tests.support.networks.calico_memory import MemoryDatastore
from tests.support.networks.calico_policy_world import NODE, PolicyNode
from tests.support.operations import executed_lines

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path


class Cluster:
    """A datastore in memory, and daemons of kube-0 in virtual time."""

    def __init__(self, runner: asyncio.Runner, vxlan: str) -> None:
        self._runner = runner
        self.store = MemoryDatastore()
        clock = loop_clock(runner.get_loop(), 0)
        self.env = RoleEnv(clock, random.Random(1), logging.getLogger("podwire.calico"))
        self._tasks: list[asyncio.Task[None]] = []
        ipip = "Always" if vxlan == "Never" else "Never"
        self.put("IPPool", "p", {"cidr": "10.5.0.0/16", "vxlanMode": vxlan, "ipipMode": ipip})
        self.node("kube-0", NODE, "10.5.255.254")

    def start(self, daemon: Any) -> asyncio.Task[None]:
        self._tasks.append(self._runner.get_loop().create_task(daemon))
        self.settle()
        return self._tasks[-1]

    def felix(self) -> tuple[PolicyNode, asyncio.Task[None]]:
        world, config = PolicyNode(), FelixConfig("kube-0", resync_s=1e6)
        return world, self.start(run_felix(config, self.env, world.kernel, self.store))

    def settle(self) -> None:
        self._runner.run(asyncio.sleep(10))

    def put(self, kind: str, name: str, spec: dict[str, Any], **more: Any) -> str:
        resource = new_resource(kind, name, spec, **more)
        self.store.put(key := key_of_resource(resource), to_stored(resource))
        return key

    def node(self, name: str, address: str, tunnel: str, **more: Any) -> str:
        spec = {"bgp": {"ipv4Address": f"{address}/24"}}
        return self.put(
            "Node", name, spec | ({"ipv4VXLANTunnelAddr": tunnel} if tunnel else {}), **more
        )

    def block(self, number: int, node: str, borrower: str = "") -> str:
        cidr = read_cidr(f"10.5.{number // 4}.{number % 4 * 64}/26")
        value: dict[str, Any] = {"cidr": str(cidr), "affinity": f"host:{node}"}
        if borrower:
            value |= {"allocations": [None, 0], "attributes": [{"secondary": {"node": borrower}}]}
        self.store.put(block_key(cidr), value)
        return block_key(cidr)

    def add(self, numbers: range) -> None:
        for n in numbers:
            self.node(
                f"n{n}", f"172.31.{n // 200}.{n % 200 + 1}", f"10.5.{200 + n // 200}.{n % 200}"
            )
            self.block(n, f"n{n}")


@contextlib.contextmanager
def cluster(vxlan: str) -> Iterator[Cluster]:
    with asyncio.Runner(loop_factory=SimLoop) as runner:
        yield Cluster(runner, vxlan)


def programmed(world: PolicyNode) -> list[object]:
    root = world.root
    return [
        {*root.routes()},
        {(each.ip, each.mac) for each in root.neighs() if each.dev == "vxlan.calico"},
        {(each.mac, each.dst) for each in root.fdb() if each.dev == "vxlan.calico"},
        sets_of(world),
    ]


@pytest.mark.parametrize("vxlan", ["Always", "CrossSubnet", "Never"])
def test_incremental_kernel_state_matches_a_fresh_felix(vxlan: str) -> None:
    rng, names = random.Random(1), ("a", "b", "c")
    near = NODE.rpartition(".")[0]
    with cluster(vxlan) as running:
        world, _ = running.felix()
        for _ in range(8):
            for _ in range(8):
                if rng.random() < 0.5:
                    address = f"{rng.choice((near, '172.31.9'))}.{rng.randint(7, 8)}"
                    tunnel = rng.choice(("", *(f"10.5.200.{n}" for n in range(4))))
                    key = running.node(rng.choice(names), address, tunnel)
                else:
                    holders = rng.choice((*names, "kube-0")), rng.choice((*names, ""))
                    key = running.block(rng.randrange(3), *holders)
                if rng.random() < 0.5:
                    running.settle()
                if rng.random() < 0.2:
                    running.store.remove(key)
            running.settle()
            anew, task = running.felix()
            task.cancel()
            assert programmed(world) == programmed(anew)


def cost_of_a_node(running: Cluster, number: int) -> int:
    def join() -> None:
        running.add(range(number, number + 1))
        running.settle()

    return executed_lines(join)


@pytest.mark.parametrize("vxlan", ["Always", "Never"])
def test_a_node_costs_felix_the_same_among_ten_times_as_many(vxlan: str) -> None:
    def cost(nodes: int) -> int:
        with cluster(vxlan) as running:
            running.add(range(nodes))
            world, _ = running.felix()
            lines = cost_of_a_node(running, nodes)
            assert any(len(members) == nodes + 2 for members in sets_of(world).values())
            return lines

    assert cost(150) < 1.1 * cost(15)


def test_behind_reflectors_a_node_costs_confd_the_same(tmp_path: Path) -> None:
    def cost(nodes: int) -> int:
        with cluster("Never") as running:
            running.put("BGPConfiguration", "default", {"nodeToNodeMeshEnabled": False})
            running.put("BGPPeer", "rr", {"nodeSelector": "all()", "peerSelector": "has(rr)"})
            running.add(range(nodes))
            configs: list[Any] = []
            config = ConfdConfig("kube-0", tmp_path)
            running.start(run_confd(config, running.env, running.store, None, configs.append))
            lines = cost_of_a_node(running, nodes)
            for labels, sessions in (({"rr": "yes"}, 1), ({}, 0)):
                running.node("n1", "172.31.0.2", "", labels=labels)
                running.settle()
                assert len(configs[-1].bgp) == sessions
            return lines

    assert cost(150) < 1.1 * cost(15)


def test_in_a_full_mesh_a_node_costs_confd_and_bird_the_same(tmp_path: Path) -> None:
    def cost(nodes: int) -> int:
        with cluster("Never") as running:
            running.add(range(nodes))
            speaker = Speaker(SpeakerConfig(1), random.Random(1), now=0)
            config = ConfdConfig("kube-0", tmp_path)
            configure = functools.partial(speaker.configure, now=0)
            running.start(run_confd(config, running.env, running.store, None, configure))
            lines = cost_of_a_node(running, nodes)
            written = (tmp_path / CONFIG_DIR / "bird.cfg").read_text()
            assert len(speaker.peers) == written.count("protocol bgp") == nodes + 1
            return lines

    assert cost(150) < 1.1 * cost(15)


def test_incremental_bird_configuration_matches_a_fresh_confd(tmp_path: Path) -> None:
    rng = random.Random(1)

    def confd(folder: str) -> tuple[list[Any], asyncio.Task[None]]:
        configs: list[Any] = []
        config = ConfdConfig("kube-0", tmp_path / folder)
        task = running.start(run_confd(config, running.env, running.store, None, configs.append))
        return configs, task

    def files(folder: str) -> dict[str, str]:
        return {file.name: file.read_text() for file in (tmp_path / folder / CONFIG_DIR).iterdir()}

    with cluster("Never") as running:
        running.put("BGPPeer", "rr", {"peerSelector": "has(rr)"})
        configs, _ = confd("old")
        for _ in range(30):
            for _ in range(3):
                # Sometimes two have one address.
                bgp: dict[str, Any] = {"ipv4Address": f"172.31.0.{rng.randint(1, 12)}/24"}
                bgp |= rng.choice(({}, {}, {"asNumber": 7}, {"routeReflectorClusterID": "1.1.1.1"}))
                labels = {"rr": "yes"} if rng.random() < 0.05 else {}
                key = running.put("Node", rng.choice("abcde"), {"bgp": bgp}, labels=labels)
                if rng.random() < 0.5:
                    running.settle()
                if rng.random() < 0.3:
                    running.store.remove(key)
            running.settle()
            anew, task = confd("new")
            task.cancel()
            assert configs[-1] == anew[-1]
            assert files("old") == files("new")
