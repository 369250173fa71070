"""The files of deleted volumes."""

from __future__ import annotations

import asyncio

import pytest

import podwire
from podwire.agents.controllers.persistentvolume.core import PROVISIONED_ON
from podwire.agents.kubelet.daemon import COLLECT_S
from podwire.emulator.kube.client.local_path import FOLDER, requested_removals
from podwire.emulator.kube.client.resource import PERSISTENTVOLUMES
from tests.support.claims import pod_with_claims

CLAIMS = ("deleted", "volume-first", "retained", "older", "host-path")


@pytest.mark.slow
def test_a_node_removes_only_the_files_that_the_policy_gives_up() -> None:
    async def scenario() -> None:
        async with podwire.Cluster(nodes=1, dns=False, time="virtual") as cluster:
            await cluster.apply(pod_with_claims("writer", *CLAIMS))
            await cluster.wait("pod/writer")
            await cluster.exec("writer", "touch", *(f"/{each}/file" for each in CLAIMS))
            api = cluster._api.client
            names = {
                each: (await cluster.get(f"pvc/{each}"))["spec"]["volumeName"] for each in CLAIMS
            }

            retain = {"spec": {"persistentVolumeReclaimPolicy": "Retain"}}
            await api.patch(PERSISTENTVOLUMES, "", names["retained"], retain, "merge")
            of_earlier_release = {"metadata": {"annotations": {PROVISIONED_ON: None}}}
            await api.patch(PERSISTENTVOLUMES, "", names["older"], of_earlier_release, "merge")
            (reader,) = pod_with_claims("reader")
            path = (await cluster.get(f"pv/{names['host-path']}"))["spec"]["hostPath"]
            reader["spec"]["volumes"] = [{"name": "host", "hostPath": path}]
            await cluster.apply(reader)
            for claim in ("volume-first", "retained"):
                await api.delete(PERSISTENTVOLUMES, "", names[claim])

            await cluster.delete("pod/writer")
            await cluster.wait("pod/writer", "delete")
            async with cluster.crash("node-0"):
                for claim in CLAIMS:
                    await cluster.delete(f"pvc/{claim}")
                    await cluster.wait(f"pv/{names[claim]}", "delete")
            await asyncio.sleep(2 * COLLECT_S)
            left = (await cluster.exec("node-0", "ls", FOLDER)).stdout.split()
            assert {each.rpartition("_")[2] for each in left} == {"retained", "older", "host-path"}
            assert not requested_removals(await cluster.get("node/node-0"))

    podwire.run(scenario, time="virtual")
