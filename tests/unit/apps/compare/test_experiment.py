"""The measurements on a topology, with a cluster whose behavior is known exactly."""

from __future__ import annotations

import asyncio
import contextlib
import math
import random
from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from podwire.apps.compare.cluster import Pod
from podwire.apps.compare.counters import Traffic
from podwire.apps.compare.topology.core.results import Condition
from podwire.apps.compare.topology.experiment import Experiment
from podwire.apps.compare.topology.schedule import read_schedule
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.net.graphs.graph import Graph, full_mesh
from podwire.emulator.net.sim.world import World, simulate

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable

    # Takes the two nodes in order, and the seconds since the cut, which are negative before it.
    Delivers = Callable[[str, float], bool]

CONDITION = Condition("mesh", 6, 0, 0.0, "virtual time", 20.0, 6.0, "scripted")
MESH = Graph(6, frozenset(full_mesh(range(6))), names=(*"abcdef",))


class Scripted:
    """Each node sends 100 B/s.  Only node a has a detour, to b through c."""

    nodes = "abcdef"

    max_echoes_per_s = math.inf
    base_latency_s = 0.0

    def __init__(self, delivers: Delivers, round_trip_s: float) -> None:
        self._delivers, self._round_trip_s = delivers, round_trip_s
        self._cut_at = math.inf
        self._echo_octets = 0
        self.now = asyncio.get_running_loop().time

    async def current(self, pod: Pod) -> Pod:
        return pod

    @contextlib.asynccontextmanager
    async def schedule(self, text: str, *, may_miss: bool) -> AsyncIterator[None]:
        self._cut_at = self.now()
        yield

    async def add_pod(self, node: str) -> Pod:
        return Pod(node, node)

    async def inject(self, faults: object) -> None:
        self._cut_at = self.now()

    async def echo(self, source: Pod, ip: str, timeout_s: float) -> float | None:
        self._echo_octets += 84
        since = self.now() - self._cut_at
        round_trip_s = self._round_trip_s if since >= 0 else 0
        # Capitals stand for the pings of only the first node.
        names = "".join(sorted(source.node + ip)), (source.node + ip).upper()
        times = {since, since + round_trip_s}
        is_delivered = all(self._delivers(name, at) for name in names for at in times)
        await asyncio.sleep(round_trip_s if is_delivered else timeout_s)
        return round_trip_s if is_delivered else None

    async def ping(self, source: Pod, ip: str, timeout_s: float) -> bool:
        return await self.echo(source, ip, timeout_s) is not None

    async def addresses(self, node: str) -> list[str]:
        return [f"address of {node}"]

    async def gateway(self, node: str, ip: str) -> str:
        return "address of c" if node + ip == "ab" else f"address of {ip}"

    async def traffic(self, nodes: object) -> dict[str, Traffic]:
        sent = Traffic(round(100 * self.now()) + self._echo_octets, 0)
        return {**dict.fromkeys(self.nodes, sent), "etcd": Traffic(round(1e6 * self.now()), 0)}


def outages(**spans: tuple[float, float]) -> Delivers:
    return lambda pair, since: pair not in spans or not spans[pair][0] <= since < spans[pair][1]


def measure(
    delivers: Delivers, graph: Graph = MESH, faults: str = "", **changes: float
) -> dict[str, float]:
    async def run(world: World) -> dict[str, float]:
        condition = CONDITION._replace(**changes)
        cluster = Scripted(delivers, condition.latency_ms / 500)
        schedule = read_schedule(faults, condition.duration_s) if faults else None
        experiment = Experiment(cluster, graph, condition, schedule, world.rng("test"))
        await experiment.prepare()
        return await experiment.measure(lambda _: None)

    return simulate(run)


def test_a_healthy_network() -> None:
    values = measure(lambda *_: True)
    assert (values["delivered_percent"], values["recovery_s"]) == (100, 0)
    assert values["stretch"] == pytest.approx(31 / 30)
    assert values["control_bytes_per_s"] == pytest.approx(100, abs=0.5)


def test_lost_echoes_have_no_round_trip() -> None:
    values = measure(outages(ab=(0, math.inf)), latency_ms=30)
    assert (values["round_trip_ms"], values["latency_stretch"]) == pytest.approx((60, 1))


def test_the_stretch_follows_the_costs() -> None:
    # a's detour is the cheapest path, and b's direct route costs five times as much.
    values = measure(outages(), replace(MESH, costs={(0, 1): 10}))
    assert values["stretch"] == pytest.approx(34 / 30)


def test_the_slowest_pair_determines_the_recovery() -> None:
    values = measure(lambda pair, since: not 0 <= since < (7 if pair == "ef" else 3))
    assert 7 <= values["recovery_s"] <= 7.2
    assert values["delivered_percent"] == 100


