"""``images: {unknown: stand-in}``, and the keywords ``images`` and ``timings``."""

from __future__ import annotations

import asyncio
import json
import re
from typing import Any

import pytest

from podwire import Cluster, SyncCluster, UsageError
from podwire.cluster.spec.cluster_file import load_spec
from podwire.diagnosis.core.services.images import with_pulls_merged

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
WEBHOOK = """
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: shop}
webhooks:
- name: shop.example.com
  clientConfig: {service: {namespace: default, name: shop, port: 80}}
  rules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [configmaps]}]
  sideEffects: None
  admissionReviewVersions: [v1]
"""
# No container declares a port, and the stand-ins start first.
MIXED = """
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports:
  - {name: nginx, port: 80}
  - {name: echo, port: 80, protocol: UDP}
  - {name: once, port: 81}
  - {name: metrics, port: 82}
---
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  initContainers:
  - {name: proxy, image: example.com/proxy, restartPolicy: Always}
  - {name: wait, image: busybox, command: [sleep, "1"]}
  containers:
  - {name: exporter, image: example.com/exporter}
  - {name: nginx, image: nginx}
  - {name: once, image: busybox, command: [sh, -c, "timeout 1 nc -l -p 81; sleep 9999"]}
"""


async def kubectl(cluster: Cluster, command: str) -> str:
    """Run kubectl, and let its change take effect in virtual time."""
    result = await cluster.exec("node-0", "kubectl", *command.split())
    assert not result.stderr
    await asyncio.sleep(5)
    return result.stdout


async def fetch(cluster: Cluster, target: str) -> str:
    result = await cluster.exec("client", "wget", "-qO-", target)
    return result.stdout + result.stderr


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
    assert await fetch(cluster, "shop") == "stand-in for shop\n"
    address = (await cluster.get("pod/shop"))["status"]["podIP"]
    named = "stand-in for the unavailable image example.com/shop:1"
    for target in ("shop:80", f"{address}:80", "https://shop:80"):
        trace = await cluster.trace("client", target)
        assert trace.delivered == ("https" not in target)
        assert named in " ".join(str(trace).split())
    assert "runs a stand-in" in (await cluster.trace("client", f"{address}:81")).cause
    (note,) = await cluster.diagnose(notes=True)
    assert (note.kind, note.is_note) == ("stand-in", True)
    assert "pods client and shop" in note.cause
    await cluster.apply(WEBHOOK)
    created = await cluster.exec("node-0", "kubectl", "create", "configmap", "a")
    assert "failed calling webhook" in created.stderr
    await cluster.delete("pod/shop")
    await cluster.wait("pod/shop", "delete", timeout=10)


@pytest.mark.podwire(time="virtual", nodes=1, dns=False, images={"unknown": "stand-in"})
@pytest.mark.parametrize("image", ["example.com/a", "podwire/stand-in:auto"])
async def test_ports_follow_services_and_labels(podwire_cluster: Cluster, image: str) -> None:
    cluster = podwire_cluster
    await kubectl(cluster, f"run client --image={image}")
    for command, expected in (
        ("expose pod client --port=80 --target-port=8080", "stand-in for client"),
        ("label pod client run-", "refused"),
        ("label pod client run=client", "stand-in for client"),
        ("delete service client", "refused"),
    ):
        await kubectl(cluster, command)
        assert expected in await fetch(cluster, "127.0.0.1:8080"), command


@pytest.mark.podwire(time="virtual", nodes=1, images={"unknown": "stand-in"})
async def test_other_containers_get_their_ports(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await cluster.apply(MIXED)
    await kubectl(cluster, "run client --image=example.com/a")
    await kubectl(cluster, "label service web changed=yes")
    statuses = (await cluster.get("pod/web"))["status"]["containerStatuses"]
    assert [(each["ready"], each["restartCount"]) for each in statuses] == [(True, 0)] * 3
    assert "Welcome to nginx" in await fetch(cluster, "web")
    assert "refused" in await fetch(cluster, "web:81")
    assert await fetch(cluster, "web:82") == "stand-in for web\n"
    assert (await cluster.exec("client", "sh", "-c", "echo a | nc -uw1 web 80")).stdout == "a\n"
    assert "yielded 80/tcp" in await cluster.logs("web", container="proxy")


@pytest.mark.podwire(time="virtual", nodes=1, dns=False)
async def test_failed_pulls_are_one_finding_and_name_the_option(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await cluster.apply(CHART)
    await kubectl(cluster, "run invalid --image=UPPER")
    events = json.loads(await kubectl(cluster, "get events -o json"))["items"]
    (message,) = {each["message"] for each in events if "Failed to pull" in each["message"]}
    assert re.search(
        "stop && podwire start --images unknown=stand-in.*source=registry", message[:160]
    )
    assert len(message) < 320
    findings = await cluster.diagnose()
    assert len({each.subject for each in findings}) == 5
    pulls, invalid = with_pulls_merged(findings)
    assert (pulls.kind, pulls.cause) == ("pod-image", "4 pods cannot pull their images.")
    assert len(pulls.effects) == 4
    assert "Service shop has no endpoints" in pulls.effects[0]
    assert "podwire start --images unknown=stand-in" in pulls.remedy
    assert invalid.subject.name == "invalid"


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
