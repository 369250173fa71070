"""Running every undo that Podwire prints deletes no claim, volume or namespace."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = [pytest.mark.slow, pytest.mark.podwire(nodes=1, dns=False, time="virtual")]

SPEC = "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}"
CONTAINERS = "containers: [{name: c, image: nginx, volumeMounts: [{name: data, mountPath: /d}]}]"


def stateful_set(name: str, retention: str) -> str:
    return f"""
apiVersion: apps/v1
kind: StatefulSet
metadata: {{name: {name}}}
spec:
  persistentVolumeClaimRetentionPolicy: {{{retention}}}
  selector: {{matchLabels: {{app: {name}}}}}
  template: {{metadata: {{labels: {{app: {name}}}}}, spec: {{{CONTAINERS}}}}}
  volumeClaimTemplates: [{{metadata: {{name: data}}, {SPEC}}}]
"""


OBJECTS = [
    "{apiVersion: v1, kind: Namespace, metadata: {name: shop}}",
    f"{{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {{name: data}}, {SPEC}}}",
    f"""{{apiVersion: v1, kind: Pod, metadata: {{name: db}}, spec: {{{CONTAINERS},
    volumes: [{{name: data, persistentVolumeClaim: {{claimName: data}}}}]}}}}""",
    f"""{{apiVersion: v1, kind: Pod, metadata: {{name: cache}}, spec: {{{CONTAINERS},
    volumes: [{{name: data, ephemeral: {{volumeClaimTemplate: {{{SPEC}}}}}}}]}}}}""",
    stateful_set("kept", ""),
    stateful_set("owning", "whenDeleted: Delete"),
    stateful_set("shrinking", "whenScaled: Delete"),
]


async def run(cluster: Cluster, line: str) -> str:
    result = await cluster.exec("node-0", "sh", "-c", line)
    assert result.exit_code == 0, result
    return result.stdout


async def test_no_undo_deletes_data(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await cluster.apply("\n---\n".join(OBJECTS))
    await run(cluster, "kubectl scale statefulset/shrinking --replicas=2")
    for name in ("db", "cache", "kept-0", "owning-0", "shrinking-1"):
        await cluster.wait(f"pod/{name}")
    listing = "kubectl get pvc,pv,ns -o custom-columns=:metadata.uid,:metadata.deletionTimestamp"
    before = await run(cluster, listing)

    address = (await cluster.get("pod/db"))["status"]["podIP"]
    traced = await cluster.trace("node-0", f"{address}:81")
    assert "refused" in str(traced)
    assert "persistentvolumeclaim" not in str(traced).lower()

    changes = await cluster.changes()
    undone = [change for change in reversed(changes) if change.undo]
    assert {change.target for change in undone} >= {"Pod db", "StatefulSet kept"}
    for change in undone:
        await run(cluster, change.undo)
        await asyncio.sleep(60)  # for the controllers and the garbage collector
        assert await run(cluster, listing) == before, change.undo
    [claim] = [change for change in changes if change.target == "PersistentVolumeClaim data"]
    assert "would delete PersistentVolumeClaim data and its files" in claim.details[-1]
