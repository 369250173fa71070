"""``images: {unknown: stand-in}``, and the keywords ``images`` and ``timings``."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from podwire import Cluster, SyncCluster, UsageError
from podwire.emulator.cluster.spec.cluster_file import load_spec

pytestmark = pytest.mark.slow

CHART = """
apiVersion: v1
kind: Pod
metadata: {name: shop, labels: {app: shop}}
spec:
  securityContext: {runAsNonRoot: true}
  initContainers:
  - {name: migrate, image: "example.com/migrate:1", command: [/migrate], imagePullPolicy: Never}
  - {name: proxy, image: "example.com/proxy:1", restartPolicy: Always,
     startupProbe: {grpc: {port: 9000}}}
  containers:
  - name: shop
    image: example.com/shop:1
    command: [/shop]
    ports: [{containerPort: 80}]
    readinessProbe: {httpGet: {port: 80}, initialDelaySeconds: 600}
    livenessProbe: {tcpSocket: {port: 80}}
    startupProbe: {exec: {command: [/check]}}
    lifecycle: {postStart: {exec: {command: [/warm]}}, preStop: {sleep: {seconds: 25}}}
---
apiVersion: v1
kind: Service
metadata: {name: shop}
spec: {selector: {app: shop}, ports: [{port: 80}]}
---
apiVersion: batch/v1
kind: Job
metadata: {name: seed}
spec: {template: {spec: {restartPolicy: OnFailure, containers: [{name: a, image: example.com/a}]}}}
---
apiVersion: v1
kind: Pod
metadata: {name: hook, annotations: {helm.sh/hook: test}}
spec: {restartPolicy: Never, containers: [{name: a, image: example.com/a}]}
---
apiVersion: v1
kind: Pod
metadata: {name: client}
spec: {restartPolicy: Never, containers: [{name: a, image: example.com/a}]}
"""


@pytest.mark.podwire(time="virtual", nodes=1, images={"unknown": "stand-in"})
async def test_unavailable_images_get_stand_ins(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await cluster.apply(CHART)
    for name in ("pod/shop", "job/seed"):
        await cluster.wait(name)
    await cluster.wait("pod/hook", "jsonpath={.status.phase}=Succeeded")
    await asyncio.sleep(60)
    await cluster.wait("pod/client", "condition=Ready")
    (status,) = (await cluster.get("pod/shop"))["status"]["containerStatuses"]
    assert (status["ready"], status["restartCount"]) == (True, 0)
    listed = await cluster.exec("node-0", "kubectl", "get", "events")
    warnings = [line for line in listed.stdout.splitlines() if "Warning" in line]
    assert ["StandIn" in line for line in warnings] == [True] * 6
    assert "container shop is a stand-in" in await cluster.logs("shop", container="shop")
    assert (await cluster.exec("client", "hostname")).stdout == "client\n"
    for target in ("shop:80", f"{(await cluster.get('pod/shop'))['status']['podIP']}:80"):
        trace = await cluster.trace("client", target)
        assert not trace.delivered
        assert "stand-in for the unavailable image example.com/shop:1" in trace.cause
    assert "stand-in" in [finding.kind for finding in await cluster.diagnose()]
    await cluster.delete("pod/shop")
    await cluster.wait("pod/shop", "delete", timeout=10)


def test_keywords_override_single_fields_of_the_file() -> None:
    text = "images: {source: local}\ntimings: {notReadyAfter: 9s, evictAfter: 9s}"
    spec = load_spec(text, images={"unknown": "stand-in"}, timings={"evictAfter": "1s"})
    assert (spec.image_source, spec.has_stand_ins, spec.timings) == ("local", True, (9, 1))


@pytest.mark.parametrize(
    ("settings", "error"),
    [
        ({"timings": {"notReady": "2s"}}, "timings.notReady: unknown field"),
        ({"timings": {"evictAfter": 5}}, "timings.evictAfter: 5 is not a duration"),
        ({"timings": "2s"}, "timings: expected a mapping"),
        ({"images": {"unknown": "standin"}}, "images.unknown: 'standin' is not one of"),
    ],
)
def test_keywords_are_validated_like_the_file(settings: dict[str, Any], error: str) -> None:
    for create in (Cluster, SyncCluster, lambda **given: Cluster(time="virtual", **given)):
        with pytest.raises(UsageError, match=error):
            create(**settings)
