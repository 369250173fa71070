"""The pool that comes with a cluster gives way to that of the user's calico-node."""

from __future__ import annotations

import asyncio
import ipaddress
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.kube.client.resource import DAEMONSETS, PODS

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.slow
POOL = "ippool/default-ipv4-ippool"
SUPPLIED = "192.168.0.0/16"
WORKLOADS = """
{apiVersion: v1, kind: Pod, metadata: {name: web, labels: {app: web}},
 spec: {nodeName: node-0, containers: [{name: web, image: nginx}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: web},
 spec: {selector: {app: web}, ports: [{port: 80}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: client},
 spec: {nodeName: node-1, containers: [{name: sh, image: busybox, command: [sleep, "9999"]}]}}
"""


def cluster_of(**network: Any) -> pytest.MarkDecorator:
    calico = {"type": "calico", **network}
    return pytest.mark.podwire(file={"network": calico}, time="virtual", nodes=2, system_pods=True)


def variables(**pool: str) -> list[dict[str, str]]:
    return [{"name": f"CALICO_IPV4POOL_{name}", "value": value} for name, value in pool.items()]


async def settle(cluster: Cluster) -> None:
    await cluster.wait("daemonset/calico-node", namespace="kube-system", timeout=300)
    # Virtual time, in which pods stop within their grace period and start again.
    await asyncio.sleep(60)


async def install(cluster: Cluster, **pool: str) -> None:
    await apply_daemon_set(cluster, **pool)
    await settle(cluster)


async def apply_daemon_set(cluster: Cluster, **pool: str) -> None:
    labels = {"k8s-app": "calico-node"}
    main = {
        "name": "calico-node",
        "image": "calico/node",
        "env": variables(**pool),
        "readinessProbe": {"exec": {"command": ["/bin/calico-node", "-felix-ready"]}},
    }
    template = {"metadata": {"labels": labels}, "spec": {"hostNetwork": True, "containers": [main]}}
    await cluster.apply(
        {
            "apiVersion": "apps/v1",
            "kind": "DaemonSet",
            "metadata": {"name": "calico-node", "namespace": "kube-system"},
            "spec": {"selector": {"matchLabels": labels}, "template": template},
        }
    )


async def edit_variables(cluster: Cluster, env: list[dict[str, str]]) -> None:
    patch = {"spec": {"template": {"spec": {"containers": [{"name": "calico-node", "env": env}]}}}}
    await cluster._api.client.patch(DAEMONSETS, "kube-system", "calico-node", patch, "strategic")
    await settle(cluster)


async def pool_of(cluster: Cluster) -> tuple[str, str, str]:
    spec = (await cluster.get(POOL))["spec"]
    return spec["cidr"], spec["ipipMode"], spec["vxlanMode"]


async def addresses(cluster: Cluster) -> dict[str, str]:
    """Return the addresses of the pods on the pod network, by UID."""
    pods = (await cluster._api.client.list(PODS)).items
    return {
        pod["metadata"]["uid"]: pod["status"]["podIP"]
        for pod in pods
        if not pod["spec"].get("hostNetwork")
    }


async def start_workloads(cluster: Cluster) -> dict[str, str]:
    await cluster.apply(WORKLOADS)
    for name in ("pod/web", "pod/client"):
        await cluster.wait(name)
    return await addresses(cluster)


async def assert_healthy(cluster: Cluster, *, is_moved: bool = False) -> None:
    assert "nginx" in (await cluster.exec("client", "wget", "-qO-", "web")).stdout
    notes = [each.cause for each in await cluster.diagnose(notes=True)]
    assert ["outside kube-proxy's clusterCIDR" in each for each in notes] == [True] * is_moved


@pytest.mark.parametrize(("cidr", "size"), [("10.48.0.0/16", "26"), (SUPPLIED, "24")])
@cluster_of()
async def test_running_pods_move_to_the_users_blocks(
    podwire_cluster: Cluster, cidr: str, size: str
) -> None:
    cluster, before = podwire_cluster, await start_workloads(podwire_cluster)
    await install(cluster, CIDR=cidr, BLOCK_SIZE=size, VXLAN="Always")
    assert await pool_of(cluster) == (cidr, "Never", "Always")
    after = await addresses(cluster)
    assert after.keys() == before.keys()
    assert all(ipaddress.ip_address(each) in ipaddress.ip_network(cidr) for each in after.values())
    blocks = (await cluster.exec("node-0", "calicoctl", "ipam", "show", "--show-blocks")).stdout
    assert blocks.count("| Block") == blocks.count(f"/{size} ") == 2
    await assert_healthy(cluster, is_moved=cidr != SUPPLIED)


@cluster_of()
async def test_the_rollout_ends_when_the_pods_have_moved(podwire_cluster: Cluster) -> None:
    cluster, now = podwire_cluster, asyncio.get_running_loop().time
    await start_workloads(cluster)
    started = now()
    await apply_daemon_set(cluster, CIDR="10.48.0.0/16")
    await cluster.wait("daemonset/calico-node", namespace="kube-system")
    # The client's ``sleep`` ignores SIGTERM, and its grace period is 30 s.
    assert now() - started < 15
    assert all(each.startswith("10.48.") for each in (await addresses(cluster)).values())
    assert "nginx" in (await cluster.exec("client", "wget", "-qO-", "web")).stdout


@cluster_of()
async def test_another_tunnel_restarts_no_pod_and_makes_the_pool_the_users(
    podwire_cluster: Cluster,
) -> None:
    cluster, before = podwire_cluster, await start_workloads(podwire_cluster)
    await install(cluster, VXLAN="Always")
    assert await pool_of(cluster) == (SUPPLIED, "Never", "Always")
    assert await addresses(cluster) == before
    await assert_healthy(cluster)

    await install(cluster, CIDR="10.48.0.0/16")
    assert await pool_of(cluster) == (SUPPLIED, "Never", "Always")


@cluster_of()
async def test_the_pool_stays_until_the_users_daemon_set_describes_one(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    await edit_variables(cluster, variables(CIDR="10.48.0.0/16"))
    assert await pool_of(cluster) == (SUPPLIED, "Always", "Never")

    await cluster.delete("daemonset/calico-node", namespace="kube-system")
    await install(cluster)
    assert await pool_of(cluster) == (SUPPLIED, "Always", "Never")
    await install(cluster, IPIP="CrossSubnet")
    assert await pool_of(cluster) == (SUPPLIED, "CrossSubnet", "Never")


@cluster_of()
async def test_a_manifest_that_is_merged_into_the_supplied_daemon_set_is_the_users(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    env = [{"name": "DATASTORE_TYPE", "value": "kubernetes"}, *variables(IPIP="CrossSubnet")]
    await edit_variables(cluster, env)
    assert await pool_of(cluster) == (SUPPLIED, "CrossSubnet", "Never")


@cluster_of()
async def test_an_edited_pool_stays(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    pool = await cluster.get(POOL)
    await cluster.apply(pool | {"spec": pool["spec"] | {"ipipMode": "CrossSubnet"}})
    await install(cluster, CIDR="10.48.0.0/16")
    assert await pool_of(cluster) == (SUPPLIED, "CrossSubnet", "Never")


@cluster_of(vxlanMode="Always")
async def test_a_pool_of_the_cluster_file_stays(podwire_cluster: Cluster) -> None:
    await install(podwire_cluster, IPIP="Always")
    assert await pool_of(podwire_cluster) == (SUPPLIED, "Never", "Always")
