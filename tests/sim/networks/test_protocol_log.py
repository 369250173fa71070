"""What nodes print about their routing protocol, over minutes of virtual time."""

from __future__ import annotations

import asyncio
import dataclasses
import logging

import pytest

import podwire
from podwire.agents.node.daemon import Node
from tests.support.cluster.diagnosis import sh
from tests.support.paths import ROOT


class Screens(logging.Handler):
    """Collects the lines of all nodes as "node-0.protocol: text"."""

    def __init__(self):
        super().__init__()
        self.lines = []

    def emit(self, record):
        self.lines.append(f"{record.name.removeprefix('screens.')}: {record.getMessage()}")

    def having(self, text):
        return sorted(line for line in self.lines if text in line)


@pytest.fixture
def screens(monkeypatch):
    """Let the nodes of virtual time print like those of ``podwire node --show probes``."""
    screens, log, create = Screens(), logging.getLogger("screens"), Node.__init__
    log.setLevel(logging.INFO)

    def create_in_terminal(node, config, env, platform):
        config = dataclasses.replace(config, shows=frozenset({"protocol", "probes"}))
        create(node, config, dataclasses.replace(env, log=log.getChild(config.name)), platform)

    monkeypatch.setattr(log, "handlers", [screens])
    monkeypatch.setattr(Node, "__init__", create_in_terminal)
    return screens


def run(scenario, **options):
    async def main():
        async with podwire.Cluster(time="virtual", **options) as cluster:
            await asyncio.sleep(10)
            await scenario(cluster)

    podwire.run(main, time="virtual", seed=0)


@pytest.mark.parametrize(
    ("network", "unit", "event", "probe"),
    [
        ("calico", "bird", "sends OPEN to node-1: AS 64512", "KEEPALIVE"),
        ("gossip", "gossip", "advertises 10.244.0.0/24", "ping"),
        ("weave", "weave", "owns the addresses 10.", "heartbeat"),
    ],
)
def test_an_idle_node_prints_only_probes_also_after_a_restart(screens, network, unit, event, probe):
    async def scenario(cluster):
        assert screens.having(f"node-0.protocol: {event}")
        await sh(cluster, "node-0", f"systemctl restart {unit}")
        await asyncio.sleep(30)
        screens.lines.clear()
        await asyncio.sleep(100)
        assert screens.having(f"node-0.probe: sends {probe} to node-1")
        assert screens.having(f"node-0.probe: receives {probe} from node-1")
        assert not screens.having(".protocol:")

    run(scenario, network=network, nodes=2)


@pytest.mark.parametrize("network", ["gossip", "weave"])
def test_each_relay_of_a_chain_names_its_pairs_and_is_then_quiet(screens, network):
    def relayed():
        begun = screens.having(": relays")
        for line in screens.having("no longer relays"):
            begun.remove(line.replace("no longer ", ""))
        return begun

    async def scenario(cluster):
        await sh(cluster, "node-1", f"systemctl restart {network}")
        await asyncio.sleep(10)
        async with cluster.cut("node-0", "node-2,node-3"), cluster.cut("node-1", "node-3"):
            await asyncio.sleep(70)
            assert relayed() == [
                "node-1.protocol: relays packets between node-0 and node-2",
                "node-1.protocol: relays packets between node-0 and node-3",
                "node-2.protocol: relays packets between node-0 and node-3",
                "node-2.protocol: relays packets between node-1 and node-3",
            ]
            settled = screens.having(".protocol:")
            await asyncio.sleep(40)
            assert screens.having(".protocol:") == settled
        ended = "node-1.protocol: no longer relays packets between node-0 and node-2"
        await cluster.until(lambda: screens.having(ended), timeout=600)

    run(scenario, network=network, nodes=4)


def test_a_suspicion_follows_an_indirect_probe_and_is_refuted(screens):
    async def scenario(cluster):
        async with cluster.hang("node-2"):
            suspected = "node-0: member suspect: node-2"
            await cluster.until(lambda: screens.having(suspected), timeout=600)
        assert screens.having("protocol: got no ack from node-2 in time")
        assert screens.having("protocol: pings node-2 for node-")
        assert not screens.having("refutes")
        refuted = "node-0.protocol: learns that node-2 refutes the suspicion"
        await cluster.until(lambda: screens.having(refuted), timeout=600)

    run(scenario, network="gossip", nodes=3)


def test_calico_prints_both_ip_versions(screens):
    async def scenario(cluster):
        claims = screens.having("node-0.protocol: has claimed the block")
        block, block6 = (line.split()[-1] for line in claims)
        received = "node-1.protocol: receives UPDATE from node-0"
        assert screens.having(f"{received}: announces {block}")
        assert screens.having(f"{received} over IPv6: announces {block6}")

    run(scenario, network="calico", nodes=2, ip_family="dual")


def test_a_protocol_from_a_file_prints_its_changed_messages(screens):
    async def scenario(cluster):
        vector = '{"node-0": 0, "node-1": 1}'
        assert len(screens.having(f"node-0.protocol: sends vector to node-1: {vector}")) == 1
        assert screens.having(f"node-1.protocol: receives vector from node-0: {vector}")
        assert screens.having("node-0.probe: sends vector to node-1")

    run(scenario, network=ROOT / "examples/routing/distance_vector.py", nodes=2, dns=False)
