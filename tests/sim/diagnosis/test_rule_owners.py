"""A rule belongs to its writer, whatever the name of its chain."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from podwire import FindingKind
from tests.sim.diagnosis.test_datapath import SETTLE_S, Fault, check
from tests.support.builders import service
from tests.support.cluster.diagnosis import set_scene, sh

if TYPE_CHECKING:
    from podwire import Cluster


def drop_in(chain: str) -> Fault:
    script = f"iptables -N {chain}; iptables -A {chain} -j DROP; "
    script += f"iptables -t filter -I FORWARD -p tcp --dport 80 -j {chain}"
    facts = ("node-1's firewall drops TCP", f"filter {chain} rule 1")
    return Fault(chain, "node-1", script, facts, is_found=True)


@pytest.mark.podwire(time="virtual", dns=False)
async def test_a_users_drop_is_found_in_chains_with_the_names_of_daemons(
    podwire_cluster: Cluster,
) -> None:
    script = "iptables -I KUBE-SERVICES -p tcp --dport 80 -j DROP"
    facts = ("node-1's firewall drops", "filter KUBE-SERVICES rule 1")
    inserted = Fault("kube-proxy-chain", "node-1", script, facts, is_found=True)
    await check(podwire_cluster, [*map(drop_in, ("KUBE-MYBLOCK", "FLANK-BLOCK")), inserted])


@pytest.mark.podwire(time="virtual", dns=False)
async def test_a_saved_and_restored_rule_keeps_its_owner(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await cluster.apply(service("empty"))
    await asyncio.sleep(SETTLE_S)
    script = "iptables-save > /tmp/rules; iptables -F; iptables-restore < /tmp/rules"
    for _ in range(2):
        path = (await cluster.trace("client", "empty:80")).path
        assert [each["rule"]["owner"] for each in path if each["dropped"]] == ["kube-proxy"]
        await sh(cluster, "node-0", script)
    assert [each.kind for each in await cluster.diagnose()] == [FindingKind.SELECTOR_MISMATCH]


@pytest.mark.podwire(time="virtual", file=Path(__file__).with_name("node-port-range.yaml"))
async def test_dropped_node_ports_follow_the_configured_range(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await sh(cluster, "node-1", "iptables -t raw -I PREROUTING -p tcp --dport 8000:32000 -j DROP")
    assert "to the node port 8080" in (await cluster.trace("node-0", "node-1:8080")).cause
    assert "to 172.17.4.202:30080" in (await cluster.trace("node-0", "node-1:30080")).cause
