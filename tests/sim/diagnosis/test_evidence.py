"""The state that ``trace`` and ``diagnose`` collect from a cluster."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.support.cluster.diagnosis import evidence_of, set_scene, sh

if TYPE_CHECKING:
    from podwire import Cluster


@pytest.mark.podwire(time="virtual")
async def test_evidence_has_objects_kernels_and_silent_machines(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await sh(cluster, "node-1", "ip link set flannel.1 down")
    async with cluster.poweroff("node-2"):
        evidence = await evidence_of(cluster)
    owner = evidence.owners[evidence.get("Pod", "w1", "default")["status"]["podIP"]]
    assert owner.node == "node-1"
    assert {
        "protocol": "tcp",
        "address": "0.0.0.0",
        "port": 80,
        "v6only": False,
    } in owner.namespace["listeners"]
    devices = evidence.nodes["node-1"]["namespaces"][0]["devices"]
    assert [each["up"] for each in devices if each["name"] == "flannel.1"] == [False]
    assert list(evidence.silent) == ["node-2"]
