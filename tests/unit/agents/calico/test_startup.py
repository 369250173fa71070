"""The resources that a node writes for itself at startup."""

from __future__ import annotations

import asyncio
import logging
import random
from typing import TYPE_CHECKING

from podwire.agents.calico.ipam.ipam import Ipam
from podwire.agents.calico.kubecontrollers.core.mirroring import Cluster, plan
from podwire.agents.calico.node.startup import NodeFacts, start_node
from podwire.agents.calico.node.tunnel import TunnelAddresses
from podwire.agents.calico.resource_client import ResourceClient
from podwire.agents.calico.store.datastore import Query
from podwire.agents.calico.store.mirror import Mirror
from podwire.agents.kubelet.core.node import node_labels
from podwire.emulator.base.clock import Clock
from tests.support.networks.calico_memory import MemoryDatastore

if TYPE_CHECKING:
    from podwire.agents.calico.store.datastore import Snapshot


async def test_kube_controllers_have_nothing_to_add_to_a_new_node() -> None:
    store, clock = MemoryDatastore(), Clock(lambda: 0.0, 1_525_874_322.0)
    labels = node_labels("kube-0", {"rack": "1"})
    resources = ResourceClient(store, clock, random.Random(1))
    facts = NodeFacts("kube-0", "10.10.68.222/20", labels=labels)
    await start_node(facts, resources, Ipam(store, clock), random.Random(1))
    theirs = dict(labels)
    node = {"metadata": {"name": "kube-0", "labels": theirs}}
    snapshot = await store.read(Query("/calico/resources/", prefix=True))
    items = {kvp.key: kvp for kvp in snapshot.results[0]}
    assert not plan(Cluster(nodes=(node,)), items)
    # A label removed from the Kubernetes Node is removed here too: an annotation records its
    # origin.
    del theirs["rack"]
    (changed,) = plan(Cluster(nodes=(node,)), items).update
    assert "rack" not in changed["metadata"]["labels"]


class CountingDatastore(MemoryDatastore):
    reads = 0

    async def read(self, *queries: Query) -> Snapshot:
        self.reads += 1
        return await super().read(*queries)


async def test_a_node_starts_with_few_reads_and_ignores_other_nodes() -> None:
    store, clock, rng = CountingDatastore(), Clock(lambda: 0.0, 1_525_874_322.0), random.Random(1)
    resources, ipam, log = (
        ResourceClient(store, clock, rng),
        Ipam(store, clock),
        logging.getLogger(),
    )
    # Its key starts with that of node-1.
    await start_node(NodeFacts("node-10", "10.0.0.10/24"), resources, ipam, rng)
    store.reads = 0
    await start_node(NodeFacts("node-1", "10.0.0.1/24"), resources, ipam, rng)
    assert store.reads == 1
    changes = asyncio.Queue[str]()
    tunnels = TunnelAddresses(
        "node-1", store, ipam, resources, log, lambda _, address: changes.put_nowait(address)
    )
    await tunnels.reconcile()
    assert changes.get_nowait()
    mirror = Mirror(store, tunnels.prefixes, None, log)
    await mirror.read()
    store.reads = 0
    async with asyncio.timeout(30), asyncio.TaskGroup() as group:
        tasks = [
            group.create_task(each) for each in (mirror.run(has_read=True), tunnels.run(mirror))
        ]
        await resources.update(await resources.get("Node", "node-10"))
        for _ in range(100):
            await asyncio.sleep(0)
        assert store.reads == 1
        (pool,) = await resources.list("IPPool")
        pool["spec"]["ipipMode"] = "Never"
        await resources.update(pool)
        assert await changes.get() == ""
        for task in tasks:
            task.cancel()
