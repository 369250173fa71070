"""``podwire compare`` on real nodes, with protocols whose results can be calculated."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

import pytest

from podwire.apps.compare.topology.core.results import Condition
from podwire.apps.compare.topology.runs import Job, run
from podwire.apps.compare.topology.schedule import read_schedule
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.net.graphs.file_format import parse_topology

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.apps.compare.topology.core.results import Result

pytestmark = pytest.mark.slow

# A node avoids a link between 1.05 s and 1.15 s after it has failed.  In a triangle, both
# neighbors of a dead node then send its packets to each other.
TRIANGLE = """\
from podwire.networks import RoutingProtocol

class Triangle(RoutingProtocol):
    def start(self):
        self.timers, self.hops = {}, {}
        self.every(0.1, lambda: self.broadcast("hello"))

    def receive(self, neighbor, kind, body):
        (third,) = set(self.neighbors) - {neighbor}
        if neighbor in self.timers:
            self.timers[neighbor].cancel()
        self.timers[neighbor] = self.after(1.15, lambda: self.use(neighbor, third))
        self.use(neighbor, neighbor)

    def use(self, node, hop):
        self.hops[node] = hop
        self.set_routes(self.hops)
"""
# Kernel routes only, without the hook ``detours``; VIA has the next hops that are not direct.
STATIC = """\
import asyncio
from podwire.networks import Network, NodeNetwork, Prefix, Route, bridged_pods, parse_ip

SUBNETS = [Prefix.parse(f"10.244.{number}.0/24") for number in range(4)]

class Static(Network):
    name = "static"

    def node(self, machine):
        return Node(machine)

class Node(NodeNetwork):
    daemons = ("static",)

    def __init__(self, machine):
        self.machine, self.number = machine, int(machine.config.name[-1])
        root, subnet = machine.config.root, SUBNETS[self.number]
        self.plugin = bridged_pods(machine.kernel, root, subnet, name="s", rng=machine.env.rng)

    async def run(self, daemon_env):
        for other in {0, 1, 2, 3} - {self.number}:
            hop = self.machine.config.nodes[VIA.get((self.number, other), other)]
            route = Route(SUBNETS[other], dev=self.machine.nic, gateway=parse_ip(hop.ip))
            self.machine.kernel.root.route_replace(route)
        daemon_env("static").ready()
        await asyncio.Event().wait()
"""


@pytest.fixture(autouse=True)
def no_warm_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("podwire.apps.compare.topology.experiment.WARM_UP_S", 0.0)


def measure(folder: Path, source: str, nodes: int, faults: str, duration_s: float) -> Result:
    (file := folder / "mine.py").write_text(source)
    schedule, graph = read_schedule(faults, duration_s), parse_topology(f"nodes {nodes}", "test")
    condition = Condition("mesh", nodes, 0, 0.0, "virtual time", 1.0, duration_s, str(file))
    return run(Job(condition, 1, graph, schedule), lambda _: None)


def test_a_failed_link_costs_the_protocols_timeout(tmp_path: Path) -> None:
    result = measure(tmp_path, TRIANGLE, 3, "{at: 0.4s, cut: [node-0, node-1]}", 2)
    assert result.values["recovery_s"] == pytest.approx(1.125, abs=0.08)
    assert result.values["delivered_percent"] == pytest.approx(100 - 100 * 1.1 / 6, abs=2)
    assert result.values["stretch"] == 1
    assert result.values["control_packets_per_s"] == pytest.approx(20, abs=1.5)
    assert result.timeline == ((0, 100, 0), (0.4, 66.7, 0), (1.6, 100, 0))


def test_a_loop_towards_a_dead_node_lasts_until_it_restarts(tmp_path: Path) -> None:
    result = measure(tmp_path, TRIANGLE, 3, "{at: 0s, for: 1.6s, poweroff: node-2}", 3)
    assert result.timeline[:2] == ((0, 100, 0), (1.2, 100, 33.3))
    assert result.timeline[-1][1:] == (100, 0)
    assert 0 < result.values["recovery_s"] < 1.4


def test_kube_proxy_drops_asymmetric_paths_and_routes_give_the_stretch(tmp_path: Path) -> None:
    via = {(0, 2): 1, (2, 0): 3, (1, 3): 2, (3, 1): 2}
    values = measure(tmp_path, f"{STATIC}\nVIA = {via}", 4, "[]", 1).values
    assert values["delivered_percent"] == pytest.approx(100 * 5 / 6)
    assert values["recovery_s"] == math.inf
    assert values["stretch"] == pytest.approx(6 / 5)


def test_a_protocol_file_starts_on_the_graph_without_a_schedule(tmp_path: Path) -> None:
    # Only after a start on a full mesh would it know a detour between the ends of the line.
    source = TRIANGLE.replace("set(self.neighbors) - {neighbor}", "['node-1']")
    (file := tmp_path / "mine.py").write_text(source)
    condition = Condition("line", 3, 0, 0.0, "virtual time", 2.0, 1.0, str(file))
    job = Job(condition, 1, parse_topology("nodes 3\ncut 0 2", "test"))
    values = run(job, lambda _: None).values
    assert values["delivered_percent"] == pytest.approx(100 * 2 / 3)
    assert values["control_packets_per_s"] == pytest.approx(10 * 4 / 3, abs=1)


def test_the_first_convergence_includes_the_wait_for_ready_nodes(tmp_path: Path) -> None:
    (file := tmp_path / "mine.py").write_text(
        TRIANGLE.replace("every(0.1,", "after(1.5,").replace("1.15", "99")
    )
    condition = Condition("mesh", 3, 0, 0.0, "virtual time", 1.0, 0.2, str(file))
    values = run(Job(condition, 1, parse_topology("nodes 3", "test")), lambda _: None).values
    assert 1.5 <= values["recovery_s"] <= 1.8


@pytest.mark.expected_traceback("KeyError")
def test_an_exception_ends_the_run_with_its_line(tmp_path: Path) -> None:
    source = TRIANGLE.replace("self.use(neighbor, third)", "{}['node-9']")
    with pytest.raises(PodwireError, match=r"mine\.py:12: KeyError: 'node-9'"):
        measure(tmp_path, source, 3, "{cut: node-0}", 3600)
