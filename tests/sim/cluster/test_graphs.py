"""Clusters on a graph: packets follow it, and a missing link is no fault."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

from podwire import Cluster, UsageError
from podwire.map.core.scene import draw
from podwire.map.core.snapshot import Snapshot, View
from tests.support.builders import service
from tests.support.cluster.diagnosis import evidence_of, set_scene

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.map.core.element import Element

pytestmark = pytest.mark.podwire(time="virtual", seed=1)

# The two pods of ``set_scene`` are at the ends.
LINE = {"text": "nodes 3\nlink 0 2\nlink 2 1"}


async def status_faults(cluster: Cluster) -> list[str]:
    async with cluster._machines.connect("node-0") as node:
        down = [each["peer"] for each in await node.sessions() if not each["up"]]
        return [*(await node.status())["faults"], *down]


def drawn_links(scene: Element) -> dict[str, str]:
    elements = (each.attributes for each in scene.children[-1].children)
    return {each["data-key"]: each["aria-label"] for each in elements if "edge" in each["class"]}


@pytest.mark.parametrize("network", ["flannel", "calico"])
async def test_without_relays_only_trace_blames_a_missing_link(network: str) -> None:
    clock = asyncio.get_running_loop().time
    started_at = clock()
    async with Cluster(network=network, topology=LINE, dns=False, time="virtual") as cluster:
        assert clock() - started_at < 2, "the start has waited for an impossible session"
        await set_scene(cluster, is_routable=False)
        async with cluster.impair("node-0", delay="1ms"):
            pass  # healing the fault must not add the link
        cause = (await cluster.trace("client", "w1:80")).cause
        assert f"node-1, and {network} does not relay packets" in cause
        assert await status_faults(cluster) == []
        findings = await cluster.diagnose(notes=True)
        assert {(each.kind, each.is_note) for each in findings} == {("no-link", True)}


@pytest.mark.parametrize("network", ["gossip", "weave"])
async def test_with_relays_only_a_cut_of_a_link_is_a_fault(network: str) -> None:
    async with Cluster(network=network, topology=LINE, dns=False, time="virtual") as cluster:
        await set_scene(cluster)
        assert await status_faults(cluster) == []
        await cluster.apply(service("web", type="NodePort"))
        await cluster.wait("service/web", "served")
        assert await cluster.diagnose(notes=True) == []
        with pytest.raises(UsageError, match=r"no link .*neighbors of node-0: node-2"):
            async with cluster.cut("node-0", "node-1"):
                pass

        async with cluster.cut("node-1", "node-2"):
            assert drawn_links(draw(Snapshot(await evidence_of(cluster)), View())) == {
                "link/node-0/node-2": "The link between node-0 and node-2",
                "link/node-1/node-2": "The link between node-1 and node-2 is cut",
            }
            await asyncio.sleep(70)  # until both networks have withdrawn their routes
            assert "is cut" in (await cluster.trace("client", "w1:80")).cause
            assert [each.kind for each in await cluster.diagnose()] == ["link-cut"]


async def test_a_route_that_ignores_the_graph_is_the_cause() -> None:
    async with Cluster(network="gossip", topology=LINE, dns=False, time="virtual") as cluster:
        await set_scene(cluster)
        pod_ip = (await cluster.get("pod/w1"))["status"]["podIP"]
        node_ip = (await cluster.get("pod/w1"))["status"]["hostIP"]
        await cluster.exec(
            "node-0", *f"ip route add {pod_ip} via {node_ip} dev tunl0 onlink".split()
        )
        cause = (await cluster.trace("client", "w1:80")).cause
        assert "needs a missing link (the topology has no link from node-0 to node-1)" in cause


async def test_a_file_names_the_nodes_and_a_removed_one_returns(tmp_path: Path) -> None:
    path = tmp_path / "lab.txt"
    path.write_text("nodes 3\nname 0 a\nname 1 b\nname 2 c\nlink a b\nlink b c latency=30ms")
    options = {"topology": {"latency": "5ms"}, "topology_file": path}
    async with Cluster(**options, dns=False, time="virtual") as cluster:
        assert cluster.nodes == ("a", "b", "c")
        with pytest.raises(UsageError, match="the topology has no node 'node-3'"):
            await cluster.add_node()
        await cluster.remove_node("c")
        await cluster.add_node()
        assert "time=70." in (await cluster.exec("c", "ping", "-c2", "b")).stdout
        assert "100% packet loss" in (await cluster.exec("c", "ping", "-c1", "-W1", "a")).stdout
        assert [each.name for each in (await cluster.topology()).neighbors("b")] == ["a", "c"]


COSTLY = {"text": "nodes 3\nimpair 0 1 cost=5"}
CHEAPEST = """\
from podwire.networks import RoutingProtocol

class Cheapest(RoutingProtocol):
    def start(self):
        relay = min(self.neighbors, key=self.link_cost)
        self.set_routes({n: relay if self.link_cost(n) == 5 else n for n in self.neighbors})
"""


@pytest.mark.filterwarnings("error")
async def test_a_protocol_reads_the_costs_of_its_links(tmp_path: Path) -> None:
    (path := tmp_path / "cheapest.py").write_text(CHEAPEST)
    async with Cluster(network=str(path), topology=COSTLY, dns=False, time="virtual") as cluster:
        route = await cluster.exec("node-1", "ip", "route", "get", "10.244.0.9")
        assert ".203 dev" in route.stdout


async def test_a_network_that_ignores_costs_draws_a_warning(tmp_path: Path) -> None:
    (path := tmp_path / "hops.py").write_text(CHEAPEST.replace("self.link_cost", "len"))
    for network in ("flannel", "calico", "gossip", "weave", str(path)):
        with pytest.warns(RuntimeWarning, match="ignores the costs of links"):
            Cluster(network=network, topology=COSTLY, time="virtual")
