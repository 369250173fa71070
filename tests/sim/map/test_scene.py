"""The picture shows what distinguishes each pod network."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING
from xml.etree import ElementTree as ET

import pytest

from podwire.map.core.scene import draw
from podwire.map.core.scene.markup import markup
from podwire.map.core.snapshot import LAYERS, Snapshot, View
from tests.support.cluster.diagnosis import evidence_of, sh

if TYPE_CHECKING:
    from podwire import Cluster


async def until_shown(cluster: Cluster, *labels: str) -> None:
    missing = set(labels)
    for _ in range(30):
        scene = draw(Snapshot(await evidence_of(cluster)), View(layers=frozenset(LAYERS)))
        missing = set(labels) - {each.text for each in ET.fromstring(markup(scene)).iter("text")}
        if not missing:
            break
        await asyncio.sleep(5)
    assert missing == set()


@pytest.mark.podwire(nodes=2, time="virtual")
async def test_leases_and_vxlan(podwire_cluster: Cluster) -> None:
    labels = ("VXLAN tunnel · flannel.1 · UDP 8472", "bridge cni0", "2 subnet leases in etcd")
    await until_shown(podwire_cluster, *labels)
    await sh(podwire_cluster, "node-0", "iptables -I INPUT -p udp --dport 8472 -j DROP")
    await sh(podwire_cluster, "node-1", "ip link set flannel.1 down")
    await until_shown(podwire_cluster, "✕ blocked", "✕ down")


@pytest.mark.podwire(nodes=2, network="gossip", time="virtual")
async def test_gossip_members(podwire_cluster: Cluster) -> None:
    await until_shown(podwire_cluster, "tunl0", "gossip · 2 of 2 members alive")


@pytest.mark.podwire(nodes=3, network="weave", time="virtual")
async def test_a_mesh_shows_its_detour(podwire_cluster: Cluster) -> None:
    await until_shown(podwire_cluster, "bridge weave", "mesh · 3 of 3 connections up")
    async with podwire_cluster.cut("node-0", "node-2"):
        labels = ("node-0 – node-2 is cut", "detour via node-1", "mesh · 2 of 3 connections up")
        await until_shown(podwire_cluster, *labels)


@pytest.mark.podwire(nodes=3, network="calico", time="virtual")
async def test_bgp_shows_its_as_number(podwire_cluster: Cluster) -> None:
    await until_shown(
        podwire_cluster, "IP-in-IP tunnel · tunl0", "BGP · AS 64512 · 3 of 3 sessions up"
    )
