"""Only a node's own programs reach etcd from the emulated network."""

from __future__ import annotations

import base64
import json
from typing import TYPE_CHECKING

import pytest

import podwire
from podwire import Cluster
from podwire.agents.node.boundary.etcd_guard import REASON
from podwire.etcd.client import Code, EtcdClient, EtcdError
from podwire.etcd.server.json_api import ROUTES
from tests.support import builders

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.slow

ETCD = "http://172.17.4.51:2379"
KEY = "/registry/namespaces/default"
SERVICE = """
apiVersion: v1
kind: Service
metadata: {name: store}
spec: {ports: [{port: 80}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: store, labels: {kubernetes.io/service-name: store}}
addressType: IPv4
endpoints: [{addresses: [172.17.4.51]}]
ports: [{port: 2379}]
"""
VIRTUAL = pytest.mark.podwire(time="virtual", nodes=2, dns=False)


def read_key(url: str = ETCD) -> tuple[str, ...]:
    body = json.dumps({"key": base64.b64encode(KEY.encode()).decode()})
    return "curl", "-sm", "20", f"{url}/v3/kv/range", "-d", body


async def start_pod(cluster: Cluster, name: str, node: str = "node-0", **spec: object) -> None:
    command = ("sleep", "9999")
    await cluster.apply(
        builders.pod(name, node, image="nicolaka/netshoot", command=command, **spec)
    )
    await cluster.wait(f"pod/{name}")


async def can_read(cluster: Cluster, place: str, url: str = ETCD) -> bool:
    """Return whether the key arrives; the only other result is the guard's rejection."""
    seen = (await cluster.exec(place, *read_key(url))).stdout
    assert '"kvs"' in seen or seen == f"{REASON}\n"
    return '"kvs"' in seen


@VIRTUAL
@pytest.mark.parametrize("has_host_network", [False, True])
async def test_every_api_rejects_a_pod(podwire_cluster: Cluster, has_host_network: bool) -> None:
    await start_pod(podwire_cluster, "client", hostNetwork=has_host_network)
    for path in (*ROUTES, "/v2/keys/", "/metrics"):
        done = await podwire_cluster.exec("client", "curl", "-s", f"{ETCD}{path}", "-d", "{}")
        assert done.stdout == f"{REASON}\n", path
    async with EtcdClient([ETCD], network=podwire_cluster.network("client")) as etcd:
        with pytest.raises(EtcdError, match="not pods") as raised:
            await etcd.get(KEY.encode())
    assert raised.value.code == Code.PERMISSION_DENIED


@VIRTUAL
async def test_the_shell_of_a_node_reads_every_key(podwire_cluster: Cluster) -> None:
    assert await can_read(podwire_cluster, "node-0")
    etcdctl = "etcdctl", f"--endpoints={ETCD}", "get", "--keys-only", KEY
    assert KEY in (await podwire_cluster.exec("node-1", *etcdctl)).stdout


@VIRTUAL
async def test_a_service_does_not_change_who_may_connect(podwire_cluster: Cluster) -> None:
    await podwire_cluster.apply(SERVICE)
    await start_pod(podwire_cluster, "client")
    url = f"http://{(await podwire_cluster.get('service/store'))['spec']['clusterIP']}"
    await podwire_cluster.exec("node-0", "sh", "-c", f"until curl -sm 1 {url}; do sleep 1; done")
    assert await can_read(podwire_cluster, "node-0", url)
    assert not await can_read(podwire_cluster, "client", url)


@VIRTUAL
async def test_the_kubelet_does_not_connect_for_a_pod(podwire_cluster: Cluster) -> None:
    probe = {"httpGet": {"host": "172.17.4.51", "port": 2379, "path": "/version"}}
    await podwire_cluster.apply(builders.pod("web", container={"readinessProbe": probe}))

    async def is_rejected() -> bool:
        events = await podwire_cluster.exec("node-0", "kubectl", "get", "events")
        return "statuscode: 403" in events.stdout

    await podwire_cluster.until(is_rejected)


@pytest.mark.parametrize(
    ("layout", "ip"), [("racks: 2", "172.20.0.11"), ("network: calico", "172.17.4.201")]
)
def test_etcd_on_a_node_tells_pods_from_nodes(layout: str, ip: str, tmp_path: Path) -> None:
    """With racks, the connections of node-1 cross the routers, so node-0 has to ask it."""
    file = tmp_path / "cluster.yaml"
    file.write_text(f"{layout}\nnodes: 2\ndns: false\netcd: {{ip: {ip}}}\n")

    async def main() -> None:
        async with Cluster(file, time="virtual") as cluster:
            assert f"inet {ip}/" in (await cluster.exec("node-0", "ip", "address")).stdout
            for node in ("node-0", "node-1"):
                await start_pod(cluster, f"pod-{node}", node)
                await start_pod(cluster, f"host-{node}", node, hostNetwork=True)
                assert await can_read(cluster, node, f"http://{ip}:2379")
                assert not await can_read(cluster, f"pod-{node}", f"http://{ip}:2379")
                assert not await can_read(cluster, f"host-{node}", f"http://{ip}:2379")

    podwire.run(main, time="virtual")
