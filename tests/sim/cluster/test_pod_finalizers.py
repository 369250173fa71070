"""A finalizer keeps a deleted pod's object, without work for its kubelet."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

from podwire.agents.kubelet.worker import PodWorker
from tests.support.builders import pod
from tests.support.cluster.diagnosis import sh

if TYPE_CHECKING:
    from podwire import Cluster


@pytest.mark.podwire(time="virtual", nodes=1, dns=False)
async def test_the_kubelet_deletes_a_pod_with_a_finalizer_once(
    podwire_cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster, deletions, delete = podwire_cluster, [], PodWorker._delete_pod

    async def count(worker: PodWorker) -> None:
        deletions.append(worker.pod.name)
        await asyncio.sleep(0.1)  # otherwise a busy loop would stop the clock
        await delete(worker)

    monkeypatch.setattr(PodWorker, "_delete_pod", count)
    web = pod("web", "node-0")
    await cluster.apply({**web, "metadata": {"name": "web", "finalizers": ["example.com/keep"]}})
    await cluster.wait("pod/web")
    await sh(cluster, "node-0", "kubectl delete pod web --wait=false")
    await asyncio.sleep(60)
    assert deletions == ["web"]
    await sh(cluster, "node-0", """kubectl patch pod web -p '{"metadata":{"finalizers":null}}'""")
    await cluster.apply(web)
    await cluster.wait("pod/web")