def test_a_pair_that_fails_during_the_recovery_delays_it() -> None:
    assert measure(outages(ab=(0, 3), cd=(2, 9)))["recovery_s"] == 9


@pytest.mark.parametrize("end_s", [2.0, 2.8])
@pytest.mark.parametrize("latency_ms", [0, 300])
def test_a_recovery_shortly_before_the_limit_counts(end_s: float, latency_ms: float) -> None:
    graph = Graph(6, frozenset({(0, 2)}))
    values = measure(outages(ac=(0, end_s)), graph, settle_s=3, latency_ms=latency_ms)
    assert values["recovery_s"] == end_s


def test_a_short_outage_that_follows_a_repair_is_noticed() -> None:
    assert measure(outages(ab=(0, 3), cd=(3, 3.4)))["recovery_s"] == 3.4


@pytest.mark.parametrize("latency_ms", [0, 300, 2000])
def test_latency_is_not_part_of_the_recovery(latency_ms: float) -> None:
    assert measure(outages(ab=(0, 1.4)), latency_ms=latency_ms)["recovery_s"] == 1.4


@pytest.mark.parametrize("flow", ["AC", "CA"])
def test_the_pings_of_both_ends_must_be_delivered(flow: str) -> None:
    assert measure(outages(**{flow: (0, 4)}))["recovery_s"] == 4
    values = measure(outages(**{flow: (0, math.inf)}))
    assert values["recovery_s"] == math.inf
    assert values["delivered_percent"] == pytest.approx(100 * 29 / 30)


@pytest.mark.parametrize(
    ("faults", "spans", "recovery_s"),
    [
        ("{at: 1s, cut: [c, d]}", {"cd": (1, 3)}, 2),
        ("{at: 1s, cut: [c, d]}", {"cd": (1, 7)}, math.inf),
        # Only the repair of the link ends the outage.
        ("{at: 1s, for: 3s, cut: [c, d]}", {"cd": (1, 4)}, 3),
        ("{at: 1s, for: 3s, cut: [c, d]}", {"cd": (1, 1.4), "ef": (4, 5)}, 1),
    ],
)
def test_a_schedule_has_the_longest_recovery_of_its_changes(
    faults: str, spans: dict[str, tuple[float, float]], recovery_s: float
) -> None:
    values = measure(outages(**spans), faults=faults)
    assert values["recovery_s"] == recovery_s
    lost_s = sum(min(end, 6) - start for start, end in spans.values())
    assert values["delivered_percent"] == pytest.approx(100 - 100 * lost_s / (15 * 6), abs=0.5)


def test_an_echo_that_a_fault_hits_in_flight_is_no_earlier_outage() -> None:
    values = measure(outages(cd=(3, 4)), faults="{at: 3s, cut: [c, d]}", latency_ms=400)
    assert values["recovery_s"] == 1


def test_a_stopped_node_is_not_expected_to_deliver() -> None:
    spans = {f"{node}f": (1, 3) for node in "abcde"}
    values = measure(outages(**spans), faults="{at: 1s, for: 2s, poweroff: f}")
    assert (values["delivered_percent"], values["recovery_s"]) == (100, 0)


def test_routes_that_packets_contradict_give_no_stretch() -> None:
    assert "stretch" not in measure(outages(), Graph(6, MESH.links - {(4, 5)}))


def test_a_pair_that_never_delivers() -> None:
    values = measure(lambda pair, since: since < 0 or pair != "ab")
    assert values["recovery_s"] == math.inf
    assert values["delivered_percent"] == pytest.approx(100 * 14 / 15)
    assert values["stretch"] == 1


def test_without_any_delivery_there_is_no_stretch() -> None:
    values = measure(lambda _, since: since < 0)
    assert values["delivered_percent"] == 0
    assert "stretch" not in values


def test_disconnected_pairs_do_not_count() -> None:
    graph = Graph(6, frozenset(link for link in MESH.links if 5 not in link))
    values = measure(lambda pair, since: since < 0 or "f" not in pair, graph)
    assert (values["delivered_percent"], values["recovery_s"]) == (100, 0)


def test_with_loss_each_pair_must_deliver_once() -> None:
    rng = random.Random(1)
    values = measure(
        lambda pair, since: since < 0 or pair.isupper() or rng.random() < 0.5, loss_percent=30
    )
    assert 0 < values["recovery_s"] < 4
    assert values["delivered_percent"] == pytest.approx(50, abs=10)


def test_a_failure_before_the_cut_is_an_error_only_if_no_pair_delivers() -> None:
    assert measure(lambda pair, _: pair != "ab")["recovery_s"] == math.inf
    with pytest.raises(PodwireError, match="no two pods reached each other"):
        measure(lambda *_: False)
