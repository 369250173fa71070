"""A user's test suite that knows nothing of real control planes; ``test_examples.py`` runs it.

Most tests share one cluster, and their order matters: later ones check the cleanup of earlier ones.
"""

from __future__ import annotations

import asyncio
import os
import sys

import pytest

import podwire
from podwire.cluster.client.status import fetch_status

TIMEOUT_S = 180
CHANGES = """
apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.shop.test}
spec:
  group: shop.test
  scope: Namespaced
  names: {plural: widgets, kind: Widget}
  versions:
  - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}
---
apiVersion: v1
kind: Node
metadata: {name: node-0, labels: {tier: gold}}
"""
WIDGET = """
apiVersion: shop.test/v1
kind: Widget
metadata: {name: blue, finalizers: [shop.test/operator]}
"""


def web(image: str) -> list[dict[str, object]]:
    labels = {"app": "web"}
    probe = {"httpGet": {"port": 80}, "periodSeconds": 1}
    pod = {"containers": [{"name": "web", "image": image, "readinessProbe": probe}]}
    deployment = {
        "replicas": 3,
        "selector": {"matchLabels": labels},
        "strategy": {"rollingUpdate": {"maxUnavailable": 0, "maxSurge": 1}},
        "template": {"metadata": {"labels": labels}, "spec": pod},
    }
    service = {"selector": labels, "ports": [{"port": 80}]}
    metadata = {"name": "web"}
    return [
        {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": deployment},
        {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": service},
    ]


async def test_the_control_plane_is_the_selected_one(podwire_shared):
    control_plane = (await fetch_status(podwire_shared.name))["controlplane"]
    assert control_plane["kind"] == "real"
    assert control_plane["version"].startswith(f"{os.environ['EXPECTED_VERSION']}.")


@pytest.mark.podwire(nodes=1)
@pytest.mark.parametrize("turn", [1, 2])
async def test_the_pool_s_clusters_have_it_too(podwire_cluster, turn):
    """The second one starts in the background, from the warm process."""
    assert (await fetch_status(podwire_cluster.name))["controlplane"]["kind"] == "real"
    assert await podwire_cluster.wait("node/node-0")


@pytest.mark.podwire(time="virtual", nodes=1)
async def test_virtual_time_keeps_the_built_in_control_plane(podwire_cluster):
    assert await podwire_cluster.wait("node/node-0")


async def test_a_rolling_update_under_chaos(podwire_shared):
    cluster = podwire_shared
    await cluster.apply(web("nginx:1.25"))
    await cluster.wait("deployment/web", timeout=TIMEOUT_S)
    async with cluster.chaos(targets="deployment/web", seed=1) as chaos:
        for image in ("nginx:1.26", "nginx:1.27"):
            await cluster.apply(web(image))
            await cluster.wait("deployment/web", timeout=TIMEOUT_S)
    assert chaos.schedule

    deployment = await cluster.wait("deployment/web", timeout=TIMEOUT_S)
    assert deployment["metadata"]["annotations"]["deployment.kubernetes.io/revision"] == "3"
    counts = ("replicas", "updatedReplicas", "availableReplicas")
    assert [deployment["status"][name] for name in counts] == [3, 3, 3]
    await cluster.wait("service/web", "served", timeout=TIMEOUT_S)
    async with cluster.session(pod="client") as http:
        assert "Welcome to nginx!" in await (await http.get("http://web/")).text()


async def test_disruptions_replace_the_pods_of_a_workload(podwire_shared):
    cluster = podwire_shared
    await cluster.apply(web("nginx:1.27"))
    await cluster.wait("deployment/web", timeout=TIMEOUT_S)
    await cluster.rollout_restart("deployment/web")
    await cluster.wait("deployment/web", timeout=TIMEOUT_S)
    async with cluster.drain("node-1"):
        assert (await cluster.get("node/node-1"))["spec"]["unschedulable"]
        await cluster.delete_pod("deployment/web")
        deployment = await cluster.wait("deployment/web", timeout=TIMEOUT_S)
    assert deployment["metadata"]["annotations"]["deployment.kubernetes.io/revision"] == "2"


async def test_programs_and_commands_in_pods(podwire_shared):
    cluster = podwire_shared
    await cluster.apply(web("nginx:1.27"))
    await cluster.wait("service/web", "served", timeout=TIMEOUT_S)
    done = await cluster.exec("deployment/web", "sh", "-c", "cat; exit 3", stdin="hello")
    assert (done.stdout, done.exit_code) == ("hello", 3)
    assert "nginx" in await cluster.logs("deployment/web")
    server = (sys.executable, "-m", "http.server", "8000")
    async with (
        cluster.run(server, name="files", port=8000),
        cluster.session(pod="client") as http,
        http.get("http://files:8000/") as response,
    ):
        assert response.status == 200


async def test_a_test_that_changes_much_and_leaves_a_fault(podwire_shared):
    cluster = podwire_shared
    await cluster.apply(CHANGES)
    await cluster.apply(WIDGET, namespace="shop")
    await cluster.apply(web("nginx:1.27"), namespace="shop")
    await cluster.wait("deployment/web", namespace="shop", timeout=TIMEOUT_S)
    await cluster.delete("configmap/coredns", namespace="kube-system")
    crash = (sys.executable, "-m", "podwire", "crash", "--name", cluster.name, "controlplane")
    assert await (await asyncio.create_subprocess_exec(*crash)).wait() == 0


async def test_the_next_test_finds_the_original_cluster(podwire_shared):
    cluster = podwire_shared
    for name in ("namespace/shop", "crd/widgets.shop.test", "deployment/web", "pod/client"):
        with pytest.raises(podwire.ApiError, match="not found"):
            await cluster.get(name)
    assert "tier" not in (await cluster.get("node/node-0"))["metadata"]["labels"]
    assert await cluster.get("configmap/coredns", namespace="kube-system")


async def test_a_failure_has_a_report(podwire_shared):
    await podwire_shared.apply(web("no-such-image"))
    await podwire_shared.wait("deployment/web", timeout=5)
