"""IPAMBlocks and BlockAffinities, as kubectl sees them."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING

import pytest

from podwire.agents.calico.ipam.core import objects
from podwire.agents.calico.resources import crds
from tests.support.builders import pod
from tests.support.cluster.diagnosis import sh

if TYPE_CHECKING:
    from podwire import Cluster

BLOCK = "192-168-84-128-26"


@pytest.mark.slow
@pytest.mark.podwire(network="calico", nodes=2, dns=False, time="virtual")
async def test_blocks_follow_ipam_and_cannot_be_changed(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster

    async def kubectl(arguments: str) -> str:
        return await sh(cluster, "node-0", f"kubectl {arguments}")

    await cluster.apply(pod("web", "node-1"))
    ordinal = int((await cluster.wait("pod/web"))["status"]["podIP"].split(".")[3]) - 128
    block = json.loads(await kubectl(f"get ipamblock {BLOCK} -o json"))
    spec = block["spec"]
    assert spec["attributes"][spec["allocations"][ordinal]]["secondary"]["pod"] == "web"
    affinity = json.loads(await kubectl(f"get blockaffinity node-1-{BLOCK} -o json"))["spec"]
    assert affinity == {
        "cidr": spec["cidr"],
        "deleted": "false",
        "node": "node-1",
        "state": "confirmed",
    }

    # Neither writes, a user's definition and its deletion, nor a restart change a block.
    await cluster.apply(crds.definition("IPAMBlock", "ipamblocks"))
    for write in (f"delete ipamblock {BLOCK}", f"label blockaffinity node-1-{BLOCK} a=b"):
        assert "are read-only" in (await cluster.exec("node-0", "kubectl", *write.split())).stderr
    await kubectl(f"delete crd ipamblocks.{crds.GROUP}")
    async with cluster.crash("controlplane"):
        pass
    assert json.loads(await kubectl(f"get ipamblock {BLOCK} -o json")) == block

    watch = "timeout 10 kubectl get ipamblocks --watch || true"
    events, _ = await asyncio.gather(
        sh(cluster, "node-0", watch), sh(cluster, "node-0", "sleep 2; calicoctl delete node node-1")
    )
    assert events.count(BLOCK) >= 3, "listed, modified and deleted"
    assert BLOCK not in await kubectl("get ipamblocks,blockaffinities")


def test_ipv6_names_and_records_without_an_object() -> None:
    key = "/calico/ipam/v2/assignment/ipv6/block/fd00::40-122"
    assert objects.block_name(key) == "fd00--40-122"
    assert objects.block_object(key, {"cidr": "fd00::40/122"}) is None
    assert objects.affinity_name("/calico/ipam/v2/host/node-0") == ""
