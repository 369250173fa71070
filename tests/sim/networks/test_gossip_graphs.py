"""Pods reach each other over several gossip relays, with real packets in virtual time."""

from __future__ import annotations

import asyncio
import random
from typing import Any

import pytest

import podwire
from tests.generated.routing import mutants
from tests.generated.routing.changes import Case, Change, Flow, Kind, Step
from tests.generated.routing.families import cuts_of
from tests.generated.routing.graph import FULL_SIZE, both_ways
from tests.generated.routing.pods.echoes import create_pod
from tests.generated.routing.pods.runner import run_case_with_pods
from tests.generated.routing.report import describe

pytestmark = pytest.mark.slow


def shape(family: str, nodes: int) -> Change:
    """Return the cuts that leave a graph of a family, with its nodes in order."""
    return Change(Kind.CUT, links=cuts_of(family, list(range(nodes)), random.Random(0)))


def assert_passes(nodes: int, flows: list[Flow], *changes: Change, **cluster: Any) -> None:
    steps = (Step(flows=tuple(flows)), *(Step((change,)) for change in changes))
    result = run_case_with_pods(Case(1, nodes, steps), **cluster)
    assert not result.failures, describe(result)
    assert result.counts["packets between pods"]


def test_a_line_delivers_over_three_relays_and_shortens_its_paths_as_a_ring() -> None:
    flows = [Flow(0, 4), Flow(3, 0), Flow(1, 4, is_echoed=False)]
    assert_passes(5, flows, shape("line", 5), Change(Kind.HEAL, links=both_ways([(0, 4)])))


def test_a_ring_survives_the_death_and_the_return_of_a_relay() -> None:
    changes = Change(Kind.DEATH, (1,)), Change(Kind.RESTART, (1,)), Change(Kind.RESTART, (0,))
    assert_passes(5, [Flow(0, 2), Flow(1, 3)], shape("ring", 5), *changes)


def test_both_address_families_cross_two_sites() -> None:
    assert_passes(6, [Flow(1, 4), Flow(3, 2)], shape("two-sites", 6), ip_family="dual")


def test_a_line_through_racks_delivers() -> None:
    assert_passes(4, [Flow(0, 3), Flow(2, 0)], shape("line", 4), racks=3)


def test_a_lossy_link_is_avoided() -> None:
    assert_passes(3, [Flow(0, 1)], Change(Kind.LOSS, links=both_ways([(0, 1)]), value=0.3))


def test_a_link_that_drops_only_the_tunnel_is_avoided() -> None:
    assert_passes(3, [Flow(0, 1)], Change(Kind.DROP_TUNNEL, links=((0, 1),)))


@pytest.mark.thorough("3")
@pytest.mark.parametrize("relay", [1, 3])
def test_a_relay_that_does_not_forward_is_avoided(relay: int) -> None:
    assert_passes(4, [Flow(0, 2)], shape("ring", 4), Change(Kind.STOP_FORWARDING, (relay,)))


def test_node_addresses_follow_the_detours_unless_that_is_disabled() -> None:
    steps = (Step(flows=(Flow(0, 2),)), Step((shape("line", 3),)))
    case = Case(1, 3, steps, routes_node_addresses=True)
    result = run_case_with_pods(case, ip_family="dual")
    assert not result.failures, describe(result)
    disabled = {"network": {"type": "gossip", "rerouteNodeTraffic": False}}
    assert run_case_with_pods(case, file=disabled).criteria == {"lost-packet"}


def test_an_mtu_black_hole_is_avoided(monkeypatch: pytest.MonkeyPatch) -> None:
    black_hole = Change(Kind.MTU, links=((0, 1),), value=FULL_SIZE - 1)
    case = Case(1, 3, (Step(flows=(Flow(0, 1, is_full_size=True),)), Step((black_hole,))))
    result = run_case_with_pods(case)
    assert not result.failures, describe(result)
    mutants.ignore_black_holes(monkeypatch)
    assert run_case_with_pods(case).criteria == {"black-hole"}


def test_a_connection_to_a_service_survives_a_change_to_three_relays() -> None:
    payload = random.Random(0).randbytes(100_000)

    async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while data := await reader.read(65536):
            writer.write(data)
        writer.close()

    async def assert_echoes(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(payload)
        async with asyncio.timeout(10):
            assert await reader.readexactly(len(payload)) == payload

    async def main() -> None:
        async with (
            podwire.Cluster(nodes=5, network="gossip", dns=False, time="virtual") as cluster,
            cluster.serve(echo, name="echo", port=7, node="node-4"),
        ):
            await create_pod(cluster, "client", 0)
            client = cluster.network("client")
            address = (await cluster.get("service/echo"))["spec"]["clusterIP"]
            established = await client.open_connection(address, 7)
            await assert_echoes(*established)
            # The grace period of the cluster's start.
            await asyncio.sleep(5)
            async with (
                cluster.cut("node-0", "node-2,node-3,node-4"),
                cluster.cut("node-1", "node-3,node-4"),
                cluster.cut("node-2", "node-4"),
            ):
                await assert_echoes(*established)
                new = await client.open_connection(address, 7)
                await assert_echoes(*new)
            for _, writer in (established, new):
                writer.close()

    podwire.run(main, time="virtual", seed=1)
